{{/*
A live object of the release's namespace as JSON, given (list CONTEXT API_VERSION KIND NAME). It is {} if the object
does not exist, or if Helm only renders. The tests replace this file to simulate a running release.
*/}}
{{- define "roomcast.lookup" -}}
{{- lookup (index . 1) (index . 2) (index . 0).Release.Namespace (index . 3) | toJson -}}
{{- end -}}
