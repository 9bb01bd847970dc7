{{- $name := include "clockwise.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $protocol := dig "spec" "template" "metadata" "annotations" "clockwise/peer-protocol" "" $live }}
{{- $changes := and $live (ne $protocol (include "clockwise.peerProtocol" .)) }}
{{- $servers := int .Values.servers }}
{{- $replicas := int (dig "spec" "replicas" 0 $live) }}
{{- /* The guard cannot ask such servers for their members. Up to 0.6, automatic scaling raised this number. */}}
{{- if and $changes (gt $replicas $servers) }}
{{- fail (printf "%s has %d pods, and this upgrade would leave %d: set servers=%d, and lower it afterwards" $name $replicas $servers $replicas) }}
{{- end }}
{{- $scales := (.Values.autoscale).enabled }}
{{- /* Where the chart is only rendered, the job makes that check. It changes nothing while the protocol stays. */}}
{{- if or .Values.restartTogether $changes (and $scales (not (include "clockwise.isLive" .))) }}
{{- $pods := list }}
{{- if $scales }}
{{- $pods = include "clockwise.extraPods" . | fromJsonArray }}
{{- end }}
{{- range until $servers }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
{{- $count := include "clockwise.rule" (list "apps" "statefulsets" (list $name (printf "%s-extra" $name)) "get") | fromJson }}
{{- $patch := include "clockwise.rule" (list "" "pods" $pods "get" "patch") | fromJson }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- include "clockwise.account" (list . "together" (list $count $patch) (merge (dict "helm.sh/hook-weight" "3") $hook)) }}
---
# Gives the pods of another peer protocol the new image, all at once. A rolling update would stop at the first, which finds no peers.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-together
  {{- include "clockwise.metadata" (list . "together") | nindent 2 }}
  annotations:
    {{- merge (dict "helm.sh/hook-weight" "4") $hook | toYaml | nindent 4 }}
spec:
  backoffLimit: 0
  # Two waits before a stop, and the start.
  activeDeadlineSeconds: {{ add 600 (mul 2 (add .Values.drainSeconds .Values.safeStopSeconds)) }}
  template:
    metadata:
      {{- include "clockwise.podMetadata" (list . "together") | nindent 6 }}
    spec:
      {{- include "clockwise.pod" (list . "together") | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- include "clockwise.apiContainer" (list . "restart-together" "--image" (include "clockwise.image" .) "--servers" (toString $servers)) | nindent 8 }}
{{- end }}
