{{- with include "roomcast.restoreJob" . }}
# This Job is not a hook, because it needs the pods. It has no time to live, because Argo CD would create it again.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.jobLabels" (list $ "restore") | nindent 4 }}
spec:
  # Retries would only delay the report of a wrong name or a damaged file.
  backoffLimit: 0
  template: {{- include "roomcast.restorePod" $ | nindent 4 }}
{{- end }}
