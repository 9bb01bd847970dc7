{{/* The name of the StatefulSet. Short enough for the suffixes of jobs and their pods. */}}
{{- define "clockwise.name" -}}
{{- $name := ternary .Release.Name (printf "%s-clockwise" .Release.Name) (contains "clockwise" .Release.Name) -}}
{{- if gt (len $name) 45 -}}
{{- fail (printf "the name %s has more than 45 characters: choose a shorter name for the release" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The domain of the pods, which is the name of the headless service. */}}
{{- define "clockwise.domain" -}}
{{ include "clockwise.name" . }}-servers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The cluster ports of the first pods, separated by commas. Takes the root and the number of pods. Those of automatic scaling come last. */}}
{{- define "clockwise.servers" -}}
{{- $root := first . -}}
{{- $own := int $root.Values.servers -}}
{{- range $at := until (int (last .)) -}}
{{- $pod := ternary (toString $at) (printf "extra-%d" (sub $at $own)) (lt $at $own) -}}
{{ if $at }},{{ end }}{{ include "clockwise.name" $root }}-{{ $pod }}.{{ include "clockwise.domain" $root }}:7001
{{- end -}}
{{- end -}}

{{- define "clockwise.secret" -}}
{{ .Values.existingSecret | default (include "clockwise.name" .) }}
{{- end -}}

{{/* The label `job` in Prometheus. */}}
{{- define "clockwise.job" -}}
{{ .Release.Namespace }}/{{ include "clockwise.name" . }}
{{- end -}}

{{/* The labels that select the pods of one component. Takes the root and the component. */}}
{{- define "clockwise.selector" -}}
app.kubernetes.io/name: clockwise
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Namespace and labels of an object. Takes the root and the component. */}}
{{- define "clockwise.metadata" -}}
{{- $root := first . -}}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "clockwise.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end -}}

{{/* The metadata of a pod. Takes the root and the component. */}}
{{- define "clockwise.podMetadata" -}}
{{- $values := (first .).Values -}}
labels:
  {{- merge (include "clockwise.selector" . | fromYaml) $values.podLabels | toYaml | nindent 2 }}
{{- $own := ternary (dict "clockwise/peer-protocol" (include "clockwise.peerProtocol" .)) dict (eq (last .) "server") }}
{{- with merge $own $values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* What the specs of all pods share. Takes the root, and the component whose service account the pod gets, if any. */}}
{{- define "clockwise.pod" -}}
{{- $values := (first .).Values -}}
{{- with first (rest .) -}}
serviceAccountName: {{ include "clockwise.name" (first $) }}-{{ . }}
{{- else -}}
automountServiceAccountToken: false
{{- end }}
enableServiceLinks: false
securityContext:
  {{- toYaml $values.podSecurityContext | nindent 2 }}
{{- with $values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with $values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "clockwise.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* `PEER_VERSION` of the program. Pods with different versions do not link, and so must restart together. */}}
{{- define "clockwise.peerProtocol" -}}
3
{{- end -}}

{{/* What all containers share. */}}
{{- define "clockwise.container" -}}
image: {{ include "clockwise.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/* A volume with some keys of a secret. Takes the volume's name, the secret's name and the keys. */}}
{{- define "clockwise.secretVolume" -}}
- name: {{ first . }}
  secret:
    secretName: {{ index . 1 | quote }}
    defaultMode: 288 # 0440
    {{- with slice . 2 }}
    items:
      {{- range . }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
    {{- end }}
{{- end -}}

{{/* The secret with the client certificate of the backup and of Prometheus. Empty if they show none. */}}
{{- define "clockwise.clientSecret" -}}
{{- if and .Values.tls.existingSecret (eq .Values.tls.authClients "yes") -}}
{{ required "tls.authClients is \"yes\", so the backup and Prometheus need a certificate: set tls.clientSecret" .Values.tls.clientSecret }}
{{- else if .Values.tls.existingSecret -}}
{{ .Values.tls.clientSecret }}
{{- end -}}
{{- end -}}
