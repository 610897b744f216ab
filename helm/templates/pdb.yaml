{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
spec:
  # Evicting one voter at a time preserves the majority. A single node is never evicted.
  maxUnavailable: {{ ternary 0 1 (eq (int .Values.replicas) 1) }}
  selector:
    matchLabels: {{- include "roomcast.selectorLabels" . | nindent 6 }}
{{- end }}
