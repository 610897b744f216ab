# Paused for a recovery, with the user ids that OpenShift assigns.
recover:
  enabled: true
podSecurityContext:
  runAsUser: null
  runAsGroup: null
  fsGroup: null
