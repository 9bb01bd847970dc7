{{- if (.Values.restore).enabled -}}
{{- if .Release.IsUpgrade -}}
{{- fail "restore.enabled is only for `helm template`: in a release, later upgrades would restore again" -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "clockwise.name" . }}-restore
  {{- include "clockwise.metadata" (list . "restore") | nindent 2 }}
spec:
  # A second attempt needs the --id that the first has printed.
  backoffLimit: 0
  template:
    {{- include "clockwise.backupPod" (list . "restore") | nindent 4 }}
{{- end }}
