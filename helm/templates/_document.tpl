{{/* The cluster's document, and the checks of the values that depend on it. document.yaml has the watcher that applies it. */}}

{{- define "roomcast.watcherName" -}}
{{ include "roomcast.fullname" . }}-document
{{- end -}}

{{/* The text to apply. Development mode serves only loopback and the hosts of cors_origins, so its default lists the Services. */}}
{{- define "roomcast.document" -}}
{{- if .Values.document -}}
  {{- .Values.document -}}
{{- else -}}
  {{- $origins := list -}}
  {{- range $name := list (include "roomcast.fullname" .) (include "roomcast.apiName" .) -}}
    {{- $host := printf "http://%s" $name -}}
    {{- $origins = append $origins $host -}}
    {{- range list $.Release.Namespace "svc" $.Values.clusterDomain -}}
      {{- $host = printf "%s.%s" $host . -}}
      {{- $origins = append $origins $host -}}
    {{- end -}}
  {{- end -}}
  {{- printf "cors_origins = %s\n" (toJson $origins) -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the document has a line that sets a key. Takes (list CONTEXT KEY). */}}
{{- define "roomcast.documentSets" -}}
{{- if regexMatch (printf `(?m)^\x{FEFF}?[ \t]*["']?%s["']?[ \t]*=` (last .)) (include "roomcast.document" (first .)) }}true{{ end -}}
{{- end -}}

{{- define "roomcast.documentGuards" -}}
{{- if eq .Values.mode "production" -}}
  {{- /* An upgrade that forgets the value must not replace the document with one that admits nobody. */ -}}
  {{- if not (trim (default "" .Values.document)) -}}
    {{- fail "document: required in production mode. `roomcast init NAME --kubernetes` writes one; add `--set-file document=NAME/cluster.toml`" -}}
  {{- end -}}
{{- else -}}
  {{- range $value, $isExposed := dict "service.type" (ne .Values.service.type "ClusterIP") "ingress.enabled" .Values.ingress.enabled "httpRoute.enabled" .Values.httpRoute.enabled -}}
    {{- if $isExposed -}}
      {{- fail (printf "%s: would expose development mode, which admits every client. Use mode=production, or `kubectl port-forward`" $value) -}}
    {{- end -}}
  {{- end -}}
  {{- /* A NetworkPolicy is not enough, because some clusters silently ignore it. */ -}}
  {{- if and .Values.api.expose (not (include "roomcast.documentSets" (list . "api_token_file"))) -}}
    {{- fail "api.expose: development mode without API tokens would let every pod use the whole API. Set api_token_file in the document, or use mode=production" -}}
  {{- end -}}
{{- end -}}

{{- $today := now | date "2006-01-02" -}}
{{- with .Values.create -}}
  {{- if ne (toString .) (toDate "2006-01-02" (toString .) | date "2006-01-02") -}}
    {{- fail (printf "create: expected the date of the first install, because the permission must expire. Set create=%s" $today) -}}
  {{- else if gt . (now | dateModify "24h" | date "2006-01-02") -}}
    {{- fail (printf "create: %s is in the future, and until then the loss of all disks would start an empty cluster. Set create=%s" . $today) -}}
  {{- end -}}
{{- end -}}
{{- $mayCreate := gt (include "roomcast.createUntil" .) (dateInZone "2006-01-02T15:04:05Z" now "UTC") -}}
{{- if not (or $mayCreate (include "roomcast.isRepair" .) (include "roomcast.runningSet" . | fromJson)) -}}
  {{- $claim := printf "%s-%s-0" (include "roomcast.claimName" .) (include "roomcast.fullname" .) -}}
  {{- if and (include "roomcast.isMissing" (list . "PersistentVolumeClaim" $claim)) (not (include "roomcast.restoreState" . | fromJson).claims) -}}
    {{- fail (printf "create: the claim %s does not exist, and empty disks never start a cluster automatically. Add `--set create=%s` for a new cluster, or see \"Restoring\" in the chart's README" $claim $today) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty during a restore or a recovery. */}}
{{- define "roomcast.isRepair" -}}
{{- if or (.Values.restore).enabled (.Values.restore).backup (.Values.recover).enabled }}true{{ end -}}
{{- end -}}

{{/*
The time until which a starting watcher may create a cluster; empty if it may not. The watcher compares it with its clock, so
the rendered objects do not depend on the time. Two days from midnight in UTC cover the date in every time zone.
*/}}
{{- define "roomcast.createUntil" -}}
{{- if and .Values.create (not (include "roomcast.isRepair" .)) -}}
  {{- $start := toDate "2006-01-02Z07:00" (printf "%vZ" .Values.create) -}}
  {{- dateInZone "2006-01-02T15:04:05Z" (dateModify "48h" $start) "UTC" -}}
{{- end -}}
{{- end -}}
