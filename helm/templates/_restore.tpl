{{/*
The restore from `restore.backup`. Two annotations of the StatefulSet record its progress: roomcast/restore-backup names
the backup, and roomcast/restore-job names the Job until an upgrade finds that the restore has succeeded.
*/}}

{{- define "roomcast.claimName" -}}
{{- default "data" .Values.persistence.name -}}
{{- end -}}

{{/* The address at which a ready node responds while a cluster serves. */}}
{{- define "roomcast.serviceAddress" -}}
{{- printf "%s.%s.svc.%s:%d" (include "roomcast.fullname" .) .Release.Namespace .Values.clusterDomain (int .Values.service.port) -}}
{{- end -}}

{{/*
What exists of the release, as JSON. `hasStarted` says that a cluster has run on its disks, even if that cluster is down
now. `job` is the Job of an unfinished restore. `pods` and `claims` are the names of the nodes' objects.
*/}}
{{- define "roomcast.restoreState" -}}
{{- $set := include "roomcast.runningSet" . | fromJson -}}
{{- $name := dig "metadata" "annotations" "roomcast/restore-job" "" $set -}}
{{- $job := dict -}}
{{- if $name }}{{ $job = include "roomcast.lookup" (list . "batch/v1" "Job" $name) | fromJson }}{{ end -}}
{{- $hasStarted := or (and $set (not $name)) ($job.status).succeeded -}}
{{- $pods := list }}{{ $claims := list -}}
{{- range $ordinal := until 7 -}}
  {{- $podName := printf "%s-%d" (include "roomcast.fullname" $) $ordinal -}}
  {{- $claim := printf "%s-%s" (include "roomcast.claimName" $) $podName -}}
  {{- if include "roomcast.lookup" (list $ "v1" "PersistentVolumeClaim" $claim) | fromJson }}{{ $claims = append $claims $claim }}{{ end -}}
  {{- with $pod := include "roomcast.lookup" (list $ "v1" "Pod" $podName) | fromJson -}}
    {{- $pods = append $pods $podName -}}
    {{- /* Without a StatefulSet, these are the pods that `kubectl delete --cascade=orphan` left. */ -}}
    {{- if or $set (and (has $claim $claims) (not ($pod.metadata).deletionTimestamp)) -}}
      {{- range dig "status" "conditions" list $pod -}}
        {{- if and (eq .type "Initialized") (eq .status "True") }}{{ $hasStarted = true }}{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- dict "hasStarted" (not (empty $hasStarted)) "job" $job "pods" $pods "claims" $claims | toJson -}}
{{- end -}}

{{/* The name of the restore's Job; empty: there is none. Each revision has its own Job, so an upgrade repeats a failed restore. */}}
{{- define "roomcast.restoreJob" -}}
{{- if and (.Values.restore).backup (not (include "roomcast.restoreState" . | fromJson).hasStarted) -}}
{{- include "roomcast.jobName" (list . "restore" (print .Release.Revision (include "roomcast.restorePod" .))) -}}
{{- end -}}
{{- end -}}

