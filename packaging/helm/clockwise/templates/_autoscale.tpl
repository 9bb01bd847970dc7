{{/*
The number of pods, as YAML.

  first        of a new installation
  most         that may be members
  replicas     for the manifest
  kept         that a change to this manifest leaves running
  leftOut      the manifest has no `replicas`, so that upgrades and rollbacks keep the live number
  wasLeftOut   neither has the installed manifest

Client-side apply, as in Helm 3, resets a field that leaves the manifest. So such a release keeps the field, with the live number.
*/}}
{{- define "clockwise.size" -}}
{{- if (.Values.autoscale).enabled -}}
{{- $least := int (.Values.autoscale.min | default 3) -}}
{{- $most := int (.Values.autoscale.max | default 6) -}}
{{- if gt $least $most -}}
{{- fail (printf "autoscale.min is %d, which is more than autoscale.max, %d" $least $most) -}}
{{- end -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "clockwise.name" .) -}}
{{- $replicas := int (dig "spec" "replicas" 0 $live) -}}
{{- $wasLeftOut := hasKey (dig "metadata" "annotations" dict $live) "clockwise/replicas-left-out" -}}
{{- $leftOut := or (not $live) $wasLeftOut -}}
{{- range dig "metadata" "managedFields" list $live -}}
{{- $leftOut = or $leftOut (and (eq .manager "helm") (eq .operation "Apply")) -}}
{{- end -}}
{{- $most = max $most $replicas -}}
{{ dict "first" $least "most" $most "kept" (ternary $most (max 1 $replicas) $leftOut) "replicas" $replicas "leftOut" $leftOut "wasLeftOut" $wasLeftOut | toYaml }}
{{- else -}}
{{- $servers := int .Values.servers -}}
{{ dict "first" $servers "most" $servers "kept" $servers "replicas" $servers | toYaml }}
{{- end -}}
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
