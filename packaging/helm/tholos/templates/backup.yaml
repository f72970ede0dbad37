{{- if .Values.backup.destination }}
{{- if not (or .Values.backup.existingSecret .Values.backup.env .Values.backup.serviceAccountName) }}
  {{- fail "backup.destination needs credentials: set backup.existingSecret, backup.env or backup.serviceAccountName" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{- include "tholos.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: {{ include "tholos.podLabels" (list . (include "tholos.labels" .)) }}
        spec:
          {{- include "tholos.pod" . | nindent 10 }}
            {{- with .Values.backup.caSecret }}
            - {name: s3-ca, secret: {secretName: {{ quote . }}}}
            {{- end }}
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "tholos.container" . | nindent 14 }}
                {{- if .Values.backup.caSecret }}
                - {name: s3-ca, mountPath: /etc/secrets/s3-ca}
                {{- end }}
              command: [bash, -euc, {{ .Files.Get "scripts/backup.sh" | quote }}]
              {{- with .Values.backup.existingSecret }}
              envFrom: [{secretRef: {name: {{ quote . }}}}]
              {{- end }}
              env:
                {{- include "tholos.login" . | nindent 16 }}
                - {name: PODS, value: "{{ range until (int .Values.replicas) }}{{ $.Release.Name }}-{{ . }} {{ end }}"}
                - {name: DOMAIN, value: {{ include "tholos.domain" . }}}
                - {name: DESTINATION, value: {{ quote .Values.backup.destination }}}
                {{- if .Values.backup.caSecret }}
                - {name: AWS_CA_BUNDLE, value: /etc/secrets/s3-ca/ca.crt}
                {{- end }}
                {{- range .Values.backup.env }}
                - {{ toJson . }}
                {{- end }}
              resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
{{- end }}
