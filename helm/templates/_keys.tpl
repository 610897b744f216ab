{{/* The settings of the whole cluster. `make generate` writes this file. */}}
{{- define "roomcast.replicatedSettings" -}}
- event_bytes_max
- key_window
- keys_max
- lease
- lifecycle_records
- namespaces_max
- resume_window
- retention
- retention_by_namespace
- retention_by_room
- retention_bytes
- retention_count
- retention_grace
- retention_min
- rooms_per_socket_max
- sessions_per_identity_max
- sessions_per_identity_policy
- subscriber_bytes
- subscriber_events
- subscriber_window
- subscribers_max
{{- end -}}
