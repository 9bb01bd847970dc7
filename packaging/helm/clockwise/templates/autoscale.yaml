{{- $name := include "clockwise.name" . }}
{{- $extra := printf "%s-extra" $name }}
{{- if (.Values.autoscale).enabled }}
{{- $pods := include "clockwise.extraPods" . | fromJsonArray }}
{{- $claims := list }}
{{- range $pods }}
{{- $claims = append $claims (printf "data-%s" .) }}
{{- end }}
{{- $both := list
  (include "clockwise.rule" (list "apps" "statefulsets" (list $name $extra) "get") | fromJson)
  (include "clockwise.rule" (list "apps" "statefulsets/scale" (list $extra) "get" "patch") | fromJson) }}

{{- $rules := concat $both (list
  (include "clockwise.rule" (list "" "pods" $pods "get") | fromJson)
  (include "clockwise.rule" (list "" "persistentvolumeclaims" $claims "get" "delete") | fromJson)
  (dict "apiGroups" (list "") "resources" (list "events") "verbs" (list "create"))) }}
{{- if include "clockwise.isZoned" . }}
{{- $rules = append $rules (include "clockwise.zonesRule" . | fromYaml) }}
{{- end }}
{{- include "clockwise.account" (list . "autoscale" $rules dict) }}

{{- $rules = concat $both (list
  (include "clockwise.rule" (list "apps" "statefulsets" (list $extra) "create" "patch" "delete") | fromJson)
  (include "clockwise.rule" (list "" "persistentvolumeclaims" $claims "get") | fromJson)) }}
{{- include "clockwise.account" (list . "grow" $rules dict) }}
---
# Makes the StatefulSet for the pods that the cluster adds, as a copy of the chart's. Those pods are upgraded after the chart's own.
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* As with the job `init`, a new name runs it again. */}}
  {{- $source := include (print .Template.BasePath "/statefulset.yaml") . }}
  name: {{ $name }}-grow-{{ printf "%d %d %s %s" .Release.Revision (int .Values.initRun) $source (toJson .Values.jobResources) | sha256sum | trunc 8 }}
  {{- include "clockwise.metadata" (list . "grow") | nindent 2 }}
spec:
  backoffLimit: 20
  template:
    metadata:
      {{- include "clockwise.podMetadata" (list . "grow") | nindent 6 }}
    spec:
      {{- include "clockwise.pod" (list . "grow") | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- $least := int (include "clockwise.size" . | fromYaml).least }}
        {{- include "clockwise.apiContainer" (list . "grow" "--at-least" (toString $least)) | nindent 8 }}
{{- else }}
{{- /* These pods would lose their service account, and get no further upgrades. */}}
{{- with int (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $extra)) }}
{{- fail (printf "automatic scaling has added %d pods: remove their members, and delete the StatefulSet %s and its claims, before you switch it off. `clockwise autoscale pause` keeps the size as it is" . $extra) }}
{{- end }}
{{- end }}
