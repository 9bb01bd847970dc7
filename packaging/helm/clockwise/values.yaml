# The manual of this chart is docs/operate/kubernetes.md.

image:
  # No image is published: build one from packaging/container, and push it to a registry of yours.
  repository: localhost/clockwise
  # Default: the chart's appVersion, which is also the oldest that works. On the command line, use --set-string.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Number of pods. New pods become members. Remove a member before you lower the number.
servers: 3
# Copies of every key in a new cluster. Keep it equal to the cluster's number: below 3, `safeStopSeconds` is ignored.
copies: 3

# Lets the cluster add pods to `servers`, and remove them, with its load. `settings` takes the targets, such as `autoscale-cpu`.
autoscale:
  enabled: false
  # Both count all pods. A new cluster has `min` of them, but at least `servers`.
  min: 3
  max: 6

# An existing secret with the keys `cluster-secret` and `password`, and `cluster-secret-extra` during a rotation.
# Default: the name of the StatefulSet. `password` is that of the administrator `default`.
existingSecret: ""

# Adds a user who may read, write and publish, but not administer. Its login is in the secret NAME-user-app.
applicationUser: true

# Lets a first installation create the cluster. Tools that only render the chart take every run for the first: there, set false
# once the cluster exists.
mayCreateCluster: true

# Settings of the servers, by the flags of docs/reference/settings.md: { memory: 2GiB, log-format: json }.
# With more servers than copies, each server's rack is the zone of its node. Setting `rack` turns that off.
settings:
  # Equal pods get equal shares, whatever the size of their nodes.
  weight: 1

# The default settings take up to 640 MiB, and less under a limit below 1Gi. Raise the limit together with `settings.memory`.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# Kubernetes does not let an upgrade change these two.
storage:
  size: 10Gi
  # Default: the default class of the Kubernetes cluster.
  className: ""

tls:
  # An existing secret with `tls.crt`, `tls.key` and `ca.crt`. Empty: clients use plain text.
  existingSecret: ""
  # `optional` serves clients without TLS too.
  mode: required
  # Whether clients must show a certificate from `ca.crt`: "no", "optional" or "yes".
  authClients: "no"
  # An existing secret with the `tls.crt` and `tls.key` that the backup and Prometheus show.
  clientSecret: ""

# Port 26379, at which Sentinel clients ask for a working server. Turn it on in a new installation.
# The default is off, so that an upgrade opens no port. `settings` takes `sentinel-alias`, `sentinel-login` and `sentinel-replica`.
sentinel:
  enabled: false

service:
  type: ClusterIP
  annotations: {}

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# `required`: at most one server on each node. `preferred` also runs on fewer nodes than servers.
spreadOverNodes: required
# These two also hold for the jobs.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# For all pods. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start would open the data folder to the group again.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# How long a pod that is deleted keeps accepting connections, while services and load balancers drop it.
drainSeconds: 10
# How long it then waits until the others can do without it. 0: not at all.
safeStopSeconds: 120
# How long DNS servers and clients may cache the name of a pod. A replaced pod gets no clients, and is not ready, for this time.
dnsCacheSeconds: 30

# Lets a drain take one server at a time.
disruptionBudget:
  enabled: true

# Refuses an upgrade or a rollback that would leave a member without a pod, or that finds the volumes empty.
guard:
  enabled: true
  # An upgrade is also refused while a member is down. Allow that only for the upgrade that repairs the member.
  allowMembersDown: false

# An upgrade to another peer protocol, as from 0.6 to 0.7, restarts all pods together. Helm sees by itself when that is needed.
# With tools that only render the chart, set true for that one upgrade.
restartTogether: false

# Any new number runs the job `init` again. For tools that render the chart and keep finished jobs.
initRun: 0

jobResources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 256Mi }

backup:
  enabled: false
  # One pod that adds a point every 10 seconds, instead of the jobs of `schedule`.
  continuous: false
  schedule: "17 3 * * *"
  # A job fails after this time, also if its pod never starts. No other backup starts while a job runs.
  deadlineSeconds: 82800
  # s3://bucket/prefix, or else the name of an existing volume claim in `existingClaim`.
  to: ""
  existingClaim: ""
  keepDaily: 7
  keepWeekly: 4
  # How far back the points of a continuous backup go, such as 7d. The default is 24 hours.
  keepWindow: ""
  # Most bytes to read in a second, such as 20MiB.
  pace: ""
  s3:
    endpoint: ""
    region: ""
    # An existing secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    existingSecret: ""
    # An existing secret with the `ca.crt` of the storage.
    caSecret: ""
    # Further flags, such as --s3-virtual-host or --s3-instance-role.
    flags: []
  # An existing service account, for a web identity or an EKS Pod Identity instead of `s3.existingSecret`.
  serviceAccountName: ""
  # An existing secret whose key `key` encrypts the backups.
  keySecret: ""
  # A user with the role `backup`, and an existing secret with that user's `password`. Default: the user `default`.
  user: ""
  passwordSecret: ""
  # Large collections pass through the node's disk. A backup that warns that it reads key by key needs five times the largest
  # one in memory instead.
  resources:
    requests: { cpu: 200m, memory: 256Mi }
    limits: { memory: 2Gi }

# A job that restores from the place of `backup`. Only for `helm template`: see the manual.
restore:
  enabled: false
  # Flags of `clockwise restore`, such as --merge.
  flags: []

# Both need the Prometheus Operator. `labels` are those by which your Prometheus selects.
serviceMonitor:
  enabled: false
  interval: 15s
  # The metrics and alerts of namespaces need a login with the role `monitor`. Default: a user that the chart adds, or none
  # where the chart is only rendered. Both parts are keys of a Secret:
  # { username: { name: metrics, key: user }, password: { name: metrics, key: password } }
  basicAuth: {}
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
