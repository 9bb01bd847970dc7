{{- if .Values.backup.enabled -}}
{{- $backup := .Values.backup -}}
{{- $tls := .Values.tls.existingSecret -}}
{{- $client := include "clockwise.clientSecret" . -}}
{{- if eq (empty $backup.to) (empty $backup.existingClaim) -}}
{{- fail "a backup needs one place: set backup.to or backup.existingClaim" -}}
{{- end -}}
{{- if and $backup.user (not $backup.passwordSecret) -}}
{{- fail "backup.user needs a password: set backup.passwordSecret" -}}
{{- end -}}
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
      activeDeadlineSeconds: {{ int $backup.deadlineSeconds }}
      template:
        metadata:
          {{- include "clockwise.podMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "clockwise.pod" . | nindent 10 }}
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "clockwise.container" . | nindent 14 }}
              args: [backup]
              env:
                {{- $env := dict
                  "SERVER" (include "clockwise.servers" .)
                  "USER" $backup.user
                  "PASSWORD_FILE" "/etc/clockwise/login/password"
                  "CACERT" (and $tls "/etc/clockwise/tls/ca.crt")
                  "CLIENT_CERT" (and $client "/etc/clockwise/client/tls.crt")
                  "CLIENT_KEY" (and $client "/etc/clockwise/client/tls.key")
                  "BACKUP_TO" ($backup.to | default "/backups/clockwise")
                  "BACKUP_KEEP_DAILY" (int $backup.keepDaily)
                  "BACKUP_KEEP_WEEKLY" (int $backup.keepWeekly)
                  "BACKUP_PACE" $backup.pace
                  "BACKUP_KEY_FILE" (and $backup.keySecret "/etc/clockwise/key/key")
                  "S3_ENDPOINT" $backup.s3.endpoint
                  "S3_REGION" $backup.s3.region
                }}
                {{- range $name, $value := $env }}
                {{- if $value }}
                - { name: CLOCKWISE_{{ $name }}, value: {{ quote $value }} }
                {{- end }}
                {{- end }}
              {{- with $backup.s3.existingSecret }}
              envFrom:
                - secretRef: { name: {{ quote . }} }
              {{- end }}
              resources:
                {{- toYaml $backup.resources | nindent 16 }}
              volumeMounts:
                - { name: login, mountPath: /etc/clockwise/login, readOnly: true }
                - { name: temporary, mountPath: /var/tmp }
                {{- range $name, $secret := dict "tls" $tls "client" $client "key" $backup.keySecret }}
                {{- if $secret }}
                - { name: {{ $name }}, mountPath: /etc/clockwise/{{ $name }}, readOnly: true }
                {{- end }}
                {{- end }}
                {{- if $backup.existingClaim }}
                - { name: backups, mountPath: /backups }
                {{- end }}
          volumes:
            {{- $login := $backup.passwordSecret | default (include "clockwise.secret" .) }}
            {{- include "clockwise.secretVolume" (list "login" $login "password") | nindent 12 }}
            - { name: temporary, emptyDir: {} }
            {{- with $tls }}
            {{- include "clockwise.secretVolume" (list "tls" . "ca.crt") | nindent 12 }}
            {{- end }}
            {{- with $client }}
            {{- include "clockwise.secretVolume" (list "client" . "tls.crt" "tls.key") | nindent 12 }}
            {{- end }}
            {{- with $backup.keySecret }}
            {{- include "clockwise.secretVolume" (list "key" . "key") | nindent 12 }}
            {{- end }}
            {{- with $backup.existingClaim }}
            - name: backups
              persistentVolumeClaim: { claimName: {{ quote . }} }
            {{- end }}
{{- end }}
