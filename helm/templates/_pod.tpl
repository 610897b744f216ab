{{/* A pod of either kind: with a disk, or a gateway. The context of a gateway has Component=gateway. */}}
{{- define "roomcast.podTemplate" -}}
{{- $role := include "roomcast.role" . -}}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.tls.clientSecret)) -}}
{{- /* The service finds pods by the name of their port: under another name, it leads nobody there. */ -}}
{{- $clientPort := ternary "probes" "client" (eq $role "core") -}}
{{- $files := include "roomcast.files" . | fromYaml -}}
metadata: {{- include "roomcast.podMetadata" . | nindent 2 }}
spec:
  serviceAccountName: {{ include "roomcast.serviceAccountName" . }}
  automountServiceAccountToken: {{ not (empty (include "roomcast.leaves" .)) }}
  # Service links would set variables such as ROOMCAST_PORT, and the binary reads ROOMCAST_*.
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .Values.drain.terminationGracePeriodSeconds }}
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- include "roomcast.placement" . | nindent 2 }}
  {{- with concat .Values.initContainers (include "roomcast.repair" . | fromYamlArray) }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: roomcast
      image: {{ include "roomcast.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [roomcast, serve]
      args: {{- include "roomcast.args" . | nindent 8 }}
      env:
        {{- if eq $role "gateway" }}
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        {{- else }}
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        {{- end }}
        # Copied from the machine to its pods by Kubernetes 1.35 and later; empty elsewhere.
        - name: ROOMCAST_ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        {{- include "roomcast.secretVariable" (list . false) | nindent 8 }}
        - name: ROOMCAST_LOG
          value: {{ .Values.log | quote }}
        {{- if include "roomcast.leaves" . }}
        # The part of the grace period that the drain does not need.
        - name: ROOMCAST_LEAVE_TIMEOUT
          {{- $drain := add .Values.drain.endpointDelaySeconds .Values.drain.timeoutSeconds 15 }}
          value: {{ sub .Values.drain.terminationGracePeriodSeconds $drain | max 10 }}s
        {{- end }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - name: {{ $clientPort }}
          containerPort: {{ .Values.ports.client }}
          protocol: TCP
        - name: api
          containerPort: {{ .Values.ports.api }}
          protocol: TCP
        - name: peer
          containerPort: {{ .Values.ports.peer }}
          protocol: TCP
      startupProbe:
        httpGet: {path: /healthz, port: {{ $clientPort }}, scheme: {{ $scheme }}}
        {{- toYaml .Values.probes.startup | nindent 8 }}
      # Liveness does not depend on quorum, because a restart would not restore it.
      livenessProbe:
        httpGet: {path: /healthz, port: {{ $clientPort }}, scheme: {{ $scheme }}}
        {{- toYaml .Values.probes.liveness | nindent 8 }}
      readinessProbe:
        httpGet: {path: /readyz, port: {{ $clientPort }}, scheme: {{ $scheme }}}
        {{- toYaml .Values.probes.readiness | nindent 8 }}
      {{- with include "roomcast.preStop" . }}
      lifecycle:
        preStop: {{- . | nindent 10 }}
      {{- end }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      {{- if or (ne $role "gateway") $files .Values.extraVolumeMounts }}
      volumeMounts:
        {{- if ne $role "gateway" }}
        - name: {{ include "roomcast.claimName" . }}
          mountPath: /var/lib/roomcast
        {{- end }}
        {{- range $name, $file := $files }}
        - name: {{ $name }}
          mountPath: {{ $file.path }}
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
    {{- with .Values.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- if or $files .Values.extraVolumes }}
  volumes:
    {{- range $name, $file := $files }}
    - name: {{ $name }}
      {{- omit $file "path" | toYaml | nindent 6 }}
    {{- end }}
    {{- with .Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- end }}
{{- end -}}

{{- define "roomcast.podMetadata" -}}
labels:
  {{- include "roomcast.selectorLabels" . | nindent 2 }}
  {{- with merge (dict) .Values.podLabels (default dict .Values.commonLabels) }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with .Values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* all, core or gateway: what the pods of this context do. */}}
{{- define "roomcast.role" -}}
{{- if eq (default "node" .Component) "gateway" -}}
gateway
{{- else if .Values.core.role -}}
{{ .Values.core.role }}
{{- else if and .Values.gateway.enabled (not (include "roomcast.awaitsGateways" .)) -}}
core
{{- else -}}
all
{{- end -}}
{{- end -}}

{{/* Not empty if the nodes remove members whose pods were scaled away. */}}
{{- define "roomcast.leaves" -}}
{{- if and (ne (include "roomcast.role" .) "gateway") (eq .Values.core.membership "seeds") .Values.core.leaveWhenScaledDown -}}
true
{{- end -}}
{{- end -}}

{{/* What happens between "take this pod off the services" and SIGTERM. No image needs a shell for it. */}}
{{- define "roomcast.preStop" -}}
{{- $delay := int .Values.drain.endpointDelaySeconds -}}
{{- $command := list "roomcast" "pre-stop" "--delay" (printf "%ds" $delay) -}}
{{- if not $delay -}}
{{- else if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version -}}
sleep:
  seconds: {{ $delay }}
{{- else -}}
exec:
  command: {{- toYaml $command | nindent 4 }}
{{- end -}}
{{- end -}}

{{/* The certificates as folders, by the names of their volumes. */}}
{{- define "roomcast.files" -}}
{{- with .Values.tls.outgoingCaConfigMap }}
outgoing-ca:
  path: /etc/roomcast/outgoing-ca
  configMap:
    name: {{ . | quote }}
{{- end }}
{{- range $port := include "roomcast.tlsPorts" . | splitList "," | compact }}
{{ $port }}-tls:
  path: /etc/roomcast/tls/{{ $port }}
  secret:
    secretName: {{ include "roomcast.tlsSecret" (list $ $port) | quote }}
    # The node's group reads it, by the pod's fsGroup.
    defaultMode: 0440
{{- end }}
{{- end -}}

{{/* Where the pods may stand. */}}
{{- define "roomcast.placement" -}}
{{- if .Values.zoneSpread -}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq (toString .Values.zoneSpread) "hard") }}
    labelSelector:
      matchLabels: {{- include "roomcast.selectorLabels" . | nindent 8 }}
{{ end -}}
{{- $affinity := deepCopy .Values.affinity -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "roomcast.selectorLabels" . | fromYaml)) -}}
{{- if ne .Values.antiAffinity "none" -}}
{{- $holdsData := and (eq .Values.mode "production") (ne (include "roomcast.role" .) "gateway") -}}
{{- $isHard := or (eq .Values.antiAffinity "hard") (and (eq .Values.antiAffinity "auto") $holdsData) -}}
{{- $kind := printf "%sDuringSchedulingIgnoredDuringExecution" (ternary "required" "preferred" $isHard) -}}
{{- $anti := default dict $affinity.podAntiAffinity -}}
{{- $own := ternary $term (dict "weight" 100 "podAffinityTerm" $term) $isHard -}}
{{- $_ := set $anti $kind (append (default list (get $anti $kind)) $own) -}}
{{- $_ := set $affinity "podAntiAffinity" $anti -}}
{{- end -}}
{{- if $affinity -}}
affinity: {{- toYaml $affinity | nindent 2 }}
{{- end -}}
{{- end -}}

