# Nodes that come and go, gateways that follow the number of connections, and the ways in from outside.
replicas: 5
core:
  membership: seeds
settings:
  sessions_max: 2000000
  api_open: [metrics]
gateway:
  enabled: true
  settings:
    ping_interval_ms: 10000
  autoscaling:
    enabled: true
    metrics:
      - type: Resource
        resource:
          name: cpu
          target: {type: Utilization, averageUtilization: 70}
  pods:
    resources:
      requests: {cpu: "1", memory: 256Mi}
      limits: {memory: 1Gi}
    drain:
      timeoutSeconds: 90
      terminationGracePeriodSeconds: 120
    nodeSelector:
      pool: edge
api:
  expose: true
tls:
  apiSecret: api-certificate
ingress:
  enabled: true
  className: nginx
  hosts: [rooms.example.com]
  tls:
    - hosts: [rooms.example.com]
      secretName: rooms-certificate
httpRoute:
  enabled: true
  parentRefs:
    - name: public
      namespace: gateways
  hostnames: [rooms.example.com]
  timeouts:
    request: 0s
metrics:
  podMonitor:
    enabled: true
    labels:
      release: prometheus
    endpoint:
      tlsConfig:
        insecureSkipVerify: true
  serviceMonitor:
    enabled: true
  alerts:
    enabled: true
    labels:
      release: prometheus
  dashboard:
    enabled: true
test:
  url: https://rooms.example.com
  room: lobby
  tokenSecret: visitor
