{{/* Not empty if Helm sees Kubernetes. `helm template` and Argo CD do not, and so cannot know what exists. */}}
{{- define "clockwise.isLive" -}}
{{- if lookup "v1" "Service" .Release.Namespace "" }}true{{ end -}}
{{- end -}}

{{/* The ConfigMap that says that a cluster exists. Named after the secret, which a renamed release keeps. */}}
{{- define "clockwise.marker" -}}
{{ include "clockwise.secret" . }}-has-cluster
{{- end -}}

{{/* Not empty if empty volumes mean a new cluster: in a first installation, and in the upgrades that repair one. */}}
{{- define "clockwise.creates" -}}
{{- if eq (toString .Values.mayCreateCluster) "false" -}}
{{- else if .Release.IsInstall -}}
{{- if not (lookup "v1" "ConfigMap" .Release.Namespace (include "clockwise.marker" .)) }}true{{ end -}}
{{- else -}}
{{- $ended := list -}}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items -}}
{{- if eq (dig "metadata" "labels" "clockwise/creates" "" .) (include "clockwise.name" $) -}}
{{- $ended = append $ended (gt (int (dig "status" "succeeded" 0 .)) 0) -}}
{{- end -}}
{{- end -}}
{{- if and $ended (not (has true $ended)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if racks follow zones. With no more servers than copies, each server has every key, and no right is needed. */}}
{{- define "clockwise.isZoned" -}}
{{- $most := int (include "clockwise.size" . | fromYaml).most -}}
{{- if and (gt $most (int .Values.copies)) (not (.Values.settings).rack) }}true{{ end -}}
{{- end -}}

{{/* The right with which the zones of the pods are read, as YAML. A list cannot be limited to names. */}}
{{- define "clockwise.zonesRule" -}}
{ apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list] }
{{- end -}}

{{/* The roles of the users that the job `init` adds, by the users' short names, as YAML. */}}
{{- define "clockwise.users" -}}
{{- $users := dict -}}
{{- if ne (toString .Values.applicationUser) "false" -}}
{{- $_ := set $users "app" "write" -}}
{{- end -}}
{{- /* The Prometheus Operator drops a ServiceMonitor whose secret is missing. */ -}}
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.basicAuth) (include "clockwise.isLive" .) -}}
{{- $_ := set $users "metrics" "monitor" -}}
{{- end -}}
{{ toYaml $users }}
{{- end -}}

{{/* The secret with a user's `username` and `password`. Takes the root and the user's short name. */}}
{{- define "clockwise.userSecret" -}}
{{ include "clockwise.name" (first .) }}-user-{{ last . }}
{{- end -}}

{{/* The pod of a job that runs `clockwise init` with all servers. Takes the root, the component and further arguments. */}}
{{- define "clockwise.initPod" -}}
{{- $root := first . -}}
{{- $tls := $root.Values.tls.existingSecret -}}
{{- $size := include "clockwise.size" $root | fromYaml -}}
{{- $isInit := eq (index . 1) "init" -}}
{{- $servers := include "clockwise.servers" (list $root (ternary $size.least $root.Values.servers $isInit)) -}}
{{- $args := concat (list "init") (slice . 2) (list "--replicas" (toString (int $root.Values.copies)) "--server" $servers) -}}
{{- $account := "" -}}
{{- if and $isInit (include "clockwise.isZoned" $root) -}}
{{- $args = concat $args (list "--zones-from" (include "clockwise.domain" $root)) -}}
{{- $account = "init" -}}
{{- end -}}
{{- $users := ternary (include "clockwise.users" $root | fromYaml) dict $isInit -}}
{{- range $user, $role := $users -}}
{{- $args = concat $args (list "--add-user" (printf "%s=/etc/clockwise/users/%s" $role $user)) -}}
{{- end -}}
metadata:
  {{- include "clockwise.podMetadata" (slice . 0 2) | nindent 2 }}
spec:
  {{- include "clockwise.pod" (list $root $account) | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: {{ index . 1 }}
      {{- include "clockwise.container" $root | nindent 6 }}
      args: {{ toJson $args }}
      env:
        # This login works at new servers too, and does not depend on the cluster's users.
        - { name: CLOCKWISE_LOGIN_SECRET_FILE, value: /etc/clockwise/secrets/cluster-secret }
        {{- if $tls }}
        - { name: CLOCKWISE_CACERT, value: /etc/clockwise/tls/ca.crt }
        {{- end }}
      resources:
        {{- toYaml $root.Values.jobResources | nindent 8 }}
      volumeMounts:
        - { name: secrets, mountPath: /etc/clockwise/secrets, readOnly: true }
        {{- if $tls }}
        - { name: tls, mountPath: /etc/clockwise/tls, readOnly: true }
        {{- end }}
        {{- range $user, $_ := $users }}
        - { name: user-{{ $user }}, mountPath: /etc/clockwise/users/{{ $user }}, readOnly: true }
        {{- end }}
  volumes:
    {{- range $user, $_ := $users }}
    - name: user-{{ $user }}
      # Where the chart is only rendered, the operator creates this secret.
      secret: { secretName: {{ include "clockwise.userSecret" (list $root $user) }}, defaultMode: 288, optional: true }
    {{- end }}
    {{- include "clockwise.secretVolume" (list "secrets" (include "clockwise.secret" $root) "cluster-secret") | nindent 4 }}
    {{- if $tls }}
    {{- include "clockwise.secretVolume" (list "tls" $tls "ca.crt") | nindent 4 }}
    {{- end }}
{{- end -}}
