{{/* The `least` and the `most` servers, as YAML. The chart's own StatefulSet always has `servers` of them. */}}
{{- define "clockwise.size" -}}
{{- $servers := int .Values.servers -}}
{{- if (.Values.autoscale).enabled -}}
{{- $least := int (.Values.autoscale.min | default 3) -}}
{{- $most := int (.Values.autoscale.max | default 6) -}}
{{- range $value, $number := dict "autoscale.min" $least "servers" $servers -}}
{{- if gt $number $most -}}
{{- fail (printf "%s is %d, which is more than autoscale.max, %d" $value $number $most) -}}
{{- end -}}
{{- end -}}
{{ dict "least" (max $least $servers) "most" $most | toYaml }}
{{- else -}}
{{ dict "least" $servers "most" $servers | toYaml }}
{{- end -}}
{{- end -}}

{{/* The names that the pods of automatic scaling may have, as JSON. After autoscale.max is lowered, pods beyond it must be removable. */}}
{{- define "clockwise.extraPods" -}}
{{- $pods := list -}}
{{- range until (int (max 64 (include "clockwise.size" . | fromYaml).most)) -}}
{{- $pods = append $pods (printf "%s-extra-%d" (include "clockwise.name" $) .) -}}
{{- end -}}
{{ toJson $pods }}
{{- end -}}

{{/* A rule of a role, as JSON. Takes the API group, the resource, the list of names, and the verbs. */}}
{{- define "clockwise.rule" -}}
{{ dict "apiGroups" (slice . 0 1) "resources" (slice . 1 2) "resourceNames" (index . 2) "verbs" (slice . 3) | toJson }}
{{- end -}}

{{/* A service account with a role. Takes the root, the component, the rules and the annotations. */}}
{{- define "clockwise.account" -}}
{{- $root := first . -}}
{{- $name := printf "%s-%s" (include "clockwise.name" $root) (index . 1) -}}
{{- $metadata := merge (dict "name" $name "annotations" (last .)) (include "clockwise.metadata" (slice . 0 2) | fromYaml) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- toYaml $metadata | nindent 2 }}
rules:
  {{- index . 2 | toYaml | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- toYaml $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ $root.Release.Namespace | quote }} }
{{- end -}}

{{/* A container that runs `clockwise kubernetes`. Takes the root, the action and further arguments. */}}
{{- define "clockwise.apiContainer" -}}
{{- $root := first . -}}
- name: {{ index . 1 }}
  {{- include "clockwise.container" $root | nindent 2 }}
  args: {{ concat (list "kubernetes") (rest .) (list "--statefulset" (include "clockwise.name" $root)) | toJson }}
  resources:
    {{- toYaml $root.Values.jobResources | nindent 4 }}
{{- end -}}
