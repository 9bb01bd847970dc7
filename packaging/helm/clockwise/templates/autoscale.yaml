{{- if (.Values.autoscale).enabled }}
{{- $name := include "clockwise.name" . }}
{{- $size := include "clockwise.size" . | fromYaml }}
{{- $extra := untilStep (int $size.first) (int $size.most) 1 }}
{{- $scale := dict "apiGroups" (list "apps") "resources" (list "statefulsets/scale") "resourceNames" (list $name) "verbs" (list "get" "patch") }}
{{- $rules := list $scale (dict "apiGroups" (list "") "resources" (list "events") "verbs" (list "create")) }}
{{- if include "clockwise.isZoned" . }}
{{- $rules = append $rules (include "clockwise.zonesRule" . | fromYaml) }}
{{- end }}
{{- /* Only the pods above the minimum. A rule without names would cover the whole namespace. */}}
{{- if $extra }}
{{- $pods := list }}
{{- $claims := list }}
{{- range $extra }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- $claims = append $claims (printf "data-%s-%d" $name .) }}
{{- end }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get")) }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "persistentvolumeclaims") "resourceNames" $claims "verbs" (list "get" "delete")) }}
{{- end }}
{{- include "clockwise.account" (list . "autoscale" $rules dict) }}

{{- if $size.leftOut }}
{{- $hook := dict "helm.sh/hook" (ternary "pre-rollback" "pre-upgrade,pre-rollback" $size.wasLeftOut) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $read := dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list $name) "verbs" (list "get") }}
{{- include "clockwise.account" (list . "take-over" (list $scale $read) (merge (dict "helm.sh/hook-weight" "1") $hook)) }}
---
# Runs before `replicas` leaves the manifest of the StatefulSet, which would otherwise reset it to one pod.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-take-over
  {{- include "clockwise.metadata" (list . "take-over") | nindent 2 }}
  annotations:
    {{- merge (dict "helm.sh/hook-weight" "2") $hook | toYaml | nindent 4 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 300
  template:
    metadata:
      {{- include "clockwise.podMetadata" (list . "take-over") | nindent 6 }}
    spec:
      {{- include "clockwise.pod" (list . "take-over") | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- include "clockwise.apiContainer" (list . "take-over") | nindent 8 }}
{{- end }}
{{- end }}
