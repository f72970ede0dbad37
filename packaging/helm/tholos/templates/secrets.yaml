{{- $service := print .Release.Name "." .Release.Namespace }}
{{- $domain := include "tholos.domain" . }}
{{- $names := list "localhost" .Release.Name $service (print $service ".svc") (print $service ".svc.cluster.local")
  (print "*." $domain) (print "*." $domain ".cluster.local") }}
{{- range $suffix, $values := dict "superuser" .Values.superuser "client-tls" .Values.clientTLS "internode-tls" .Values.internodeTLS }}
{{- if and (not $values.existingSecret) (dig "enabled" true $values) }}
{{- $name := print $.Release.Name "-" $suffix }}
{{- $existing := lookup "v1" "Secret" $.Release.Namespace $name }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tholos.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- if $existing }}
  {{- toYaml $existing.data | nindent 2 }}
  {{- else if eq $suffix "superuser" }}
  password: {{ randAlphaNum 24 | b64enc }}
  {{- else }}
  {{- $authority := genCA $name 3650 }}
  {{- $certificate := genSignedCert $.Release.Name (list "127.0.0.1") $names 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
  {{- end }}
{{- end }}
{{- end }}
