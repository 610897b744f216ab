{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "roomcast.serviceAccountName" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if include "roomcast.leaves" . }}
---
# The nodes read the size of their StatefulSet, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "roomcast.fullname" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "roomcast.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "roomcast.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "roomcast.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
