{{- if .Values.backup.destination }}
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
          labels: {{- include "tholos.labels" . | nindent 12 }}
        spec:
          {{- include "tholos.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "tholos.container" . | nindent 14 }}
              command: [bash, -euc, {{ .Files.Get "scripts/backup.sh" | quote }}]
              envFrom:
                - secretRef: {name: {{ required "backup.destination needs backup.existingSecret" .Values.backup.existingSecret }}}
              env:
                {{- include "tholos.login" . | nindent 16 }}
                - {name: PODS, value: "{{ range until (int .Values.replicas) }}{{ $.Release.Name }}-{{ . }} {{ end }}"}
                - {name: DOMAIN, value: {{ include "tholos.domain" . }}}
                - {name: DESTINATION, value: {{ quote .Values.backup.destination }}}
              resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
{{- end }}
