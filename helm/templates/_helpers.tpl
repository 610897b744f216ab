{{/* The one name all objects are built from. 52: a StatefulSet adds 11 characters to it in a label. */}}
{{- define "roomcast.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* All pods of the release. */}}
{{- define "roomcast.releaseLabels" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Never holds a version: a StatefulSet's selector and claim templates cannot be changed later. */}}
{{- define "roomcast.selectorLabels" -}}
{{ include "roomcast.releaseLabels" . }}
app.kubernetes.io/component: {{ default "node" .Component }}
{{- end -}}

{{- define "roomcast.labels" -}}
{{ include "roomcast.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "roomcast.headlessName" -}}
{{ include "roomcast.fullname" . }}-peers
{{- end -}}

{{- define "roomcast.apiName" -}}
{{ include "roomcast.fullname" . }}-api
{{- end -}}

{{- define "roomcast.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "roomcast.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "roomcast.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end -}}
{{- end -}}

{{/* What follows a pod's name in its stable address; addresses of pods change, these never do. */}}
{{- define "roomcast.peerSuffix" -}}
.{{ include "roomcast.headlessName" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.ports.peer }}
{{- end -}}

{{/* 1=<pod 0>,2=<pod 1>,… : the id is the ordinal plus one, because ids start at 1. */}}
{{- define "roomcast.initialCluster" -}}
{{- $members := list -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- $members = append $members (printf "%d=%s-%d%s" (add1 $ordinal) (include "roomcast.fullname" $) $ordinal (include "roomcast.peerSuffix" $)) -}}
{{- end -}}
{{- join "," $members -}}
{{- end -}}

{{/* How many pods found a new cluster. */}}
{{- define "roomcast.founders" -}}
{{- default (min 3 (int .Values.replicas)) .Values.core.bootstrapExpect -}}
{{- end -}}

{{/*
The value of --bootstrap-expect. A cluster that shrinks keeps its value, so that the remaining pods do not restart.
*/}}
{{- define "roomcast.bootstrapExpect" -}}
{{- $expect := int (include "roomcast.founders" .) -}}
{{- $running := include "roomcast.runningSet" . | fromJson -}}
{{- if and $running (not .Values.core.bootstrapExpect) -}}
{{- $args := default list (index $running.spec.template.spec.containers 0).args -}}
{{- range $place, $word := $args -}}
{{- if eq $word "--bootstrap-expect" -}}
{{- $expect = max $expect (int (index $args (int (add1 $place)))) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $expect -}}
{{- end -}}

{{/*
The pods that bootstrap the cluster, then the headless Service. The Service resolves to every pod, so a pod with an empty
disk finds an existing cluster at any scale. The list does not depend on the scale, so scaling restarts no pod.
*/}}
{{- define "roomcast.seeds" -}}
{{- $seeds := list -}}
{{- range $ordinal := until (int (ternary (include "roomcast.bootstrapExpect" .) .Values.replicas (eq .Values.core.membership "seeds"))) -}}
{{- $seeds = append $seeds (printf "%s-%d%s" (include "roomcast.fullname" $) $ordinal (include "roomcast.peerSuffix" $)) -}}
{{- end -}}
{{- $seeds = append $seeds (include "roomcast.peerSuffix" . | trimPrefix ".") -}}
{{- join "," $seeds -}}
{{- end -}}

{{/* Makes a dict the context of the gateway pods, in which `gateway.pods` overrides the values. Takes (list ROOT DICT). */}}
{{- define "roomcast.fillGatewayContext" -}}
{{- $root := first . -}}
{{- $values := mustMergeOverwrite (deepCopy $root.Values) (deepCopy $root.Values.gateway.pods) -}}
{{- $dead := list -}}
{{- range list "not-ready" "unreachable" -}}
{{- $dead = append $dead (dict "key" (printf "node.kubernetes.io/%s" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" $values.gateway.deadMachineSeconds) -}}
{{- end -}}
{{- $_ := set $values "tolerations" (concat $dead $values.tolerations) -}}
{{- range $key, $value := dict "Values" $values "MemberValues" $root.Values "Release" $root.Release "Chart" $root.Chart "Capabilities" $root.Capabilities "Component" "gateway" -}}
{{- $_ := set (last $) $key $value -}}
{{- end -}}
{{- end -}}

{{/* Not empty if an admission policy checks `kubectl scale`. Kubernetes has such policies from 1.30. */}}
{{- define "roomcast.guardsScale" -}}
{{- if and (.Values.scaleGuard).enabled (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}true{{ end -}}
{{- end -}}

{{/* Takes (list DRAIN_VALUES THEIR_NAME). */}}
{{- define "roomcast.drainGuard" -}}
{{- $drain := first . -}}
{{- $needed := add (int $drain.endpointDelaySeconds) (int $drain.timeoutSeconds) 15 -}}
{{- if lt (int $drain.terminationGracePeriodSeconds) (int $needed) -}}
{{- fail (printf "%s.terminationGracePeriodSeconds: must be at least %d (endpointDelaySeconds + timeoutSeconds + 15), or a draining node is killed" (last .) $needed) -}}
{{- end -}}
{{- end -}}

{{/* Checks that a schema cannot express. */}}
{{- define "roomcast.guards" -}}
{{- include "roomcast.movedGuard" . -}}
{{- if not .Values.secret -}}
{{- fail (printf "secret: required, because the nodes authenticate each other with it. Run `roomcast init NAME --kubernetes` and `kubectl -n %s create secret generic NAME --from-file=NAME/secrets`, and add `--set secret=NAME`" .Release.Namespace) -}}
{{- end -}}
{{- $ports := list (int .Values.ports.client) (int .Values.ports.api) (int .Values.ports.peer) -}}
{{- if ne (len ($ports | uniq)) 3 -}}
{{- fail "ports: client, api and peer must be three different ports" -}}
{{- end -}}
{{- include "roomcast.drainGuard" (list .Values.drain "drain") -}}
{{- if ge (int .Values.updateStrategy.partition) (int .Values.replicas) -}}
{{- fail "updateStrategy.partition: must be smaller than replicas, or no pod would ever be updated" -}}
{{- end -}}
{{- $volumes := include "roomcast.files" . | fromYaml | keys -}}
{{- range .Values.extraVolumes }}{{ $volumes = append $volumes .name }}{{ end -}}
{{- if has .Values.persistence.name (without $volumes "data") -}}
{{- fail (printf "persistence.name: the pods have another volume named `%s`; choose a different name" .Values.persistence.name) -}}
{{- end -}}
{{- if and (eq .Values.core.membership "seeds") (lt (int .Values.replicas) (int (include "roomcast.founders" .))) -}}
{{- fail "core.bootstrapExpect: must not be larger than replicas, or the cluster can never bootstrap" -}}
{{- end -}}
{{- if and .Values.gateway.enabled (lt (int .Values.gateway.autoscaling.maxReplicas) (int .Values.gateway.autoscaling.minReplicas)) -}}
{{- fail "gateway.autoscaling.maxReplicas: must not be smaller than minReplicas" -}}
{{- end -}}
{{- if and (eq .Values.core.role "core") (not .Values.gateway.enabled) -}}
{{- fail "core.role: `core` needs gateway.enabled, or no pod would serve clients" -}}
{{- end -}}
{{- if and (or .Values.metrics.podMonitor.enabled .Values.metrics.serviceMonitor.enabled) (not .Values.api.expose) -}}
{{- fail "metrics: a monitor needs api.expose, so that Prometheus can scrape the nodes" -}}
{{- end -}}
{{- if and .Values.ingress.enabled (not .Values.ingress.hosts) -}}
{{- fail "ingress.hosts: must list at least one host" -}}
{{- end -}}
{{- if and .Values.httpRoute.enabled (not .Values.httpRoute.parentRefs) -}}
{{- fail "httpRoute.parentRefs: must name the Gateway that the route belongs to, for example [{name: public}]" -}}
{{- end -}}
{{- range $mount := concat .Values.extraVolumeMounts (default list .Values.gateway.pods.extraVolumeMounts) -}}
{{- if hasKey $mount "subPath" -}}
{{- fail (printf "extraVolumeMounts: `%s` has a subPath, which Kubernetes never updates; mount the whole directory" $mount.name) -}}
{{- end -}}
{{- end -}}
{{- if eq .Values.service.type "ClusterIP" -}}
{{- range $key := list "nodePort" "externalTrafficPolicy" -}}
{{- if index $.Values.service $key -}}
{{- fail (printf "service.%s: needs service.type NodePort or LoadBalancer" $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if ne .Values.service.type "LoadBalancer" -}}
{{- range $key := list "loadBalancerSourceRanges" "loadBalancerClass" -}}
{{- if index $.Values.service $key -}}
{{- fail (printf "service.%s: needs service.type LoadBalancer" $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $isIPv6 := or (has "IPv6" (default list .Values.service.ipFamilies)) (hasSuffix "DualStack" (default "" .Values.service.ipFamilyPolicy)) -}}
{{- if and $isIPv6 (ne .Values.listenHost "[::]") -}}
{{- fail "listenHost: must be \"[::]\" if the Service has an IPv6 address" -}}
{{- end -}}
{{- if and (.Values.restore).enabled (.Values.recover).enabled -}}
{{- fail "restore.enabled: cannot be combined with recover.enabled" -}}
{{- end -}}
{{- if and (include "roomcast.isRepair" .) (ne .Values.core.membership "seeds") -}}
{{- fail "core.membership: restore and recover need `seeds`, because the other pods join the restored node" -}}
{{- end -}}
{{- if and (.Values.restore).enabled .Values.updateStrategy.partition -}}
{{- fail "updateStrategy.partition: must be 0 with restore.enabled, or some pods would not wait for the restore" -}}
{{- end -}}
{{- include "roomcast.documentGuards" . -}}
{{- include "roomcast.restoreGuards" . -}}
{{- include "roomcast.upgradeGuards" . -}}
{{- end -}}
