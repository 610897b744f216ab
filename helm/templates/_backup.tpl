{{/* The location of the backups, which the CronJob writes and a restore reads. */}}

{{/* The value `backup` as JSON. It repeats the defaults of values.yaml, which are absent after --reuse-values. */}}
{{- define "roomcast.backup" -}}
{{- $backup := deepCopy (default dict .Values.backup) -}}
{{- $s3 := merge (default dict $backup.s3) (dict "image" "docker.io/rclone/rclone:1.73.3") -}}
{{- $defaults := dict "schedule" "0 4 * * *" "keep" 7 "maxAge" "26h" "timeoutSeconds" 3600 -}}
{{- merge (set (set $backup "s3" $s3) "volume" (default dict $backup.volume)) $defaults | toJson -}}
{{- end -}}

{{/* The claim that has the backups; empty: there is none. */}}
{{- define "roomcast.backupClaim" -}}
{{- $volume := default dict (.Values.backup).volume -}}
{{- if $volume.existingClaim -}}
{{ $volume.existingClaim }}
{{- else if $volume.size -}}
{{ include "roomcast.fullname" . }}-backups
{{- end -}}
{{- end -}}

{{/* Takes (list CONTEXT NAME), with the name of the value that needs a location. */}}
{{- define "roomcast.locationGuard" -}}
{{- $backup := include "roomcast.backup" (first .) | fromJson -}}
{{- $given := compact (list $backup.volume.size $backup.volume.existingClaim $backup.s3.path) -}}
{{- if ne (len $given) 1 -}}
{{- fail (printf "%s: needs exactly one of backup.volume.size, backup.volume.existingClaim and backup.s3.path" (last .)) -}}
{{- end -}}
{{- if and $backup.s3.path (not (or $backup.s3.secret $backup.s3.serviceAccountName)) -}}
{{- fail "backup.s3.secret: required: a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For workload identity, set backup.s3.serviceAccountName instead" -}}
{{- end -}}
{{- end -}}

{{/* The fields of a pod that uses the location, up to its first volumes. With S3, `backups` is a temporary copy. */}}
{{- define "roomcast.backupPod" -}}
{{- $s3 := (include "roomcast.backup" . | fromJson).s3 -}}
serviceAccountName: {{ or (and $s3.path $s3.serviceAccountName) (include "roomcast.serviceAccountName" .) | quote }}
automountServiceAccountToken: false
{{ include "roomcast.hookPod" . }}
volumes:
  - name: backups
    {{- with include "roomcast.backupClaim" . }}
    persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- else }}
    emptyDir: {}
    {{- end }}
  {{- if and $s3.path .Values.tls.outgoingCaConfigMap }}
  - name: outgoing-ca
    configMap: {name: {{ quote .Values.tls.outgoingCaConfigMap }}}
  {{- end }}
{{- end -}}

{{/*
A container that runs files/NAME.sh, up to its first mounts. Takes (list CONTEXT NAME VARIABLES). Values reach the script
only as variables. Kubernetes expands $(NAME) in both, and turns $$ into $.
*/}}
{{- define "roomcast.rcloneContainer" -}}
{{- $root := first . }}{{ $name := index . 1 -}}
{{- $backup := include "roomcast.backup" $root | fromJson }}{{ $s3 := $backup.s3 -}}
{{- $env := dict "FOLDER" "/backups" "REMOTE" (printf ":s3:%s" (trimSuffix "/" $s3.path)) "RCLONE_CONFIG" "/dev/null" -}}
{{- $_ := set $env "RCLONE_S3_PROVIDER" (default (ternary "AWS" "Other" (empty $s3.endpoint)) $s3.provider) -}}
{{- $_ := merge $env (last .) (dict "RCLONE_S3_ENDPOINT" $s3.endpoint "RCLONE_S3_REGION" $s3.region) -}}
{{- /* The credentials need no permission to create the bucket. */ -}}
{{- $_ := merge $env (dict "RCLONE_S3_ENV_AUTH" "true" "RCLONE_S3_NO_CHECK_BUCKET" "true") -}}
{{- /* In an encrypted bucket, an ETag is not an MD5. The upload is compared byte by byte, and a restore verifies the file. */ -}}
{{- $_ := merge $env (dict "RCLONE_IGNORE_CHECKSUM" "true" "RCLONE_S3_USE_MULTIPART_ETAG" "false") -}}
{{- /* An incomplete Secret must be an error, and not select the machine's identity. */ -}}
{{- if $s3.secret }}{{ $_ := set $env "AWS_EC2_METADATA_DISABLED" "true" }}{{ end -}}
{{- if $root.Values.tls.outgoingCaConfigMap }}{{ $_ := set $env "SSL_CERT_DIR" "/etc/roomcast/outgoing-ca" }}{{ end -}}
name: {{ $name }}
{{ set (include "roomcast.jobContainer" (list $root $backup.resources) | fromYaml) "image" $s3.image | toYaml }}
command: {{- list "sh" "-c" ($root.Files.Get (printf "files/%s.sh" $name) | replace "$" "$$") | toYaml | nindent 2 }}
env:
  {{- range $key, $value := $env }}
  {{- if $value }}
  - {name: {{ $key }}, value: {{ replace "$" "$$" $value | quote }}}
  {{- end }}
  {{- end }}
{{- with $s3.secret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
volumeMounts:
  - {name: backups, mountPath: /backups}
  {{- if $root.Values.tls.outgoingCaConfigMap }}
  - {name: outgoing-ca, mountPath: /etc/roomcast/outgoing-ca, readOnly: true}
  {{- end }}
{{- end -}}
