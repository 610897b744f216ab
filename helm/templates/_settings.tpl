{{/* Turns `settings` and `gateway.settings` into flags. Both may be absent after --reuse-values. */}}

{{/* The settings that other objects of the chart depend on, each with the value that controls it. */}}
{{- define "roomcast.managedSettings" -}}
node_id: core.membership
initial_cluster: core.membership
seeds: core.membership
bootstrap_expect: core.bootstrapExpect
role: core.role
data_dir: persistence
client_addr: ports.client
api_addr: ports.api
peer_addr: ports.peer
advertise_peer: clusterDomain
mode: mode
groups: groups
document: document
create: create
drain_timeout: drain.timeoutSeconds
client_tls_cert_file: tls.clientSecret
client_tls_key_file: tls.clientSecret
api_tls_cert_file: tls.apiSecret
api_tls_key_file: tls.apiSecret
derived_tls: tls.clientSecret
{{- end -}}

{{/* The settings that can also be given by a value of their own. */}}
{{- define "roomcast.settingValues" -}}
peer_round_trip: peerRoundTrip
drain_pace: drain.pace
backup_max_age: backup.maxAge
api_open: api.open
outgoing_ca_file: tls.outgoingCaConfigMap
trusted_proxies: trustedProxies
forwarded_header: forwardedHeader
{{- end -}}

{{/* The text of a flag, given (list VALUE). It is empty if the setting is unset. */}}
{{- define "roomcast.settingText" -}}
{{- $value := first . -}}
{{- if kindIs "slice" $value -}}
  {{- join "," $value -}}
{{- else if kindIs "bool" $value -}}
  {{- ternary "on" "off" $value -}}
{{- else if kindIs "float64" $value -}}
  {{- /* Helm reads numbers from files as floats, and would print 1e+06. */ -}}
  {{- printf "%.0f" $value -}}
{{- else if not (kindIs "invalid" $value) -}}
  {{- $value -}}
{{- end -}}
{{- end -}}

{{/*
The gateways' own settings as JSON. Helm does not reliably pass null to a template, so null always means "no override",
and an empty string removes what the gateways would inherit.
*/}}
{{- define "roomcast.gatewayOverrides" -}}
{{- $texts := dict -}}
{{- range $key, $value := .Values.gateway.settings -}}
  {{- if not (kindIs "invalid" $value) -}}
    {{- $_ := set $texts $key (include "roomcast.settingText" (list $value)) -}}
  {{- end -}}
{{- end -}}
{{- toJson $texts -}}
{{- end -}}

{{/* All arguments of `roomcast serve`, as a YAML list. */}}
{{- define "roomcast.args" -}}
{{- $isGateway := eq (include "roomcast.role" .) "gateway" -}}
{{- $overrides := ternary (include "roomcast.gatewayOverrides" . | fromJson) dict $isGateway -}}
{{- $texts := dict -}}
{{- range $key, $value := .Values.settings -}}
  {{- $_ := set $texts $key (include "roomcast.settingText" (list $value)) -}}
{{- end -}}

{{- $managed := include "roomcast.managedSettings" . | fromYaml -}}
{{- range $key, $value := $managed -}}
  {{- if or (get $texts $key) (hasKey $overrides $key) -}}
    {{- fail (printf "settings.%s: the chart manages this setting, because other objects depend on it. Use the value `%s` instead" $key $value) -}}
  {{- end -}}
{{- end -}}

{{- $args := list -}}
{{- range $pair := include "roomcast.valueArgs" . | fromYamlArray | chunk 2 -}}
  {{- $key := first $pair | trimPrefix "--" | replace "-" "_" -}}
  {{- if get $texts $key -}}
    {{- fail (printf "settings.%s: the value %s sets it too. Remove one of them" $key (get (include "roomcast.settingValues" $ | fromYaml) $key)) -}}
  {{- end -}}
  {{- if not (hasKey $overrides $key) }}{{ $args = concat $args $pair }}{{ end -}}
{{- end -}}

{{- range $key, $text := $overrides -}}
  {{- $_ := set $texts $key $text -}}
{{- end -}}

{{- range $key, $text := $texts -}}
  {{- if $text -}}
    {{- $name := printf "%ssettings.%s" (ternary "gateway." "" (hasKey $overrides $key)) $key -}}
    {{- $flag := printf "--%s" (replace "_" "-" $key) -}}
    {{- $variable := printf "ROOMCAST_%s" (upper $key) -}}
    {{- range $.Values.extraArgs -}}
      {{- if eq (splitList "=" . | first) $flag -}}
        {{- fail (printf "%s: extraArgs has %s too. Move its value to the setting, and remove the flag from extraArgs" $name $flag) -}}
      {{- end -}}
    {{- end -}}
    {{- range $.Values.extraEnv -}}
      {{- if eq .name $variable -}}
        {{- fail (printf "%s: extraEnv has %s too. Remove one of them" $name $variable) -}}
      {{- end -}}
    {{- end -}}
    {{- /* Kubernetes expands $(NAME) in arguments, and turns $$ into $. */ -}}
    {{- $args = append $args (printf "%s=%s" $flag (replace "$" "$$" $text)) -}}
  {{- end -}}
{{- end -}}
{{- concat $args (default list .Values.extraArgs) | toYaml -}}
{{- end -}}
