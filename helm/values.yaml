# Every key is checked by values.schema.json; an unknown key is rejected.

# For the `condition` of a parent chart. This chart does not read it.
enabled: true

# Labels for all objects and pods, except the volume claims.
commonLabels: {}

# Part of the names of all objects; empty: <release>-roomcast, or <release> if it contains roomcast.
nameOverride: ""
fullnameOverride: ""

image:
  # `make image` builds the image; push it to your registry. The image needs only `roomcast` on its
  # PATH, in the chart's appVersion.
  repository: roomcast
  # Empty: the chart's appVersion.
  tag: ""
  # sha256:…; overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Required: an existing Secret whose key `secret` has the cluster secret. Pods read that key when they
# start. The Secret's other keys are the files that the document names as secrets/KEY, and only the
# watcher mounts them. `roomcast init NAME --kubernetes` writes all of them:
# kubectl create secret generic NAME --from-file=NAME/secrets
secret: ""

# The text of the cluster's document: the policy, token keys, API tokens, origins, owners and
# retention. Set it with --set-file document=NAME/cluster.toml. A change restarts no node. It is
# stored in a ConfigMap, so keep secrets in the files that it names. Required in production mode.
document: ""
# More existing Secrets whose keys the document names as secrets/KEY. All keys must differ. The
# watcher applies a changed Secret within about two minutes.
documentSecrets: []

# The date of the first install, as in --set create=$(date +%F). Empty disks can start a new cluster
# only until the end of the next day in UTC, so the value can stay. A restore ignores it.
create: ""

# The pods with disks, which are the Raft voters: 1, 3, 5 or 7.
replicas: 3

core:
  # How the nodes discover each other.
  # seeds: nodes get their ids from the cluster. An upgrade may change `replicas`, and a lost disk is
  # replaced.
  # static: as in the first version of this chart, `replicas` is fixed at the first install.
  membership: seeds
  # With seeds: how many pods bootstrap a new cluster. null: three, or fewer if there are fewer.
  bootstrapExpect: null
  # With seeds: the nodes remove members whose pods were scaled away. They read their own StatefulSet
  # from the Kubernetes API for that. With false, an upgrade cannot lower `replicas`.
  # While that API is unreachable, such nodes stay members, and a shutdown takes up to 5 s longer.
  leaveWhenScaledDown: true
  # all: the nodes serve clients. core: they do not. Empty: all without gateways, and core with them,
  # but a running release changes to core only when an upgrade finds the gateways ready.
  role: ""

backup:
  # A CronJob that writes and verifies a backup. It needs api.expose and one location below.
  enabled: false
  # Avoid the hours before 04:00: Kubernetes skips a time that daylight saving time omits.
  schedule: "0 4 * * *"
  # For example Europe/Berlin. Empty: the time zone of the Kubernetes control plane.
  timeZone: ""
  # How many backups of this cluster to keep. Backups of other clusters are never deleted.
  keep: 7
  # RoomcastBackupOverdue fires when the last good backup is older; "off": never. A change restarts
  # the nodes.
  maxAge: 26h
  # Kubernetes stops a backup that takes longer.
  timeoutSeconds: 3600
  # A backup needs memory for one group's state. Empty: small requests, and the nodes' limits.
  resources: {}
  volume:
    # The size of the claim <name>-backups, which the chart creates and never deletes. It needs room
    # for one backup more than `keep`.
    size: ""
    # null: the cluster's default class.
    storageClassName: null
    # Or an existing claim.
    existingClaim: ""
  s3:
    # BUCKET or BUCKET/FOLDER. The bucket must exist. The pod needs ephemeral storage for one backup.
    path: ""
    # The URL of a service other than AWS. A private CA belongs in tls.outgoingCaConfigMap.
    endpoint: ""
    region: ""
    # rclone's name for the service, such as Minio or Cloudflare. Empty: AWS, or Other with an endpoint.
    provider: ""
    # An existing Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. All its keys become
    # variables, so it can also set RCLONE_S3_SERVER_SIDE_ENCRYPTION if the bucket's policy demands
    # that header. A bucket's default encryption needs no option.
    secret: ""
    # Or an existing service account with a workload identity.
    serviceAccountName: ""
    # It needs rclone and a shell.
    image: docker.io/rclone/rclone:1.73.3

