{{- if .Values.guard.enabled -}}
# Fails, and so stops the upgrade, if a member of the cluster would have no pod.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "clockwise.name" . }}-guard
  {{- include "clockwise.metadata" (list . "guard") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    # A failed job stays, because its log says which members to remove.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "clockwise.initPod" (list . "guard" "--check" "--timeout-ms" "20s") | nindent 4 }}
{{- end }}
