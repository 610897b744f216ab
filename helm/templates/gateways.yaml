{{- if .Values.gateway.enabled }}
{{- $gateway := dict -}}
{{- include "roomcast.fillGatewayContext" (list . $gateway) -}}
{{- include "roomcast.drainGuard" (list $gateway.Values.drain "gateway.pods.drain") -}}
{{- $name := printf "%s-gateway" (include "roomcast.fullname" .) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" $gateway | nindent 4 }}
spec:
  {{- if not .Values.gateway.autoscaling.enabled }}
  replicas: {{ .Values.gateway.replicas }}
  {{- else }}
  {{- with include "roomcast.runningGateways" . | fromJson }}
  # The running number: if an upgrade drops this field, Kubernetes resets it to 1.
  replicas: {{ max 1 (int .spec.replicas) }}
  {{- end }}
  {{- end }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 0
  selector:
    matchLabels: {{- include "roomcast.selectorLabels" $gateway | nindent 6 }}
  template: {{- include "roomcast.podTemplate" $gateway | nindent 4 }}
{{- with .Values.gateway.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.labels" $gateway | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ $name }}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Pods
      pods:
        metric:
          name: {{ .metric }}
        target:
          type: AverageValue
          averageValue: {{ .sessions | quote }}
    {{- with .metrics }}{{ toYaml . | nindent 4 }}{{ end }}
  behavior: {{- toYaml .behavior | nindent 4 }}
{{- end }}
{{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" $gateway | nindent 4 }}
spec:
  maxUnavailable: 25%
  # A gateway that is not ready receives no clients, so it can always be evicted.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "roomcast.selectorLabels" $gateway | nindent 6 }}
{{- end }}
{{- end }}
