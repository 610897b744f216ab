{{- define "roomcast.certManagerObject" -}}
{{- $root := first . -}}
---
apiVersion: cert-manager.io/v1
kind: {{ index . 1 }}
metadata:
  name: {{ last . }}
  namespace: {{ $root.Release.Namespace }}
  labels: {{- include "roomcast.labels" $root | nindent 4 }}
{{- end -}}

{{- if .Values.tls.certManager }}
{{- /* A private CA that signs nothing else, and one certificate for all pods. */}}
{{- $root := printf "%s-peer-root" (include "roomcast.fullname" .) }}
{{- $ca := printf "%s-peer-ca" (include "roomcast.fullname" .) }}
{{ include "roomcast.certManagerObject" (list . "Issuer" $root) }}
spec:
  selfSigned: {}
{{ include "roomcast.certManagerObject" (list . "Certificate" $ca) }}
spec:
  secretName: {{ $ca }}
  isCA: true
  commonName: {{ $ca }}
  duration: 87600h0m0s
  # A new key would separate the nodes.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $root }}}
{{ include "roomcast.certManagerObject" (list . "Issuer" $ca) }}
spec:
  ca: {secretName: {{ $ca }}}
{{ include "roomcast.certManagerObject" (list . "Certificate" (include "roomcast.issuedSecret" .)) }}
spec:
  secretName: {{ include "roomcast.issuedSecret" . }}
  commonName: node
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {kind: Issuer, name: {{ $ca }}}
{{- end }}
