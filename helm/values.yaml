# Every key is checked by values.schema.json; an unknown key is refused.

# For the `condition` of a parent chart. This chart does not read it.
enabled: true

# Labels for all objects and pods, except the volume claims.
commonLabels: {}

# Part of the names of all objects; empty: <release>-roomcast, or <release> if it says roomcast.
nameOverride: ""
fullnameOverride: ""

image:
  # `make image` builds it; push it to a registry of yours. It needs nothing but `roomcast` on its
  # PATH, in the chart's appVersion.
  repository: roomcast
  # Empty: the chart's appVersion.
  tag: ""
  # sha256:…; wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The pods with disks, which vote and store: 1, 3, 5 or 7.
replicas: 3

core:
  # How they find each other.
  # seeds: nodes get their ids from the cluster. An upgrade may change `replicas`, and a lost disk is
  # replaced.
  # static: as the first version of this chart: `replicas` is fixed at the first install.
  membership: seeds
  # With seeds: how many pods bootstrap a new cluster. null: three, or fewer if there are fewer.
  bootstrapExpect: null
  # With seeds: the nodes remove members whose pods were scaled away. They read their own StatefulSet
  # from the Kubernetes API for that. With false, an upgrade cannot lower `replicas`.
  leaveWhenScaledDown: true
  # all: they serve clients, too. core: they do not. Empty: all without gateways, and core with them,
  # but a running release changes to core only when an upgrade finds the gateways ready.
  role: ""

restore:
  # A pod with an empty disk waits until you send it a backup, or until a cluster serves. A disk with
  # data is never touched. Helm prints the steps; see "Backup, restore and recover" in README.md.
  enabled: false

recover:
  # After the loss of a majority: pods that restart stay paused, so that `roomcast recover` can read
  # their disks. Helm prints the steps.
  enabled: false

scaleGuard:
  # Rejects a `kubectl scale` that removes nodes or the last gateway. Recommended. It is off by default
  # because it needs Kubernetes 1.30 and the permission to create a cluster-wide admission policy.
  enabled: false

gateway:
  # Pods without disks that only serve clients; then the pods with disks do not. Small clusters need
  # none.
  enabled: false
  # Without autoscaling.
  replicas: 2
  autoscaling:
    # By connections, which takes something that gives Kubernetes the metrics of pods, such as the
    # Prometheus adapter.
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # Connections for each pod.
    sessions: 5000
    # The metric that counts them, as Kubernetes knows it.
    metric: roomcast_sessions
    # More metrics, as an autoscaler has them: CPU, for example.
    metrics: []
    # Fast up, slow down: each pod that goes sends its clients to others.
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
  # Seconds until the pods of a machine that does not answer are replaced on others.
  deadMachineSeconds: 30
  # What is otherwise than at the pods with disks, by the same names: antiAffinity, zoneSpread,
  # affinity, nodeSelector, tolerations, priorityClassName, podAnnotations, podLabels, resources,
  # extraArgs, extraEnv, extraEnvFrom, extraVolumes, extraVolumeMounts, extraContainers,
  # initContainers, drain. {resources: {requests: {cpu: "1"}}}
  pods: {}

# production: nothing is open until it is allowed. development: everybody may join and publish.
# In production a namespace is served by a backend, a webhook, or the handler that `backends` names.
mode: production

# Raft groups; read when the cluster is founded, ignored afterwards.
groups: 4

# Limits that the whole cluster shares. They are proposed to the log when a node starts.
# null: the binary's own default.
cluster:
  retention: null          # "10m": how long an event is kept for those who are away
  retentionBytes: null     # "256MiB": per namespace
  resumeWindow: null       # "2m": how long a dropped client may take to come back

# The longest expected round trip between pods, for example "300ms" across regions. It scales
# heartbeats, election timeouts and leases. null: the binary's own default.
peerRoundTrip: null

# Filter of the log on stderr (ROOMCAST_LOG), for example "warn" or "info,roomcast::raft=debug".
# Empty: the binary's own default.
log: ""

# More flags for `roomcast serve`, as they stand: ["--ping-interval-ms", "10000"].
extraArgs: []
# More variables: [{name: X, value: "y"}], or whole Secrets and ConfigMaps:
# [{secretRef: {name: x}}].
extraEnv: []
extraEnvFrom: []

