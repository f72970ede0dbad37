{{- /* It runs before the StatefulSet shrinks. Unlike a preStop hook, it has no grace period, and its failure keeps the pods. */}}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "replicas" 0 | int }}
{{- if gt $current (int .Values.replicas) }}
{{- $surplus := untilStep (int .Values.replicas) $current 1 | reverse }}
{{- $name := print .Release.Name "-decommission" }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "annotations" $hook | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [delete]
    resourceNames:
      {{- range $surplus }}
      - data-{{ $.Release.Name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}}]
---
apiVersion: batch/v1
kind: Job
metadata: {{ dict "name" $name "annotations" (set $hook "helm.sh/hook-weight" "1") | toJson }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ include "tholos.podLabels" (list . (include "tholos.labels" .)) }}
    spec:
      {{- include "tholos.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: decommission
          {{- include "tholos.container" . | nindent 10 }}
            - {name: api, mountPath: /etc/kubernetes}
          command: [bash, -euc, {{ print (.Files.Get "scripts/api.sh") (.Files.Get "scripts/decommission.sh") | quote }}]
          env:
            {{- include "tholos.login" . | nindent 12 }}
            - {name: PODS, value: "{{ range $surplus }}{{ $.Release.Name }}-{{ . }} {{ end }}"}
            - {name: DOMAIN, value: {{ include "tholos.domain" . }}}
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
          resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
{{- end }}