# A restore writes only to empty disks. See "Restoring" in README.md.
restore:
  # The file name of a backup in backup.volume or backup.s3, from which a new release starts. It
  # works without backup.enabled.
  backup: ""
  # With `backup`: create the new cell of a split (docs/guides/customers.md).
  split: false
  # With `backup`: the pod whose disk is restored. Its machine must be able to mount backup.volume.
  ordinal: 0
  # For a file on your machine: a pod with an empty disk waits until you send it a backup, or until a
  # cluster serves. Helm prints the steps.
  enabled: false

recover:
  # After the loss of a majority: pods that restart stay paused, so that `roomcast recover` can read
  # their disks. Helm prints the steps.
  enabled: false

scaleGuard:
  # Rejects a `kubectl scale` that removes nodes or the last gateway, on Kubernetes 1.30 or later. Turn
  # it off if you may not create a cluster-wide admission policy.
  enabled: true

gateway:
  # Pods without disks that only serve clients; then the pods with disks do not. Small clusters need
  # none.
  enabled: false
  # Used only without autoscaling.
  replicas: 2
  autoscaling:
    # Scales by the number of connections. This needs a provider of pod metrics, such as the
    # Prometheus adapter.
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # The target number of connections per pod.
    sessions: 5000
    # The name of the connection metric in the custom metrics API.
    metric: roomcast_sessions
    # Additional HorizontalPodAutoscaler metrics, such as CPU.
    metrics: []
    # Scales up quickly and down slowly, because the clients of a removed pod must reconnect.
    behavior:
      scaleUp:
        stabilizationWindowSeconds: 0
        policies:
          - {type: Percent, value: 100, periodSeconds: 30}
      scaleDown:
        stabilizationWindowSeconds: 600
        selectPolicy: Max
        policies:
          - {type: Pods, value: 1, periodSeconds: 120}
          - {type: Percent, value: 10, periodSeconds: 120}
  # Seconds until the pods of an unreachable machine are rescheduled.
  deadMachineSeconds: 30
  # Overrides of these top-level values for the gateway pods: antiAffinity, zoneSpread,
  # affinity, nodeSelector, tolerations, priorityClassName, podAnnotations, podLabels, resources,
  # extraArgs, extraEnv, extraEnvFrom, extraVolumes, extraVolumeMounts, extraContainers,
  # initContainers, drain. {resources: {requests: {cpu: "1"}}}
  pods: {}
  # Overrides of `settings` for the gateways: {sessions_max: 50000}. An empty string removes an
  # inherited setting.
  settings: {}

# The nodes' local settings, named as in the configuration file but without a section
# (docs/reference/configuration.md). A change restarts the pods. Helm merges this map, and null
# removes a setting. With --reuse-values, Helm can ignore null; use an empty string instead. These
# settings override extraEnvFrom and a configuration file.
#   feature_level_max: 11     # keeps a rollback possible; see "Upgrading" in README.md
#   ping_interval_ms: 10000
settings: {}

configCheck:
  # What a Job validates before each install, upgrade and rollback.
  # auto: the nodes' settings, as far as their Secrets and files are available at that time.
  # full: everything; all Secrets, ConfigMaps and volumes must already exist.
  # none: nothing.
  scope: auto

# production: clients get only what the document allows. development: any client may join and
# publish, so the chart rejects an Ingress, an HTTPRoute and a Service that is not ClusterIP.
mode: production

# The number of Raft groups. It is read only when the cluster is bootstrapped.
groups: 4

# The longest expected round trip between pods, for example "300ms" across regions. It scales
# heartbeats, election timeouts and leases. null: the binary's own default.
peerRoundTrip: null

# Filter of the log on stderr (ROOMCAST_LOG), for example "warn" or "info,roomcast::raft=debug".
# Empty: the binary's own default.
log: ""

# More flags for `roomcast serve`, passed unchanged. Prefer `settings`: Helm replaces a list as a
# whole, so setting one flag here drops all others.
extraArgs: []
# More variables: [{name: X, value: "y"}], or whole Secrets and ConfigMaps:
# [{secretRef: {name: x}}].
extraEnv: []
extraEnvFrom: []

# Additions to the nodes' pods, in Kubernetes syntax. Mount whole directories: Kubernetes never
# updates a `subPath` mount.
extraVolumes: []
extraVolumeMounts: []
initContainers: []
extraContainers: []

# Additional objects for the release. They may contain templates.
extraObjects: []