# More of what a pod may have, as Kubernetes writes it. The nodes read files that change again, so
# mount folders, never a `subPath`: that would stay as it was.
extraVolumes: []
extraVolumeMounts: []
initContainers: []
extraContainers: []

# Any other objects of the release; templates work within.
extraObjects: []

# Where the listeners bind. "[::]" on an IPv6-only or dual-stack cluster.
listenHost: "0.0.0.0"

ports:
  client: 3000
  api: 4000
  # Fixed at the first install: the nodes know each other by it.
  peer: 5000

api:
  # false: it listens on loopback only and is reached by `kubectl exec` or `kubectl port-forward`.
  # true: it listens on the pod's address too, and <name>-api leads to it: for backends, HTTP and
  # gRPC, and a scraper of /metrics.
  expose: false
  # A Secret of yours whose key `tokens` has a token on each line (openssl rand -hex 32), alone or
  # behind a name and scopes: `billing publish,read 4f…`. Without it programs are refused in
  # production, and whoever reaches the port can drain a node. It may change while nodes run.
  tokenSecret: ""
  # What the port tells without a token: none, or some of status,metrics,openapi. Empty: all three.
  # Needs tokenSecret.
  open: ""

tls:
  # Secrets of yours with tls.crt and tls.key, as cert-manager writes them. A port without one has no
  # TLS. A changed Secret is taken into use without a restart.
  clientSecret: ""
  apiSecret: ""
  # Between the nodes; also with ca.crt. Whoever shows a certificate of that CA is a member, so it
  # signs nothing else.
  peerSecret: ""
  # optional: nodes without TLS are members, too, while a running cluster changes to it.
  peers: required
  # A ConfigMap of yours whose key `ca.crt` has private CAs to trust for identity providers, webhooks
  # and the trace collector. Nodes read it when they start.
  outgoingCaConfigMap: ""

# Proxies that are believed when they say who the client is: addresses and networks, for example
# ["10.0.0.0/8"]. Their X-Forwarded-For, Forwarded and PROXY protocol headers count.
trustedProxies: []
# The header that these proxies write: x-forwarded-for, forwarded or none. Empty: either header.
forwardedHeader: ""

clients:
  # Origins of web pages that may use long-polling (CORS): ["https://app.example.com"], or ["*"].
  # Empty: only the same origin in production, any origin in development.
  origins: []
  # Who may connect in production: providers of tokens (JWT), each exactly as the `iss` of its tokens,
  # ["https://acme.eu.auth0.com/"], and what their tokens are for.
  issuers: []
  audience: ""
  # Key set URLs that replace OpenID discovery: {"ISSUER": "URL"} (docs/guides/identity-providers.md).
  jwksUrls: {}
  # The claim that identifies a user. Empty: sub.
  identityClaim: ""
  # Or a Secret of yours whose key `secrets` has what your own server signs with, a line each
  # (openssl rand -hex 32). It may change while nodes run.
  tokenSecret: ""
  # What they may do: the text of a policy file (docs/guides/permissions.md), best given by
  # --set-file clients.policy=policy.toml. A change reaches the nodes within a minute or two.
  policy: ""
  # Or a ConfigMap of yours whose key `policy.toml` has it.
  policyConfigMap: ""

backends:
  # What becomes of a namespace's clients while no backend serves it: wait, refuse or builtin.
  # {"/chat": wait, "/lab-*": builtin}; on a command line:
  # --set-json 'backends.policies={"/chat":"wait"}'
  policies: {}

webhooks:
  # Applications that serve namespaces over HTTP: {"/orders": "https://app.example/hooks"}
  urls: {}
  # A Secret of yours whose key `secrets` has what they are signed with, whsec_… a line; required
  # in production when there are urls.
  secret: ""

service:
  type: ClusterIP
  port: 3000
  # A port of every Kubernetes node, for NodePort and LoadBalancer; null: Kubernetes chooses.
  nodePort: null
  annotations: {}
  # Local keeps the clients' addresses, and balances by machines instead of pods. Empty: Cluster.
  externalTrafficPolicy: ""
  # For LoadBalancer: who may connect, ["203.0.113.0/24"], and which kind of balancer it is.
  loadBalancerSourceRanges: []
  loadBalancerClass: ""
  # SingleStack, PreferDualStack or RequireDualStack, and for example [IPv6, IPv4]. Empty: the
  # cluster's default. IPv6 needs listenHost "[::]".
  ipFamilyPolicy: ""
  ipFamilies: []

