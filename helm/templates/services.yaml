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
    # A mesh passes it on as it is.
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
# What backends and other programs dial: any node serves the sockets of all.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "roomcast.apiName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "roomcast.labels" . | nindent 4 }}
    # By which a ServiceMonitor tells it from the others.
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
# What clients connect to. Any request of any session may arrive at any node: no affinity.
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
  # With gateways all pods of the release: it leads to those that have a port named `client`. So nobody
  # is without a pod while the others change their role.
  selector: {{- include (ternary "roomcast.releaseLabels" "roomcast.selectorLabels" .Values.gateway.enabled) . | nindent 4 }}
  ports:
    - name: client
      port: {{ .Values.service.port }}
      targetPort: client
      protocol: TCP
      appProtocol: {{ ternary "https" "http" $isSecured }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
