{{- if include "roomcast.checksScaleDown" . }}
{{- $name := include "roomcast.fullname" . }}
# The departing pods can leave only if they reach the Kubernetes API. This pod makes the same request first, with the
# same account. If it fails, Helm changes nothing.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-scale-down-check
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels := include "roomcast.labels" (dict "Values" .Values "Release" .Release "Chart" .Chart "Component" "check") | fromYaml }}
    {{- merge $labels .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- with .Values.test.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  serviceAccountName: {{ include "roomcast.serviceAccountName" . }}
  automountServiceAccountToken: true
  {{- include "roomcast.hookPod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "roomcast.hookContainer" . | nindent 6 }}
      command: [roomcast, pre-stop, --delay, 0s, --read-statefulset]
      env:
        - name: POD_NAME
          value: {{ $name }}-0
{{- end }}
