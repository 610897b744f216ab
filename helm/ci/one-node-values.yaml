# The smallest: a whole cluster of one node, for a try.
replicas: 1
mode: development
document: ""
create: 2027-01-09
antiAffinity: none
zoneSpread: false
podDisruptionBudget:
  enabled: false
networkPolicy:
  enabled: false
drain:
  endpointDelaySeconds: 0
  timeoutSeconds: 25
  terminationGracePeriodSeconds: 40
