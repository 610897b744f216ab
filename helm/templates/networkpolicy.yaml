{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "roomcast.releaseLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
          protocol: TCP
    - from:
        # The nodes, the gateways and the watcher.
        - podSelector:
            matchLabels: {{- include "roomcast.releaseLabels" . | nindent 14 }}
        # The configuration check asks the nodes for the size of their state.
        - podSelector:
            matchLabels: {{- include "roomcast.jobSelector" (list . "check") | nindent 14 }}
      ports:
        - port: peer
          protocol: TCP
    {{- $sources := default list .Values.networkPolicy.apiFrom }}
    {{- if (.Values.backup).enabled }}
    {{- $labels := include "roomcast.jobSelector" (list . "backup") | fromYaml }}
    {{- $sources = append $sources (dict "podSelector" (dict "matchLabels" $labels)) }}
    {{- end }}
    {{- if and .Values.api.expose $sources }}
    - from: {{- toYaml $sources | nindent 8 }}
      ports:
        - port: api
          protocol: TCP
    {{- end }}
{{- end }}
