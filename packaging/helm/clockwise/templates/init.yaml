{{- $creates := include "clockwise.creates" . -}}
{{- $pod := include "clockwise.initPod" (compact (list . "init" "--grow" (and (not $creates) "--no-create") "--timeout-ms" "10m")) -}}
# Creates the cluster, or adds the pods that are no members yet. Then sets racks and adds users.
# No hook: `helm --wait` runs hooks only when the pods are ready.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a job cannot be changed, so each revision has a job of its own. Tools that only render the chart have no
  # revisions: there the pod's contents and `initRun` change the name.
  name: {{ include "clockwise.name" . }}-init-{{ printf "%d %d %s" .Release.Revision (int .Values.initRun) $pod | sha256sum | trunc 8 }}
  {{- include "clockwise.metadata" (list . "init") | nindent 2 }}
    {{- if $creates }}
    # Until this job has succeeded, the job of the next revision may create the cluster too.
    clockwise/creates: {{ include "clockwise.name" . }}
    {{- end }}
spec:
  backoffLimit: 20
  template:
    {{- $pod | nindent 4 }}
{{- if include "clockwise.isZoned" . }}
{{- include "clockwise.account" (list . "init" (list (include "clockwise.zonesRule" . | fromYaml)) dict) }}
{{- end }}
