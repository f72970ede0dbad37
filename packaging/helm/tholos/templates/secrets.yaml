{{- $service := print .Release.Name "." .Release.Namespace }}
{{- $domain := include "tholos.domain" . }}
{{- $names := list "localhost" .Release.Name $service (print $service ".svc") (print $service ".svc.cluster.local")
  (print "*." $domain) (print "*." $domain ".cluster.local") }}
{{- if and .Values.clientTLS.extraNames (or .Values.clientTLS.existingSecret (not .Values.clientTLS.enabled)) }}
  {{- fail "clientTLS.extraNames applies only to the generated certificate: enable clientTLS, without existingSecret" }}
{{- end }}
{{- range $suffix, $values := dict "superuser" .Values.superuser "client-tls" .Values.clientTLS "internode-tls" .Values.internodeTLS }}
{{- if and (not $values.existingSecret) (dig "enabled" true $values) }}
{{- $name := print $.Release.Name "-" $suffix }}
{{- $existing := lookup "v1" "Secret" $.Release.Namespace $name }}
{{- $extra := $values.extraNames | default list }}
{{- $had := dig "metadata" "annotations" "extra-names" "" $existing }}
{{- if and $existing (ne $had (join "," $extra)) }}
  {{- fail (printf "clientTLS.extraNames has changed. Delete the secret %s, upgrade again, and give clients the new ca.crt" $name) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tholos.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep{{ with $extra }}, extra-names: {{ join "," . | quote }}{{ end }}}
data:
  {{- if $existing }}
  {{- toYaml $existing.data | nindent 2 }}
  {{- else if eq $suffix "superuser" }}
  password: {{ randAlphaNum 24 | b64enc }}
  {{- else }}
  {{- $authority := genCA $name 3650 }}
  {{- $addresses := list "127.0.0.1" }}
  {{- $hosts := $names }}
  {{- range $extra }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
  {{- end }}
  {{- $certificate := genSignedCert $.Release.Name $addresses $hosts 3650 $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
  {{- end }}
{{- end }}
{{- end }}
