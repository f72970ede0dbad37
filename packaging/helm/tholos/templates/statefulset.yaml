{{- $labels := include "tholos.nodeLabels" . | fromYaml | toJson }}
{{- /* The API rewrites quantities, so the size is compared with the text that an annotation keeps. */}}
{{- $size := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "metadata" "annotations" "storage-size" "" }}
{{- if and $size (ne $size .Values.storage.size) }}
  {{- fail (printf "storage.size is %s, and Kubernetes cannot change it in a StatefulSet; follow \"Enlarge the volumes\" in docs/install.md" $size) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
data:
  tholos.yaml: | {{- include "tholos.settings" . | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
  annotations:
    storage-size: {{ quote .Values.storage.size }}
    {{- if include "tholos.guardsRollouts" . }}
    guard-rollouts: "true"
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # No node of a new cluster is ready before all seeds run. The controller then ignores unready pods in a rollout,
  # which rollout-guard.yaml makes up for.
  podManagementPolicy: Parallel
  # Peers and drivers reconnect to a restarted node before the next one stops.
  minReadySeconds: 10
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ include "tholos.podLabels" (list . $labels) }}
      annotations: {{ merge (dict "checksum/settings" (include "tholos.settings" . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "tholos.pod" . | nindent 6 }}
        - {name: settings, configMap: {name: {{ .Release.Name }}}}
        - name: internode-tls
          secret:
            secretName: {{ .Values.internodeTLS.existingSecret | default (print .Release.Name "-internode-tls") }}
            defaultMode: 0440
      terminationGracePeriodSeconds: 300
      affinity: {{ toJson .Values.affinity }}
      topologySpreadConstraints:
        {{- range list .Values.zoneLabel "kubernetes.io/hostname" | compact | uniq }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ $labels }}}
        {{- end }}
      {{- with .Values.serviceAccountName | default (and .Values.zoneLabel .Release.Name) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- if .Values.zoneLabel }}
      initContainers:
        - name: rack
          {{- include "tholos.container" . | nindent 10 }}
            - {name: api, mountPath: /etc/kubernetes}
          command: [bash, -euc, {{ print (.Files.Get "scripts/api.sh") (.Files.Get "scripts/rack.sh") | quote }}]
          env:
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: ZONE_LABEL, value: {{ quote .Values.zoneLabel }}}
            - {name: DATA_CENTER, value: {{ .Values.settings.data_center | default "datacenter1" | quote }}}
          resources: {{ toJson .Values.resources }}
      {{- end }}
      containers:
        - name: tholos
          {{- include "tholos.container" . | nindent 10 }}
            - {name: data, mountPath: /var/lib/tholos}
            - {name: settings, mountPath: /etc/tholos}
            - {name: internode-tls, mountPath: /etc/secrets/internode-tls}
          env:
            {{- include "tholos.login" . | nindent 12 }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: cql, containerPort: 9042}
            - {name: mongodb, containerPort: 27017}
            - {name: admin, containerPort: 7780}
            - {name: internode, containerPort: 7000}
          # The admin port opens after the commit log is replayed.
          startupProbe: {httpGet: {path: /health, port: 7780}, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 900}
          livenessProbe: {httpGet: {path: /health, port: 7780}, timeoutSeconds: 15, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /ready, port: 7780}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2}
          # The Service needs a moment to stop sending new connections.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          resources: {{ toJson .Values.resources }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
