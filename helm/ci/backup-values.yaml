# A release that starts from a backup in S3.
api:
  expose: true
tls:
  apiSecret: api-certificate
  outgoingCaConfigMap: private-cas
persistence:
  name: data2
backup:
  enabled: true
  schedule: "@hourly"
  timeZone: Europe/Berlin
  keep: 48
  maxAge: 3h
  resources:
    limits: {memory: 1Gi}
  s3:
    path: backups/chat
    endpoint: https://s3.example.com
    region: eu-central-1
    provider: Minio
    secret: s3-credentials
restore:
  backup: roomcast-20270105T020000Z-3f9a61c2.backup
  split: true
  ordinal: 1
service:
  appProtocol: kubernetes.io/ws