# Both lead to the service; any request may go to any pod, so neither needs affinity. An idle client
# is silent for 45 s at most: time-outs must be longer. See README.md for those of some controllers.
ingress:
  enabled: false
  className: ""
  # Those of ingress-nginx; others ignore them.
  annotations:
    nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "3600"
  hosts: []
  path: /socket.io/
  # [{hosts: [rooms.example.com], secretName: rooms-certificate}]
  tls: []

httpRoute:
  enabled: false
  annotations: {}
  # Gateways of yours: [{name: public, namespace: gateways}]
  parentRefs: []
  hostnames: []
  path: /socket.io/
  # Empty: the gateway's own. GKE refuses a route that has any; Envoy Gateway and Istio want
  # {request: 0s}, or they cut WebSockets.
  timeouts: {}

networkPolicy:
  # With this, only pods of the same release reach the peer port; needed without tls.peerSecret.
  enabled: true
  # Who may reach the API port when api.expose is true: a list of NetworkPolicyPeer. Empty: nobody.
  apiFrom: []

# DNS suffix of the Kubernetes cluster; the nodes' addresses are full names.
clusterDomain: cluster.local

persistence:
  size: 10Gi
  # null: the cluster's default class. Take a class whose disks honour fdatasync.
  storageClassName: null
  # Annotations of the claims. Like the size, they are fixed at the first install.
  annotations: {}

drain:
  # Between "take me off the service" and SIGTERM: no new client arrives while the node drains.
  endpointDelaySeconds: 5
  # After SIGTERM: the node hands its leaderships over and closes its sockets at a pace; then it ends.
  timeoutSeconds: 40
  # Sockets closed per second; null: the binary's default. pace times timeout covers a full node.
  pace: null
  # From the pod's deletion to SIGKILL; at least 15 s more than the delay and the timeout
  # together: the streams of backends end last. In a scale-down, a node may use the time beyond that
  # to leave the cluster, and at least 10 s.
  terminationGracePeriodSeconds: 90

probes:
  startup:
    # 120 times 5 s: reading a large log back may take a while, and waiting for peers is no failure.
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
  # For the Prometheus operator; needs api.expose. One of the two is enough: podMonitor also sees
  # gateways. `endpoint` adds to what is scraped how: {authorization: {credentials: {name: x, key: y}}}
  # where api.open closes the metrics, tlsConfig with tls.apiSecret.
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
  # What to be woken by: a PrometheusRule with what `roomcast alerts` prints. It is for this release
  # alone, by the labels `namespace` and `pod`, which both monitors bring.
  alerts:
    enabled: false
    labels: {}
  # A ConfigMap that Grafana's sidecar finds by its label. One dashboard shows all releases.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# `helm test` sends two clients to the cluster, which join a room and tell each other something.
test:
  # Where. Empty: the service. With tls.clientSecret it has to be a name of the certificate.
  url: ""
  namespace: /
  # Empty: a new random room, or `lobby` if the policy forbids that. Its members receive the test's events.
  room: ""
  # Who they are, in production: a Secret of yours whose key `token` has a client's token. Without it
  # a refusal counts as an answer there.
  tokenSecret: ""
  # For the test pod and for the pod that checks a scale-down. Both must exit, so turn off the sidecar
  # of a service mesh here: {sidecar.istio.io/inject: "false"}
  podAnnotations: {}

serviceAccount:
  # Its token is mounted only where pods leave the cluster when they are scaled away.
  create: true
  name: ""
  annotations: {}

# Requests without a CPU limit: a throttled leader misses its heartbeats.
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

# Two voters on one machine die together. soft: avoided; hard: refused (a drained machine may
# leave a pod pending); none: left to you (see affinity).
antiAffinity: soft
# true: voters are spread over zones where that is possible, and a full or drained zone never blocks a
# pod. hard: it does. false: left to you.
zoneSpread: true

# The term of antiAffinity is added to your podAntiAffinity.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

updateStrategy:
  # RollingUpdate goes from the highest ordinal down, one pod at a time, each waits for ready.
  type: RollingUpdate
  # Only pods with this ordinal and higher are updated: a canary.
  partition: 0
# A pod counts as updated when it has been ready for so long.
minReadySeconds: 10
