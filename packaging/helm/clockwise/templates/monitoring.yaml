{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "clockwise.name" . }}
  {{- $metadata := include "clockwise.metadata" (list . "monitoring") | fromYaml }}
  {{- mergeOverwrite $metadata (dict "labels" .Values.serviceMonitor.labels) | toYaml | nindent 2 }}
spec:
  # The headless service, which also has the servers that are not ready.
  selector:
    matchLabels:
      {{- include "clockwise.selector" (list . "server") | nindent 6 }}
  endpoints:
    - port: http
      interval: {{ quote .Values.serviceMonitor.interval }}
      {{- with .Values.serviceMonitor.basicAuth }}
      basicAuth:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if (include "clockwise.users" . | fromYaml).metrics }}
      basicAuth:
        {{- range list "username" "password" }}
        {{ . }}: { name: {{ include "clockwise.userSecret" (list $ "metrics") }}, key: {{ . }} }
        {{- end }}
      {{- end }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ include "clockwise.job" . | quote }} }
        # The address of a pod changes with each restart.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
      {{- if .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "clockwise.name" . }}-0.{{ include "clockwise.domain" . }}
        ca:
          secret: { name: {{ quote .Values.tls.existingSecret }}, key: ca.crt }
        {{- with include "clockwise.clientSecret" . }}
        cert:
          secret: { name: {{ quote . }}, key: tls.crt }
        keySecret: { name: {{ quote . }}, key: tls.key }
        {{- end }}
      {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- if not .Values.serviceMonitor.enabled }}
{{- fail "the rules select the metrics of the chart's ServiceMonitor: set serviceMonitor.enabled" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "clockwise.name" . }}
  {{- $metadata := include "clockwise.metadata" (list . "monitoring") | fromYaml }}
  {{- mergeOverwrite $metadata (dict "labels" .Values.prometheusRule.labels) | toYaml | nindent 2 }}
spec:
  {{- /* Each release alerts only for its own servers. */}}
  {{- $own := printf "job=%q" (include "clockwise.job" .) }}
  {{- /* Without any series, the labels of an alert come from its selector. */}}
  {{- $absent := printf "absent(up{namespace=%q, " .Release.Namespace }}
  {{- .Files.Get "files/alerts.yml" | replace `job=~".*clockwise.*"` $own | replace "absent(up{" $absent | fromYaml | toYaml | nindent 2 }}
{{- end }}
