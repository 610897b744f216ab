{{/* What the Jobs for checks, backups and restores have in common. */}}

{{/* Takes (list CONTEXT PURPOSE). These are not the release's labels, which its Services, budgets and monitors select. */}}
{{- define "roomcast.jobSelector" -}}
app.kubernetes.io/name: {{ include "roomcast.fullname" (first .) }}-{{ last . }}
{{- end -}}

{{- define "roomcast.jobLabels" -}}
{{ include "roomcast.jobSelector" . }}
{{- with (first .).Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The metadata of a Job's pod. Takes (list CONTEXT PURPOSE). */}}
{{- define "roomcast.jobMetadata" -}}
{{- $root := first . -}}
{{- /* An injected sidecar would keep the Job from finishing. */ -}}
{{- $labels := dict "sidecar.istio.io/inject" "false" "kuma.io/sidecar-injection" "disabled" -}}
{{- $annotations := dict "linkerd.io/inject" "disabled" "consul.hashicorp.com/connect-inject" "false" -}}
{{- $own := include "roomcast.jobLabels" . | fromYaml -}}
labels: {{- merge $labels $own (default $root.Values $root.MemberValues).podLabels | toYaml | nindent 2 }}
annotations: {{ merge (dict) (default dict $root.Values.test.podAnnotations) $annotations | toJson }}
{{- end -}}

{{/* A Job's pod fits on any machine, but may use as much memory as a node. */}}
{{- define "roomcast.jobResources" -}}
requests: {cpu: 10m, memory: 32Mi}
{{- with pick (default dict (.Values.resources).limits) "cpu" "memory" }}
limits: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The common fields of a container that runs `roomcast`. Takes (list CONTEXT RESOURCES). */}}
{{- define "roomcast.jobContainer" -}}
{{- $root := first . -}}
image: {{ include "roomcast.image" $root | quote }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
securityContext: {{- toYaml $root.Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{- default (include "roomcast.jobResources" $root | fromYaml) (last .) | toYaml | nindent 2 }}
{{- end -}}

{{/* A Job's pod template is immutable, so each template needs a new name. Takes (list CONTEXT PURPOSE TEMPLATE). */}}
{{- define "roomcast.jobName" -}}
{{ include "roomcast.fullname" (first .) | trunc 32 | trimSuffix "-" }}-{{ index . 1 }}-{{ last . | sha256sum | trunc 8 }}
{{- end -}}

{{- define "roomcast.nodeAffinity" -}}
{{- with (.affinity).nodeAffinity -}}
affinity:
  nodeAffinity: {{- toYaml . | nindent 4 }}
{{- end -}}
{{- end -}}
