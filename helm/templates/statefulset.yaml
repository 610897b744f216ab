{{- include "roomcast.guards" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
  annotations:
    roomcast/rollout: {{ include "roomcast.rolloutDigest" . | quote }}
    {{- with (.Values.restore).backup }}
    roomcast/restore-backup: {{ quote . }}
    {{- end }}
    {{- with include "roomcast.restoreJob" . }}
    roomcast/restore-job: {{ . }}
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "roomcast.headlessName" . }}
  # A cluster can bootstrap, or return after an outage, only when its pods run at the same time.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  updateStrategy:
    {{- /* A rollout would stop at the first paused pod, so the operator deletes the pods. */}}
    {{- $strategy := ternary "OnDelete" .Values.updateStrategy.type (not (empty (.Values.recover).enabled)) }}
    type: {{ $strategy }}
    {{- if eq $strategy "RollingUpdate" }}
    rollingUpdate:
      partition: {{ .Values.updateStrategy.partition }}
    {{- end }}
  # Disks are never deleted automatically, because a voter cannot return without its disk.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "roomcast.selectorLabels" . | nindent 6 }}
  template: {{- include "roomcast.podTemplate" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ include "roomcast.claimName" . }}
        labels: {{- include "roomcast.selectorLabels" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "roomcast.claimSize" . | quote }}
