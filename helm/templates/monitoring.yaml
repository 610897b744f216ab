{{- /* Adds label matchers to each of the nodes' metrics in a PromQL expression. Takes (list EXPRESSION MATCHERS). */ -}}
{{- define "roomcast.withMatchers" -}}
{{- $matchers := last . -}}
{{- /* The tokens are strings, names with the brace that follows them, and single characters. */ -}}
{{- range regexFindAll `(?s)"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[\w:]+(?:\s*\{)?|.` (first .) -1 -}}
  {{- if regexMatch `^(roomcast|process)_\w+$` . }}{{ printf "%s{%s}" . $matchers }}
  {{- else if regexMatch `^(roomcast|process)_\w+\s*\{$` . }}{{ printf "%s%s," . $matchers }}
  {{- else }}{{ . }}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- $name := include "roomcast.fullname" . -}}
{{- with .Values.metrics.alerts }}
{{- if .enabled }}
{{- if not $.Values.api.expose }}
{{- fail "metrics.alerts: needs api.expose, so that Prometheus can scrape the nodes" }}
{{- end }}
{{- /* Other releases have rules of their own. What the operator scrapes has these labels. */}}
{{- $own := printf `namespace="%s",pod=~"%s-([0-9]+|gateway-.+)"` $.Release.Namespace $name }}
{{- $rules := $.Files.Get "files/alerts.yaml" | fromYaml }}
{{- $disabled := .disabled }}
{{- if kindIs "map" $disabled }}
{{- $disabled = list }}
{{- range $alert, $isDisabled := .disabled }}{{ if $isDisabled }}{{ $disabled = append $disabled $alert }}{{ end }}{{ end }}
{{- end }}
{{- $disabled = default list $disabled }}
{{- $overrides := default dict .overrides }}
{{- $manual := .manualUrl }}
{{- $known := list }}
{{- range $group := $rules.groups }}
{{- $kept := list }}
{{- range $rule := $group.rules }}
{{- $known = append $known $rule.alert }}
{{- if and $manual $rule.annotations.manual }}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" $manual) $rule.annotations.manual) }}
{{- end }}
{{- $_ := mustMergeOverwrite $rule (default dict (get $overrides $rule.alert)) }}
{{- $_ := set $rule "expr" (include "roomcast.withMatchers" (list $rule.expr $own)) }}
{{- if not (has $rule.alert $disabled) }}{{ $kept = append $kept $rule }}{{ end }}
{{- end }}
{{- $_ := set $group "rules" $kept }}
{{- end }}
{{- range $value, $alerts := dict "disabled" $disabled "overrides" (keys $overrides) }}
{{- range $alerts }}
{{- if not (has . $known) }}
{{- fail (printf "metrics.alerts.%s: no alert is named `%s`; expected one of: %s" $value . (sortAlpha $known | join ", ")) }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "roomcast.labels" $ | nindent 4 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "roomcast.labels" $ | nindent 4 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  # All releases use this file name, because Grafana stops loading dashboards if it finds a duplicate.
  roomcast.json: |-
    {{- $.Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
