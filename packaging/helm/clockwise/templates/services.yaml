# Gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "clockwise.name" . }}-servers
  {{- include "clockwise.metadata" (list . "server") | nindent 2 }}
spec:
  clusterIP: None
  # Servers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "clockwise.selector" (list . "server") | nindent 4 }}
  ports:
    - { name: plain, port: 6001, targetPort: plain }
    - { name: cluster, port: 7001, targetPort: cluster }
    - { name: http, port: 8001, targetPort: http }
    - { name: peer, port: 9001, targetPort: peer }
    {{- if (.Values.sentinel).enabled }}
    - { name: sentinel, port: 26379, targetPort: sentinel }
    {{- end }}
---
# Leads clients to the servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "clockwise.name" . }}
  {{- include "clockwise.metadata" (list . "clients") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "clockwise.selector" (list . "server") | nindent 4 }}
  ports:
    - { name: plain, port: 6001, targetPort: plain }
    - { name: cluster, port: 7001, targetPort: cluster }
    - { name: http, port: 8001, targetPort: http }
    {{- if (.Values.sentinel).enabled }}
    - { name: sentinel, port: 26379, targetPort: sentinel }
    {{- end }}
