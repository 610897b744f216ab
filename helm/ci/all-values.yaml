# Every value that is empty by default, and other ports, so that no branch stays unrendered.
enabled: true
commonLabels:
  team: realtime
  cost-center: "7"
nameOverride: cast
fullnameOverride: chat-eu
image:
  repository: registry.example.com/realtime/roomcast
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullPolicy: Always
  pullSecrets:
    - name: registry-key
documentSecrets: [tokens, signing-keys]
document: |
  retention           = "30m"
  cors_origins        = ["https://app.example.com"]
  jwt_audience        = "rooms.example.com"
  jwt_secret_file     = "secrets/jwt-secret"
  api_token_file      = "secrets/tokens"
  webhook_secret_file = "secrets/webhook-secrets"
  webhooks            = { "/orders" = "https://app.example.com/hooks" }
  backends            = { "/chat" = "chat" }

  ["/"]
  "lobby"      = "join publish history"
  "user:{sub}" = "joined"
groups: 8
peerRoundTrip: 300ms
log: info,roomcast=debug
settings:
  ping_interval_ms: 10000
  http_compression: off
configCheck:
  scope: full
extraEnv:
  - name: RUST_BACKTRACE
    value: "1"
extraEnvFrom:
  - secretRef:
      name: more
extraVolumes:
  - name: more
    configMap:
      name: more
extraVolumeMounts:
  - name: more
    mountPath: /etc/more
initContainers:
  - name: wait
    image: registry.example.com/wait:1
extraContainers:
  - name: beside
    image: registry.example.com/beside:1
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata:
      name: '{{ .Release.Name }}-more'
    data:
      key: value
listenHost: "[::]"
ports:
  client: 8080
  api: 8081
  peer: 8082
api:
  expose: true
  open: metrics,openapi
tls:
  clientSecret: client-certificate
  apiSecret: api-certificate
  outgoingCaConfigMap: private-cas
trustedProxies: [10.0.0.7, "fd00::/8"]
forwardedHeader: x-forwarded-for
restore:
  enabled: true
networkPolicy:
  enabled: false
service:
  type: NodePort
  port: 80
  nodePort: 30080
  ipFamilyPolicy: PreferDualStack
  ipFamilies: [IPv6, IPv4]
clusterDomain: k8s.example.com
drain:
  endpointDelaySeconds: 15
  timeoutSeconds: 100
  pace: 1000
  terminationGracePeriodSeconds: 130
persistence:
  size: 100Gi
  storageClassName: fast
  annotations:
    example.com/snapshot: daily
serviceAccount:
  create: false
  name: existing
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - {key: disk, operator: In, values: [nvme]}
nodeSelector:
  pool: realtime
tolerations:
  - {key: realtime, operator: Exists, effect: NoSchedule}
priorityClassName: high
podAnnotations:
  example.com/owner: chat
podLabels:
  team: chat
test:
  podAnnotations:
    sidecar.istio.io/inject: "false"
updateStrategy:
  type: OnDelete
