apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "tholos.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "tholos.nodeLabels" . | nindent 4 }}
  ports:
    - {name: cql, port: 9042}
    - {name: mongodb, port: 27017}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "tholos.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "tholos.nodeLabels" . | nindent 4 }}
  ports:
    - {name: admin, port: 7780}
    - {name: internode, port: 7000}
