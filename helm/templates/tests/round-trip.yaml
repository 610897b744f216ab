{{- $name := include "roomcast.fullname" . -}}
{{- $scheme := ternary "https" "http" (not (empty .Values.tls.clientSecret)) -}}
{{- $service := printf "%s://%s.%s.svc.%s:%d" $scheme $name .Release.Namespace .Values.clusterDomain (int .Values.service.port) -}}
# Two clients, on long-polling and WebSocket, join a room and exchange events.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    # The release's selectors must not match this pod.
    app.kubernetes.io/name: {{ $name }}-test
    {{- with .Values.commonLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: test
    # The pod stays after a success: Helm 3 reads its log for --logs only afterwards.
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with .Values.test.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  automountServiceAccountToken: false
  {{- include "roomcast.hookPod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "roomcast.hookContainer" . | nindent 6 }}
      command: [roomcast, check]
      args:
        - --url
        - {{ default $service .Values.test.url | quote }}
        # A network policy can admit a new pod late.
        - --wait
        - 30s
        - --namespace
        - {{ .Values.test.namespace | quote }}
        {{- with .Values.test.room }}
        - --room
        - {{ . | quote }}
        {{- end }}
        {{- if .Values.test.tokenSecret }}
        - --client-token-file
        - /etc/roomcast/client/token
        {{- else if eq .Values.mode "production" }}
        - --refusal-is-an-answer
        {{- end }}
      {{- if .Values.tls.clientSecret }}
      # The CA of the clients' Secret is trusted in addition to the CAs of the image.
      env:
        - {name: SSL_CERT_FILE, value: /etc/ssl/certs/ca-certificates.crt}
        - {name: SSL_CERT_DIR, value: /etc/roomcast/ca}
      {{- end }}
      {{- if or .Values.tls.clientSecret .Values.test.tokenSecret }}
      volumeMounts:
        {{- if .Values.tls.clientSecret }}
        - name: ca
          mountPath: /etc/roomcast/ca
          readOnly: true
        {{- end }}
        {{- if .Values.test.tokenSecret }}
        - name: client
          mountPath: /etc/roomcast/client
          readOnly: true
        {{- end }}
      {{- end }}
  {{- if or .Values.tls.clientSecret .Values.test.tokenSecret }}
  volumes:
    {{- with .Values.tls.clientSecret }}
    - name: ca
      secret:
        secretName: {{ . | quote }}
        # Certificates of a public CA may come without it.
        optional: true
        items: [{key: ca.crt, path: ca.crt}]
    {{- end }}
    {{- with .Values.test.tokenSecret }}
    - name: client
      secret:
        secretName: {{ . | quote }}
    {{- end }}
  {{- end }}