{{- define "roomcast.restoreGuards" -}}
{{- $restore := default dict .Values.restore -}}
{{- $set := include "roomcast.runningSet" . | fromJson -}}
{{- $recorded := dig "metadata" "annotations" dict $set -}}
{{- if and $restore.split (not $restore.backup) (not $set) -}}
  {{- fail "restore.split: needs restore.backup. With restore.enabled, pass --split to `roomcast restore` instead" -}}
{{- end -}}
{{- if or $restore.backup (get $recorded "roomcast/restore-job") -}}
  {{- $state := include "roomcast.restoreState" . | fromJson -}}
  {{- if $state.hasStarted -}}
    {{- if and $set $restore.backup (ne $restore.backup (get $recorded "roomcast/restore-backup")) -}}
      {{- fail "restore.backup: this release already has a cluster, and a restore never overwrites disks. Uninstall it, which keeps the disks, and install it with another persistence.name. See \"Restoring\" in the chart's README" -}}
    {{- end -}}
  {{- else if ($state.job.status).ready -}}
    {{- fail (printf "restore.backup: the Job %s is writing the disk. Wait until it ends, or delete it" $state.job.metadata.name) -}}
  {{- else if $restore.backup -}}
    {{- include "roomcast.locationGuard" (list . "restore.backup") -}}
    {{- if and (not $set) $state.claims -}}
      {{- fail (printf "restore.backup: these claims already exist, and a restore never overwrites disks: %s. Set another persistence.name to restore to new disks, or remove restore.backup to start from these" (join ", " $state.claims)) -}}
    {{- end -}}
    {{- if and (not $set) $state.pods -}}
      {{- fail (printf "restore.backup: the old cluster may still serve. Wait until these pods have ended: %s" (join ", " $state.pods)) -}}
    {{- end -}}
    {{- if ((.Values.backup).volume).size -}}
      {{- $claim := include "roomcast.backupClaim" . -}}
      {{- if include "roomcast.isMissing" (list . "PersistentVolumeClaim" $claim) -}}
        {{- fail (printf "restore.backup: the claim %s does not exist, so it has no backups. Name the claim that has them in backup.volume.existingClaim, in place of backup.volume.size" $claim) -}}
      {{- end -}}
    {{- end -}}
    {{- if ge (int $restore.ordinal) (int .Values.replicas) -}}
      {{- fail "restore.ordinal: must be smaller than replicas" -}}
    {{- end -}}
    {{- if (.Values.recover).enabled -}}
      {{- fail "recover.enabled: remove restore.backup first, or its Job could restore the backup to an empty disk" -}}
    {{- end -}}
    {{- if .Values.updateStrategy.partition -}}
      {{- fail "updateStrategy.partition: must be 0 until restore.backup is restored" -}}
    {{- end -}}
  {{- else if not $restore.enabled -}}
    {{- fail "restore.backup: the restore has not succeeded, so without this value the pods would start an empty cluster. Name a backup, or uninstall the release" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The pod that writes the backup to the disk of one waiting pod. */}}
{{- define "roomcast.restorePod" -}}
{{- $restore := .Values.restore -}}
{{- $pod := printf "%s-%d" (include "roomcast.fullname" .) (int $restore.ordinal) -}}
{{- $address := printf "%s%s" $pod (include "roomcast.peerSuffix" .) -}}
metadata: {{- include "roomcast.jobMetadata" (list . "restore") | nindent 2 }}
spec:
  {{- include "roomcast.backupPod" . | nindent 2 }}
    - name: data
      persistentVolumeClaim: {claimName: {{ include "roomcast.claimName" . }}-{{ $pod }}}
  # An interrupted restore has nothing to finish.
  terminationGracePeriodSeconds: 1
  # Two pods can share a ReadWriteOnce volume only on one machine.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
  {{- if ((.Values.backup).s3).path }}
  initContainers:
    - {{ include "roomcast.rcloneContainer" (list . "download" (dict "NAME" $restore.backup "DATA" "/var/lib/roomcast/node")) | indent 6 | trim }}
        - {name: data, mountPath: /var/lib/roomcast, readOnly: true}
  {{- end }}
  containers:
    - name: restore
      {{- include "roomcast.jobContainer" (list . dict) | nindent 6 }}
      command: [roomcast, restore]
      args:
        - --from
        - {{ printf "/backups/%s" $restore.backup | quote }}
        - --unless-serving
        - {{ include "roomcast.serviceAddress" . }}
        {{- if $restore.split }}
        - --split
        {{- end }}
      env:
        - {name: ROOMCAST_DATA_DIR, value: /var/lib/roomcast/node}
        - {name: ROOMCAST_ADVERTISE_PEER, value: {{ quote $address }}}
        - {name: ROOMCAST_SEEDS, value: {{ quote $address }}}
      volumeMounts:
        - {name: backups, mountPath: /backups, readOnly: true}
        - {name: data, mountPath: /var/lib/roomcast}
{{- end -}}
