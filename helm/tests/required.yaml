# The values without a default.
secret: cluster-secret
document: |
  ["/".guests]
  lobby = "join publish"
