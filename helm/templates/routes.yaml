{{- with .Values.ingress }}
{{- if .enabled }}
{{- /*
Some releases of ingress-nginx reject a dot in a Prefix path. Other controllers may match the other type exactly, which
suffices if the path ends with the slash that clients send.
*/}}
{{- $pathType := default (ternary "ImplementationSpecific" "Prefix" (regexMatch `\..*/$` .path)) .pathType }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "roomcast.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $host := .hosts }}
    - host: {{ $host | quote }}
      http:
        paths:
          - path: {{ $.Values.ingress.path }}
            pathType: {{ $pathType }}
            backend:
              service:
                name: {{ include "roomcast.fullname" $ }}
                port:
                  name: client
    {{- end }}
{{- end }}
{{- end }}
{{- with .Values.httpRoute }}
{{- if .enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ include "roomcast.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs: {{- toYaml .parentRefs | nindent 4 }}
  {{- with .hostnames }}
  hostnames: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    - matches:
        - path:
            type: PathPrefix
            value: {{ .path }}
      backendRefs:
        - group: ""
          kind: Service
          name: {{ include "roomcast.fullname" $ }}
          port: {{ $.Values.service.port }}
          weight: 1
      {{- with .timeouts }}
      timeouts: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
