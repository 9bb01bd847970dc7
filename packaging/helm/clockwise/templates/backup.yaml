{{- if and .Values.backup.enabled .Values.backup.continuous -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "clockwise.name" . }}-backup
  {{- include "clockwise.metadata" (list . "backup") | nindent 2 }}
spec:
  replicas: 1
  # A claim may allow only one pod at a time.
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "clockwise.selector" (list . "backup") | nindent 6 }}
  template:
    {{- include "clockwise.backupPod" (list . "backup") | nindent 4 }}
{{- else if .Values.backup.enabled -}}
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
