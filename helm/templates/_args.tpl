{{/* The flags that come from values other than `settings`. Each flag is followed by its value. */}}
{{- define "roomcast.valueArgs" -}}
{{- $role := include "roomcast.role" . -}}
- --client-addr
- {{ printf "%s:%d" .Values.listenHost (int .Values.ports.client) | quote }}
- --api-addr
- {{ printf "%s:%d" (ternary .Values.listenHost "127.0.0.1" .Values.api.expose) (int .Values.ports.api) | quote }}
- --peer-addr
- {{ printf "%s:%d" .Values.listenHost (int .Values.ports.peer) | quote }}
{{ include "roomcast.membershipArgs" . }}
{{- if ne $role "all" }}
- --role
- {{ $role }}
{{- end }}
- --mode
- {{ .Values.mode }}
- --drain-timeout
- {{ printf "%ds" (int .Values.drain.timeoutSeconds) | quote }}
{{- with .Values.peerRoundTrip }}
- --peer-round-trip
- {{ . | quote }}
{{- end }}
{{- with .Values.drain.pace }}
- --drain-pace
- {{ int64 . | quote }}
{{- end }}
{{- if ne $role "gateway" }}
- --groups
- {{ .Values.groups | quote }}
{{- $backup := include "roomcast.backup" . | fromJson }}
{{- if and $backup.enabled (ne $backup.maxAge "off") }}
- --backup-max-age
- {{ $backup.maxAge | quote }}
{{- end }}
{{- end }}
{{- with .Values.api.open }}
- --api-open
- {{ . | quote }}
{{- end }}
{{- range $port := include "roomcast.tlsPorts" . | splitList "," | compact }}
- --{{ $port }}-tls-cert-file
- /etc/roomcast/tls/{{ $port }}/tls.crt
- --{{ $port }}-tls-key-file
- /etc/roomcast/tls/{{ $port }}/tls.key
{{- end }}
{{- with .Values.trustedProxies }}
- --trusted-proxies
- {{ join "," . | quote }}
{{- end }}
{{- with .Values.forwardedHeader }}
- --forwarded-header
- {{ . }}
{{- end }}
{{- if .Values.tls.outgoingCaConfigMap }}
- --outgoing-ca-file
- /etc/roomcast/outgoing-ca/ca.crt
{{- end }}
{{- end -}}

{{/* Who this is, and where the others are. A gateway has no disk and no lasting name. */}}
{{- define "roomcast.membershipArgs" -}}
{{- if eq (include "roomcast.role" .) "gateway" -}}
- --advertise-peer
- {{ printf (ternary "[$(POD_IP)]:%d" "$(POD_IP):%d" (eq .Values.listenHost "[::]")) (int .Values.ports.peer) | quote }}
- --seeds
- {{ include "roomcast.seeds" . | quote }}
{{- else -}}
- --data-dir
- /var/lib/roomcast/node
- --advertise-peer
- {{ printf "$(POD_NAME)%s" (include "roomcast.peerSuffix" .) | quote }}
{{- if eq .Values.core.membership "seeds" }}
- --seeds
- {{ include "roomcast.seeds" . | quote }}
- --bootstrap-expect
- {{ include "roomcast.bootstrapExpect" . | quote }}
{{- else }}
- --node-id
- $(POD_NAME)
- --initial-cluster
- {{ include "roomcast.initialCluster" . | quote }}
{{- end }}
{{- end -}}
{{- end -}}

{{/* The variable with the cluster secret, given (list CONTEXT IS_OPTIONAL). */}}
{{- define "roomcast.secretVariable" -}}
- name: ROOMCAST_SECRET
  valueFrom:
    secretKeyRef: {name: {{ quote (first .).Values.secret }}, key: secret, optional: {{ last . }}}
{{- end -}}

{{/* The Secret with a port's certificate, given (list CONTEXT PORT); empty: the port has no TLS. */}}
{{- define "roomcast.tlsSecret" -}}
{{- get (first .).Values.tls (printf "%sSecret" (last .)) | default "" -}}
{{- end -}}

{{/* The ports that have a certificate, with commas between them. */}}
{{- define "roomcast.tlsPorts" -}}
{{- $ports := list -}}
{{- range $port := list "client" "api" -}}
{{- if include "roomcast.tlsSecret" (list $ $port) -}}
{{- $ports = append $ports $port -}}
{{- end -}}
{{- end -}}
{{- join "," $ports -}}
{{- end -}}

{{/* The flags with which an operator's command reaches the node of its own pod, as JSON. Its token follows from ROOMCAST_SECRET. */}}
{{- define "roomcast.operatorFlags" -}}
{{- $flags := list "--api" (printf "127.0.0.1:%d" (int .Values.ports.api)) -}}
{{- if .Values.tls.apiSecret -}}
{{- $url := printf "https://localhost:%d" (int .Values.ports.api) -}}
{{- $flags = list "--ca-file" "/etc/roomcast/tls/api/ca.crt" "--api" $url -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}
