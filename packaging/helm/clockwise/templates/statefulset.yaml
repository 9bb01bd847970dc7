{{- $name := include "clockwise.name" . -}}
{{- $server := list . "server" -}}
{{- $tls := .Values.tls -}}
{{- $size := include "clockwise.size" . | fromYaml -}}
{{- $scales := (.Values.autoscale).enabled -}}
{{- /* With fewer than three copies no server is ever safe to stop. */ -}}
{{- $wait := ternary (int .Values.safeStopSeconds) 0 (ge (min $size.least .Values.copies) 3) -}}
{{- /* `--reuse-values` keeps the defaults of an older chart, which lack these values. */ -}}
{{- $drain := ternary (int .Values.drainSeconds) 10 (hasKey .Values "drainSeconds") -}}
{{- $dnsCache := ternary (int .Values.dnsCacheSeconds) 30 (hasKey .Values "dnsCacheSeconds") -}}
{{- $settings := dict "dns-cache-ms" (printf "%ds" $dnsCache) "url-host" (printf "%s.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain) -}}
{{- if $scales -}}
{{- $_ := merge $settings (dict "seeds" (include "clockwise.domain" .) "autoscale-statefulset" (printf "%s-extra" $name)) -}}
{{- $_ := merge $settings (dict "autoscale-min" $size.least "autoscale-max" $size.most) -}}
{{- end -}}
{{- range $flag, $value := .Values.settings -}}
{{- $_ := set $settings $flag $value -}}
{{- end -}}
{{- if and (not $tls.existingSecret) (ne $tls.authClients "no") -}}
{{- fail "tls.authClients needs a certificate for the servers: set tls.existingSecret" -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "clockwise.metadata" $server | nindent 2 }}
spec:
  serviceName: {{ $name }}-servers
  # Only the chart sets this. Automatic scaling has a StatefulSet of its own.
  replicas: {{ int .Values.servers }}
  # No server is ready before `init`, and `init` needs all of them.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  # Time for the other servers to learn that a server is back. Older Kubernetes ignores it here, and has only `drainSeconds`.
  # The wait for DNS caches counts too.
  minReadySeconds: {{ max 0 (sub 10 $dnsCache) }}
  selector:
    matchLabels:
      {{- include "clockwise.selector" $server | nindent 6 }}
  template:
    metadata:
      {{- include "clockwise.podMetadata" $server | nindent 6 }}
    spec:
      {{- include "clockwise.pod" (list . (and $scales "autoscale")) | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ add $drain (int .Values.safeStopSeconds) 30 }}
      {{- $pods := dict "matchLabels" (include "clockwise.selector" $server | fromYaml) }}
      {{- $onOneNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spreadOverNodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $onOneNode | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $onOneNode) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            {{- toYaml $pods | nindent 12 }}
      containers:
        - name: clockwise
          {{- include "clockwise.container" . | nindent 10 }}
          {{- /* No job sees the pods that the cluster adds by itself. */}}
          args: [start, --rejoin-if-empty{{ if and $scales (include "clockwise.isZoned" .) }}, --zones-from, {{ include "clockwise.domain" . }}{{ end }}]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: CLOCKWISE_ADVERTISE_HOST, value: "$(POD_NAME).{{ include "clockwise.domain" . }}" }
            - { name: CLOCKWISE_CLUSTER_SECRET_FILE, value: /etc/clockwise/secrets/cluster-secret }
            - { name: CLOCKWISE_CLUSTER_SECRET_EXTRA_FILE, value: /etc/clockwise/secrets/cluster-secret-extra }
            - { name: CLOCKWISE_PASSWORD_FILE, value: /etc/clockwise/secrets/password }
            # For the wait before a stop, and for `kubectl exec`.
            - { name: CLOCKWISE_SERVER, value: "$(CLOCKWISE_ADVERTISE_HOST):7001" }
            - { name: CLOCKWISE_LOGIN_SECRET_FILE, value: /etc/clockwise/secrets/cluster-secret }
            # After `helm uninstall`, the last pods would never be safe to stop.
            - { name: CLOCKWISE_WHILE_NAME_EXISTS, value: "{{ include "clockwise.domain" . }}." }
            {{- if $tls.existingSecret }}
            - { name: CLOCKWISE_CACERT, value: /etc/clockwise/tls/ca.crt }
            - { name: CLOCKWISE_TLS, value: {{ $tls.mode }} }
            - { name: CLOCKWISE_TLS_CERT_FILE, value: /etc/clockwise/tls/tls.crt }
            - { name: CLOCKWISE_TLS_KEY_FILE, value: /etc/clockwise/tls/tls.key }
            {{- if ne $tls.authClients "no" }}
            - { name: CLOCKWISE_TLS_CA_CERT_FILE, value: /etc/clockwise/tls/ca.crt }
            - { name: CLOCKWISE_TLS_AUTH_CLIENTS, value: {{ quote $tls.authClients }} }
            {{- end }}
            {{- end }}
            {{- if (.Values.sentinel).enabled }}
            - { name: CLOCKWISE_SENTINEL_PORT, value: "26379" }
            {{- end }}
            {{- range $flag, $value := $settings }}
            - name: CLOCKWISE_{{ $flag | upper | replace "-" "_" }}
              {{- /* `quote` alone would write large numbers with an exponent. */}}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
            {{- end }}
          ports:
            - { name: plain, containerPort: 6001 }
            - { name: cluster, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
            - { name: peer, containerPort: 9001 }
            {{- if (.Values.sentinel).enabled }}
            - { name: sentinel, containerPort: 26379 }
            {{- end }}
          # This check also passes while the server reads its data, so no startup probe is needed.
          livenessProbe:
            httpGet: { path: /health/live, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: "/health/ready?complete", port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          {{- if or $wait $drain }}
          lifecycle:
            preStop:
              exec:
                {{- if $wait }}
                command: [clockwise, wait, --at-least, {{ $drain }}s, --for, safe-to-stop, --timeout, {{ $wait }}s]
                {{- else }}
                command: [clockwise, wait, --at-least, {{ $drain }}s, --for, ready, --timeout, 1s]
                {{- end }}
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/clockwise/secrets, readOnly: true }
            {{- if $tls.existingSecret }}
            - { name: tls, mountPath: /etc/clockwise/tls, readOnly: true }
            {{- end }}
      volumes:
        {{- include "clockwise.secretVolume" (list "secrets" (include "clockwise.secret" .)) | nindent 8 }}
        {{- if $tls.existingSecret }}
        {{- include "clockwise.secretVolume" (list "tls" $tls.existingSecret "tls.crt" "tls.key" "ca.crt") | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    # Without labels: the template is immutable, and the version in the labels changes.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.storage.size }} }
{{- if .Values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "clockwise.metadata" $server | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "clockwise.selector" $server | nindent 6 }}
{{- end }}