{{/*
The init container that keeps a node stopped for a restore or a recovery, as a list. Its variables describe a cluster of
this node alone, so `roomcast restore` and `roomcast recover` need no further flags in it.
*/}}
{{- define "roomcast.repair" -}}
{{- if and (ne (default "node" .Component) "gateway") (include "roomcast.isRepair" .) -}}
{{- $address := printf "$(POD_NAME)%s" (include "roomcast.peerSuffix" .) -}}
{{- if (.Values.recover).enabled -}}
- name: recover
  command: [roomcast, recover, --pause]
{{- else -}}
- name: restore
  command:
    - roomcast
    - restore
    - --wait-unless-serving
    - {{ include "roomcast.serviceAddress" . }}
{{- end }}
  image: {{ include "roomcast.image" . | quote }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  env:
    - name: POD_NAME
      valueFrom:
        fieldRef:
          fieldPath: metadata.name
    - {name: ROOMCAST_DATA_DIR, value: /var/lib/roomcast/node}
    - {name: ROOMCAST_ADVERTISE_PEER, value: {{ $address | quote }}}
    - {name: ROOMCAST_SEEDS, value: {{ $address | quote }}}
  {{- with .Values.resources }}
  resources: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext: {{- toYaml .Values.securityContext | nindent 4 }}
  volumeMounts:
    - {name: {{ include "roomcast.claimName" . }}, mountPath: /var/lib/roomcast}
{{- end -}}
{{- end -}}

{{/* What the pods of Helm hooks, Jobs and the watcher have in common. */}}
{{- define "roomcast.hookPod" -}}
restartPolicy: Never
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "roomcast.hookContainer" -}}
image: {{ include "roomcast.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {memory: 128Mi}
{{- end -}}
