{{/* The pod of a backup or a restore. Takes the root and the command. */}}
{{- define "clockwise.backupPod" -}}
{{- $command := last . -}}
{{- $restores := eq $command "restore" -}}
{{- with first . -}}
{{- $backup := .Values.backup -}}
{{- $continues := and $backup.continuous (not $restores) -}}
{{- $place := $backup.to | default "/backups/clockwise" -}}
{{- $tls := .Values.tls.existingSecret -}}
{{- $client := and (not $restores) (include "clockwise.clientSecret" .) -}}
{{- if eq (empty $backup.to) (empty $backup.existingClaim) -}}
{{- fail "a backup needs one place: set backup.to or backup.existingClaim" -}}
{{- end -}}
{{- if and $backup.user (not $backup.passwordSecret) -}}
{{- fail "backup.user needs a password: set backup.passwordSecret" -}}
{{- end -}}
metadata:
  {{- include "clockwise.podMetadata" (list . $command) | nindent 2 }}
spec:
  {{- include "clockwise.pod" (list .) | nindent 2 }}
  {{- with $backup.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  restartPolicy: {{ if $continues }}Always{{ else }}Never{{ end }}
  containers:
    - name: {{ $command }}
      {{- include "clockwise.container" . | nindent 6 }}
      {{- $args := list $command }}
      {{- if $restores }}
      {{- $args = concat $args (list "--from" $place) (.Values.restore.flags | default list) }}
      {{- else if $continues }}
      {{- $args = append $args "--continuous" }}
      {{- end }}
      args: {{ concat $args ($backup.s3.flags | default list) | toJson }}
      env:
        {{- $env := dict
          "SERVER" (include "clockwise.servers" (list . .Values.servers))
          "USER" $backup.user
          "PASSWORD_FILE" "/etc/clockwise/login/password"
          "CACERT" (and $tls "/etc/clockwise/tls/ca.crt")
          "CLIENT_CERT" (and $client "/etc/clockwise/client/tls.crt")
          "CLIENT_KEY" (and $client "/etc/clockwise/client/tls.key")
          "BACKUP_TO" $place
          "BACKUP_KEEP_DAILY" (int $backup.keepDaily)
          "BACKUP_KEEP_WEEKLY" (int $backup.keepWeekly)
          "BACKUP_KEEP_WINDOW" $backup.keepWindow
          "BACKUP_PACE" $backup.pace
          "BACKUP_KEY_FILE" (and $backup.keySecret "/etc/clockwise/key/key")
          "S3_ENDPOINT" $backup.s3.endpoint
          "S3_REGION" $backup.s3.region
          "S3_CA_FILE" (and $backup.s3.caSecret "/etc/clockwise/s3/ca.crt")
        }}
        {{- if $restores }}
        {{- /* The user of the backups may not write, and a new cluster lacks that user. */}}
        {{- $env = set (omit $env "USER" "PASSWORD_FILE") "LOGIN_SECRET_FILE" "/etc/clockwise/login/cluster-secret" }}
        {{- end }}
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
        {{- toYaml $backup.resources | nindent 8 }}
      volumeMounts:
        - { name: login, mountPath: /etc/clockwise/login, readOnly: true }
        - { name: temporary, mountPath: /var/tmp }
        {{- range $name, $secret := dict "tls" $tls "client" $client "key" $backup.keySecret "s3" $backup.s3.caSecret }}
        {{- if $secret }}
        - { name: {{ $name }}, mountPath: /etc/clockwise/{{ $name }}, readOnly: true }
        {{- end }}
        {{- end }}
        {{- if $backup.existingClaim }}
        - { name: backups, mountPath: /backups }
        {{- end }}
  volumes:
    {{- if $restores }}
    {{- include "clockwise.secretVolume" (list "login" (include "clockwise.secret" .) "cluster-secret") | nindent 4 }}
    {{- else }}
    {{- $login := $backup.passwordSecret | default (include "clockwise.secret" .) }}
    {{- include "clockwise.secretVolume" (list "login" $login "password") | nindent 4 }}
    {{- end }}
    - { name: temporary, emptyDir: {} }
    {{- with $backup.s3.caSecret }}
    {{- include "clockwise.secretVolume" (list "s3" . "ca.crt") | nindent 4 }}
    {{- end }}
    {{- with $tls }}
    {{- include "clockwise.secretVolume" (list "tls" . "ca.crt") | nindent 4 }}
    {{- end }}
    {{- with $client }}
    {{- include "clockwise.secretVolume" (list "client" . "tls.crt" "tls.key") | nindent 4 }}
    {{- end }}
    {{- with $backup.keySecret }}
    {{- include "clockwise.secretVolume" (list "key" . "key") | nindent 4 }}
    {{- end }}
    {{- with $backup.existingClaim }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
{{- end -}}
{{- end -}}
