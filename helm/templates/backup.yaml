{{- /* A container that runs `roomcast backup` against the API's Service, with the operator token. Takes (list CONTEXT NAME ARGUMENTS). */ -}}
{{- define "roomcast.backupContainer" -}}
{{- $root := first . }}{{ $values := $root.Values -}}
{{- $host := printf "%s.%s.svc.%s:%d" (include "roomcast.apiName" $root) $root.Release.Namespace $values.clusterDomain (int $values.ports.api) -}}
{{- $args := concat (last .) (list "--api" (printf "%s://%s" (ternary "http" "https" (empty $values.tls.apiSecret)) $host)) -}}
{{- if $values.tls.apiSecret }}{{ $args = concat $args (list "--ca-file" "/etc/roomcast/tls/api/ca.crt") }}{{ end -}}
name: {{ index . 1 }}
{{ include "roomcast.jobContainer" (list $root $values.backup.resources) }}
command: [roomcast, backup]
args: {{- toYaml $args | nindent 2 }}
env: {{- include "roomcast.secretVariable" (list $root false) | nindent 2 }}
volumeMounts:
  - {name: backups, mountPath: /backups}
  {{- if $values.tls.apiSecret }}
  - {name: api-ca, mountPath: /etc/roomcast/tls/api, readOnly: true}
  {{- end }}
{{- end -}}

{{- define "roomcast.bindPod" -}}
metadata: {{- include "roomcast.jobMetadata" (list . "backup") | nindent 2 }}
spec:
  {{- include "roomcast.backupPod" . | nindent 2 }}
  {{- include "roomcast.nodeAffinity" .Values | nindent 2 }}
  containers:
    - name: bind
      {{- include "roomcast.jobContainer" (list . dict) | nindent 6 }}
      command: [roomcast, --version]
      volumeMounts:
        - {name: backups, mountPath: /backups}
{{- end -}}

{{- $backup := include "roomcast.backup" . | fromJson -}}
{{- $labels := include "roomcast.jobLabels" (list . "backup") -}}
{{- if $backup.enabled }}
{{- include "roomcast.locationGuard" (list . "backup.enabled") }}
{{- if not .Values.api.expose }}
{{- fail "backup.enabled: needs api.expose, so that the backup's pod can reach the nodes" }}
{{- end }}
{{- $isDaily := regexMatch `^(@(daily|midnight|hourly|every (([01]?\d|2[0-4])h)?(\d{1,3}m)?(\d+s)?)|\S+ +\S+( +[*?]){3})$` $backup.schedule }}
{{- if and (not $isDaily) (eq $backup.maxAge "26h") }}
{{- fail "backup.maxAge: the default of 26h needs a backup on every day; set it to a little more than the longest interval of backup.schedule" }}
{{- end }}
{{- $keep := toString (int $backup.keep) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* A CronJob's name has at most 52 characters. */}}
  name: {{ include "roomcast.fullname" . | trunc 45 | trimSuffix "-" }}-backup
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  {{- with $backup.timeZone }}
  timeZone: {{ quote . }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template:
        metadata: {{- include "roomcast.jobMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "roomcast.backupPod" . | nindent 10 }}
            {{- with .Values.tls.apiSecret }}
            - name: api-ca
              secret:
                secretName: {{ quote . }}
                items: [{key: ca.crt, path: ca.crt}]
            {{- end }}
          {{- include "roomcast.nodeAffinity" .Values | nindent 10 }}
          {{- if $backup.s3.path }}
          # The cluster records the backup only after its upload is verified.
          initContainers:
            - {{ include "roomcast.backupContainer" (list . "backup" (list "--to" "/backups" "--keep" "1" "--no-record")) | indent 14 | trim }}
            - {{ include "roomcast.rcloneContainer" (list . "upload" (dict "KEEP" $keep)) | indent 14 | trim }}
          containers:
            - {{ include "roomcast.backupContainer" (list . "record" (list "record" "/backups")) | indent 14 | trim }}
          {{- else }}
          containers:
            - {{ include "roomcast.backupContainer" (list . "backup" (list "--to" "/backups" "--keep" $keep)) | indent 14 | trim }}
          {{- end }}
{{- end }}

{{- if and $backup.volume.size (not $backup.volume.existingClaim) }}
{{- $claim := include "roomcast.backupClaim" . }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.volume.storageClassName }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $backup.volume.size }}
{{- $live := include "roomcast.lookup" (list . "v1" "PersistentVolumeClaim" $claim) | fromJson }}
{{- if not (or ($live.spec).volumeName (include "roomcast.restoreJob" .)) }}
{{- $pod := include "roomcast.bindPod" . }}
---
# Most storage classes bind a claim only when a pod uses it. Without this Job, `helm --wait` would wait for the first backup.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "roomcast.jobName" (list . "bind-backups" $pod) }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
