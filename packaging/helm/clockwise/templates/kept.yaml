{{- /*
Objects that outlive the release, as its volumes do. They are hooks, and rendered only while they are missing, so that no upgrade,
rollback or uninstallation touches them.
*/ -}}
{{- if include "clockwise.isLive" . }}
{{- range $user, $_ := include "clockwise.users" . | fromYaml }}
{{- $name := include "clockwise.userSecret" (list $ $user) }}
{{- if not (lookup "v1" "Secret" $.Release.Namespace $name) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "clockwise.metadata" (list $ "user") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
type: kubernetes.io/basic-auth
stringData:
  username: clockwise-{{ $user }}
  password: {{ randAlphaNum 43 | quote }}
{{- end }}
{{- end }}
{{- if not (lookup "v1" "ConfigMap" .Release.Namespace (include "clockwise.marker" .)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "clockwise.marker" . }}
  {{- include "clockwise.metadata" (list . "marker") | nindent 2 }}
  annotations:
    # With --wait, an installation that fails leaves no marker.
    helm.sh/hook: post-install,post-upgrade
data:
  purpose: While this exists, an installation with the secret {{ include "clockwise.secret" . }} creates no empty cluster.
{{- end }}
{{- end }}
