{{- if .Values.guard.enabled }}
{{- range $component, $hook := dict "guard" "pre-upgrade" "guard-back" "pre-rollback" }}
{{- /* A rollback takes no values, and must be able to undo an upgrade that has broken a pod. */}}
{{- $flags := ternary (list) (list "--all-up") (or $.Values.guard.allowMembersDown (eq $hook "pre-rollback")) }}
{{- /* A rollback may bring back the job of the installation. Argo CD renders every sync as an installation. */}}
{{- if not (and (eq $hook "pre-upgrade") $.Release.IsUpgrade (include "clockwise.creates" $)) }}
{{- $flags = append $flags "--no-create" }}
{{- end }}
{{- $name := include "clockwise.name" $ }}
{{- $flags = concat $flags (list "--ends" (printf "%s-%d.%s:7001" $name (int $.Values.servers) (include "clockwise.domain" $))) }}
{{- if ($.Values.autoscale).enabled }}
{{- $flags = concat $flags (list "--keeps" (printf "%s-extra-" $name)) }}
{{- end }}
---
# Fails, and so stops Helm, if a member of the cluster would have no pod. With --all-up also if a member is down, and
# with --no-create if the volumes are empty.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $component }}
  {{- include "clockwise.metadata" (list $ $component) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    # A failed job stays, because its log names the members.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # Ends a pod that waits for an image or a secret. Helm waits as long by default.
  activeDeadlineSeconds: 300
  template:
    {{- include "clockwise.initPod" (concat (list $ $component "--check" "--timeout-ms" "20s") $flags) | nindent 4 }}
{{- end }}
{{- end }}
