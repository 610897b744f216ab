{{/*
The values of earlier charts that have moved. values.schema.json accepts them, so that the error can name their new place.
*/}}

{{/* The settings that are now keys of the document, with the same names. tests/keys.py reads this list. */}}
{{- define "roomcast.movedSettings" -}}
- api_token_file
- cors_origins
- event_bytes_max
- jwt_audience
- jwt_cookie
- jwt_identity_claim
- jwt_identity_prefixes
- jwt_issuers
- jwt_jwks_urls
- jwt_key_file
- jwt_lifetime_max
- jwt_secret_file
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
- webhook_secret_file
- webhooks
{{- end -}}

{{- define "roomcast.movedValues" -}}
api.tokenSecret: list the Secret in `documentSecrets`, and set api_token_file = "secrets/tokens" in `document`
backends.policies: name each namespace's API tokens in the key backends of `document`
clients.audience: set jwt_audience in `document`
clients.identityClaim: set jwt_identity_claim in `document`
clients.issuers: set jwt_issuers in `document`
clients.jwksUrls: set jwt_jwks_urls in `document`
clients.origins: set cors_origins in `document`
clients.policy: append its tables to `document`
clients.policyConfigMap: append its tables to `document`
clients.tokenSecret: list the Secret in `documentSecrets`, and set jwt_secret_file = "secrets/secrets" in `document`
cluster.resumeWindow: set resume_window in `document`
cluster.retention: set retention in `document`
cluster.retentionBytes: set retention_bytes in `document`
settings.backend_policies: name each namespace's API tokens in the key backends of `document`
settings.policy_file: append its tables to `document`
tls.certManager: the nodes authenticate each other with `secret`
tls.peerSecret: the nodes authenticate each other with `secret`
tls.peers: the nodes authenticate each other with `secret`
webhooks.secret: copy its key into a Secret of `documentSecrets`, and set webhook_secret_file = "secrets/KEY" in `document`
webhooks.urls: set webhooks in `document`
{{- end -}}

{{/* Names all moved values at once. An empty value is no error, because --reuse-values passes on the old defaults. */}}
{{- define "roomcast.movedGuard" -}}
{{- $places := include "roomcast.movedValues" . | fromYaml -}}
{{- range include "roomcast.movedSettings" . | fromYamlArray -}}
  {{- $_ := set $places (printf "settings.%s" .) (printf "set %s in `document`" .) -}}
{{- end -}}
{{- $errors := list -}}
{{- range $path, $place := $places -}}
  {{- range $prefix, $values := dict "" $.Values "gateway." $.Values.gateway -}}
    {{- $value := get (default dict (get $values (splitList "." $path | first))) (splitList "." $path | last) -}}
    {{- /* The number 0 and `off` are values too. */ -}}
    {{- if or $value (and (contains "settings." $path) (has (toString $value) (list "0" "false"))) -}}
      {{- $errors = append $errors (printf "%s%s has moved: %s" $prefix $path $place) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if $errors -}}
  {{- fail (printf "remove these values, and see \"Upgrading from 0.4.0\" in the chart's README:\n  %s" (join "\n  " $errors)) -}}
{{- end -}}
{{- end -}}
