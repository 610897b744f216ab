{{- $isSecured := not (empty .Values.tls.clientSecret) -}}
# The stable names of the nodes. Peers must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roomcast.headlessName" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "roomcast.selectorLabels" . | nindent 4 }}
  ports:
    # A service mesh must forward this port as plain TCP.
    - name: peer
      port: {{ .Values.ports.peer }}
      targetPort: peer
      protocol: TCP
      appProtocol: tcp
    {{- if .Values.api.expose }}
    - name: api
      port: {{ .Values.ports.api }}
      targetPort: api
      protocol: TCP
      appProtocol: {{ ternary "grpc" "https" (empty .Values.tls.apiSecret) }}
    {{- end }}
{{- if .Values.api.expose }}
---
# For backends and API clients, which can reach every socket through any node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roomcast.apiName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "roomcast.labels" . | nindent 4 }}
    # The ServiceMonitor selects this label.
    roomcast/port: api
spec:
  type: ClusterIP
  selector: {{- include "roomcast.selectorLabels" . | nindent 4 }}
  ports:
    - name: api
      port: {{ .Values.ports.api }}
      targetPort: api
      protocol: TCP
      appProtocol: {{ ternary "grpc" "https" (empty .Values.tls.apiSecret) }}
{{- end }}
---
# For clients. It needs no session affinity, because any node can handle any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  sessionAffinity: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.ipFamilies }}
  ipFamilies: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  # With gateways, this selects all pods, and routes to those with a port named `client`. Clients are
  # therefore served while the nodes change their role.
  selector: {{- include (ternary "roomcast.releaseLabels" "roomcast.selectorLabels" .Values.gateway.enabled) . | nindent 4 }}
  ports:
    - name: client
      port: {{ .Values.service.port }}
      targetPort: client
      protocol: TCP
      appProtocol: {{ default (ternary "https" "http" $isSecured) .Values.service.appProtocol }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