# Where the listeners bind. "[::]" on an IPv6-only or dual-stack cluster.
listenHost: "0.0.0.0"

ports:
  client: 3000
  api: 4000
  # Fixed at the first install: the stored addresses of the nodes include this port.
  peer: 5000

api:
  # false: the API port listens on loopback only; use `kubectl exec` or `kubectl port-forward`.
  # true: it also listens on the pod's address, behind the Service <name>-api. Backends, HTTP and gRPC
  # clients, and scrapers of /metrics need this. The document's api_token_file has their tokens, and
  # development mode must have one too.
  expose: false
  # The endpoints that need no token: none, or some of metrics,openapi. Empty: both.
  open: ""

tls:
  # Existing Secrets with tls.crt and tls.key, as cert-manager writes them. A port without a Secret
  # has no TLS. Nodes reload a changed Secret without a restart.
  # With clientSecret, an Ingress must connect to the pods over HTTPS. `helm test` trusts its ca.crt.
  clientSecret: ""
  # To run commands inside a pod, this Secret needs ca.crt, and its certificate the name localhost.
  apiSecret: ""
  # An existing ConfigMap whose key `ca.crt` has private CAs to trust for identity providers,
  # webhooks, the trace collector and backup.s3. Nodes read it when they start.
  outgoingCaConfigMap: ""

# Addresses and networks of the proxies that may report a client's address, for example
# ["10.0.0.0/8"]. Nodes trust their X-Forwarded-For, Forwarded and PROXY protocol headers.
trustedProxies: []
# The header that these proxies write: x-forwarded-for, forwarded or none. Empty: either header.
forwardedHeader: ""

service:
  type: ClusterIP
  port: 3000
  # For example kubernetes.io/ws, which some Gateway controllers need for WebSocket. Empty: http, or
  # https with tls.clientSecret.
  appProtocol: ""
  # A port of every Kubernetes node, for NodePort and LoadBalancer; null: Kubernetes chooses.
  nodePort: null
  annotations: {}
  # Local keeps the clients' addresses, and balances by machines instead of pods. Empty: Cluster.
  externalTrafficPolicy: ""
  # For LoadBalancer: the allowed source ranges, ["203.0.113.0/24"], and the load balancer class.
  loadBalancerSourceRanges: []
  loadBalancerClass: ""
  # SingleStack, PreferDualStack or RequireDualStack, and for example [IPv6, IPv4]. Empty: the
  # cluster's default. IPv6 needs listenHost "[::]".
  ipFamilyPolicy: ""
  ipFamilies: []

# The Ingress and the HTTPRoute both route to the Service, and need no session affinity. Timeouts must
# exceed 45 s, the longest silence of an idle client. README.md has the settings for some controllers.
ingress:
  enabled: false
  className: ""
  # These annotations are for ingress-nginx; other controllers ignore them.
  annotations:
    nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "3600"
    nginx.ingress.kubernetes.io/proxy-body-size: 2m
  hosts: []
  path: /socket.io/
  # Empty: ImplementationSpecific for a path like the default, which some releases of ingress-nginx
  # reject as a Prefix, and otherwise Prefix.
  pathType: ""
  # [{hosts: [rooms.example.com], secretName: rooms-certificate}]
  tls: []

httpRoute:
  enabled: false
  annotations: {}
  # Your Gateway objects: [{name: public, namespace: gateways}]
  parentRefs: []
  hostnames: []
  path: /socket.io/
  # Empty: the Gateway's defaults. GKE rejects a route with timeouts. Envoy Gateway and Istio need
  # {request: 0s}, or they close WebSockets.
  timeouts: {}

networkPolicy:
  # With this, only the nodes, gateways, watcher and checks of this release reach the peer port.
  enabled: true
  # The sources that may reach the API port with api.expose: a list of NetworkPolicyPeer. Empty: none.
  apiFrom: []

# DNS suffix of the Kubernetes cluster; the nodes' addresses are fully qualified.
clusterDomain: cluster.local

persistence:
  # The claims are named <this name>-<pod>, and the pods' volume has this name. An install with
  # another name gets new disks, and leaves the old ones untouched.
  name: data
  # Upgrades keep the size of the install; see "Growing the disks" in README.md.
  size: 10Gi
  # null: the cluster's default class. Choose a class whose disks honour fdatasync.
  storageClassName: null
  # Annotations of the claims. They are fixed at the first install.
  annotations: {}

