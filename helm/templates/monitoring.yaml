{{- $name := include "roomcast.fullname" . -}}
{{- with .Values.metrics.alerts }}
{{- if .enabled }}
{{- if not $.Values.api.expose }}
{{- fail "metrics.alerts: needs api.expose, so that Prometheus can scrape the nodes" }}
{{- end }}
{{- /* Other releases have rules of their own. What the operator scrapes has these labels. */}}
{{- $own := printf `namespace="%s",pod=~"%s-([0-9]+|gateway-.+)"` $.Release.Namespace $name }}
{{- $rules := $.Files.Get "files/alerts.yaml" | fromYaml }}
{{- range $group := $rules.groups }}
{{- range $rule := $group.rules }}
{{- $expression := regexReplaceAll `roomcast_\w+` $rule.expr (printf "${0}{%s}" $own) | replace "}{" "," }}
{{- $_ := set $rule "expr" $expression }}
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
