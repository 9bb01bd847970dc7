{{- $name := include "clockwise.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $protocol := dig "spec" "template" "metadata" "annotations" "clockwise/peer-protocol" "" $live }}
{{- if or .Values.restartTogether (and $live (ne $protocol (include "clockwise.peerProtocol" .))) }}
{{- $pods := list }}
{{- range until (int (max (include "clockwise.size" . | fromYaml).most (dig "spec" "replicas" 0 $live))) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
{{- $count := dict "apiGroups" (list "apps") "resources" (list "statefulsets/scale") "resourceNames" (list $name) "verbs" (list "get") }}
{{- $patch := dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get" "patch") }}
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
        {{- include "clockwise.apiContainer" (list . "restart-together" "--image" (include "clockwise.image" .)) | nindent 8 }}
{{- end }}