drain:
  # Between the pod's removal from the Service and SIGTERM: no new client arrives while the node drains.
  endpointDelaySeconds: 5
  # The time after SIGTERM in which the node transfers leadership and gradually closes its sockets.
  timeoutSeconds: 40
  # Sockets closed per second; null: the binary's default. pace times timeoutSeconds should cover all
  # sockets of a node.
  pace: null
  # From the pod's deletion to SIGKILL; at least 15 s more than the delay and the timeout
  # together: the streams of backends end last. In a scale-down, a node may use the time beyond that
  # to leave the cluster, and at least 10 s.
  terminationGracePeriodSeconds: 90

probes:
  startup:
    # 120 times 5 s, because replaying a large Raft log or waiting for peers can take minutes.
    periodSeconds: 5
    failureThreshold: 120
  liveness:
    periodSeconds: 10
    timeoutSeconds: 3
    failureThreshold: 6
  readiness:
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 2

podDisruptionBudget:
  # For the pods with disks, and for gateways.
  enabled: true

metrics:
  # For the Prometheus operator; needs api.expose. One monitor is enough; podMonitor also scrapes
  # gateways. `endpoint` adds scrape settings: {authorization: {credentials: {name: x, key: y}}} if
  # api.open omits metrics, and tlsConfig with tls.apiSecret.
  podMonitor:
    enabled: false
    labels: {}
    interval: 30s
    endpoint: {}
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
    endpoint: {}
  # A PrometheusRule with the rules that `roomcast alerts` prints. They select this release by the
  # labels `namespace` and `pod`, which both monitors add.
  alerts:
    enabled: false
    labels: {}
    # Rules to omit: a list of names, or a map, which Helm merges: {RoomcastMemoryHigh: true}
    disabled: null
    # Changes to `for`, `labels`, `annotations` and `expr`. The chart limits the nodes' metrics in an
    # `expr` to this release. {RoomcastMemoryHigh: {for: 30m, labels: {severity: critical}}}
    overrides: {}
    # The URL of the folder docs/ in your copy of the repository. It gives each rule a runbook_url.
    manualUrl: ""
  # A ConfigMap that Grafana's sidecar finds by its label. One dashboard shows all releases.
  # It needs Grafana 10 or later.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# `helm test` connects two clients, which join a room and exchange events.
test:
  # The URL to test. Empty: the Service. With tls.clientSecret, its host must match the certificate.
  url: ""
  # In the new cell of a split, open this namespace first (docs/guides/customers.md).
  namespace: /
  # Empty: a new random room, or `lobby` if the policy forbids that. Its members receive the test's events.
  room: ""
  # For production: an existing Secret whose key `token` has a client token. Without it, a rejected
  # connection counts as success in production.
  tokenSecret: ""
  # For the pods of the test, the checks, backups and restores. They must exit, so turn off the
  # sidecar of a service mesh here: {sidecar.istio.io/inject: "false"}
  podAnnotations: {}

serviceAccount:
  # Its token is mounted only where pods leave the cluster when they are scaled away.
  create: true
  name: ""
  annotations: {}

# Requests without a CPU limit: a throttled leader misses its heartbeats.
# A node reads its memory limit, and rejects work near it (docs/guides/overload.md).
resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 2Gi

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Two voters on one machine fail together. hard: separate machines are required, so draining a machine
# may leave a pod pending. soft: they are preferred. auto: hard for voters in production mode, otherwise
# soft. none: only `affinity` applies.
antiAffinity: auto
# true: voters are spread over zones where possible. hard: spreading is required, so a full or drained
# zone can leave a pod pending. false: no constraint.
zoneSpread: true

# The term of antiAffinity is added to your podAntiAffinity.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

updateStrategy:
  # RollingUpdate replaces one pod at a time, from the highest ordinal, and waits until it is ready.
  type: RollingUpdate
  # Only pods with this ordinal and higher are updated: a canary.
  partition: 0
  # An upgrade is rejected if it would stop a voter while another is down. For a repair, set this to
  # the Helm revision that the error names. It has no effect on later upgrades.
  repairRevision: 0
# A pod counts as updated when it has been ready for this long. Before Kubernetes 1.34, this applies
# only to gateways, and the next voter stops as soon as the previous one is ready.
minReadySeconds: 10
