# Five voters, hard anti-affinity, API port open to one scraper's namespace.
replicas: 5
antiAffinity: hard
zoneSpread: hard
api:
  expose: true
networkPolicy:
  apiFrom:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
service:
  type: LoadBalancer
  port: 443
  externalTrafficPolicy: Local
  loadBalancerSourceRanges: ["203.0.113.0/24"]
  loadBalancerClass: example.com/network
  annotations:
    example.com/idle-timeout: "3600"
updateStrategy:
  type: RollingUpdate
  partition: 4
