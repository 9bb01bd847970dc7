{{- if .Values.backup.enabled -}}
{{- $backup := .Values.backup -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "clockwise.name" . }}-backup
  {{- include "clockwise.metadata" (list . "backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # With 3 a backup was made, and each repeat would prune.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { containerName: backup, operator: In, values: [3] }
      activeDeadlineSeconds: {{ int $backup.deadlineSeconds }}
      template:
        {{- include "clockwise.backupPod" (list . "backup") | nindent 8 }}
{{- end }}
