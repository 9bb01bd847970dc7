{{- $pod := include "clockwise.initPod" (list . "init" "--grow" "--replicas" (toString (int .Values.copies)) "--timeout-ms" "10m") -}}
# Creates the cluster, or adds the pods that are no members yet. No hook: `helm --wait` runs hooks only when the pods are ready.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a job cannot be changed, so each revision has a job of its own. Tools that only render the chart have no
  # revisions: there the pod's contents and `initRun` change the name.
  name: {{ include "clockwise.name" . }}-init-{{ printf "%d %d %s" .Release.Revision (int .Values.initRun) $pod | sha256sum | trunc 8 }}
  {{- include "clockwise.metadata" (list . "init") | nindent 2 }}
spec:
  backoffLimit: 20
  template:
    {{- $pod | nindent 4 }}
