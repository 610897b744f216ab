{{/* What an upgrade finds in the cluster, and the changes that it must reject. */}}

{{- define "roomcast.runningSet" -}}
{{- include "roomcast.lookup" (list . "apps/v1" "StatefulSet" (include "roomcast.fullname" .)) -}}
{{- end -}}

{{- define "roomcast.runningGateways" -}}
{{- include "roomcast.lookup" (list . "apps/v1" "Deployment" (printf "%s-gateway" (include "roomcast.fullname" .))) -}}
{{- end -}}

{{/* The size in the claim template. Kubernetes rejects a change of it, so a running release keeps its own. */}}
{{- define "roomcast.claimSize" -}}
{{- with include "roomcast.runningSet" . | fromJson -}}
{{- (first .spec.volumeClaimTemplates).spec.resources.requests.storage -}}
{{- else -}}
{{- .Values.persistence.size -}}
{{- end -}}
{{- end -}}

{{/* Not empty if this pod spec has the port that the clients' Service targets. */}}
{{- define "roomcast.servesClients" -}}
{{- range .containers }}{{ range .ports }}{{ if eq (toString .name) "client" }}true{{ end }}{{ end }}{{ end -}}
{{- end -}}

{{/* Not empty if the running nodes serve clients and the gateways cannot take over yet. */}}
{{- define "roomcast.awaitsGateways" -}}
{{- $set := include "roomcast.runningSet" . | fromJson -}}
{{- if and $set (include "roomcast.servesClients" $set.spec.template.spec) -}}
{{- $gateways := include "roomcast.runningGateways" . | fromJson -}}
{{- if lt (int (dig "status" "readyReplicas" 0 $gateways)) (int (max 1 (int (dig "spec" "replicas" 1 $gateways)))) -}}
true
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Counts among the first N pods of the StatefulSet, given (list CONTEXT N), as JSON: ready pods, ready pods that serve
clients, and pods that cannot take part in a scale-down with the service account of this upgrade.
*/}}
{{- define "roomcast.runningPods" -}}
{{- $root := index . 0 -}}
{{- $ready := 0 }}{{ $serving := 0 }}{{ $unprepared := 0 -}}
{{- range $ordinal := until (int (index . 1)) -}}
{{- $pod := include "roomcast.lookup" (list $root "v1" "Pod" (printf "%s-%d" (include "roomcast.fullname" $root) $ordinal)) | fromJson -}}
{{- if $pod -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- $ready = add1 $ready -}}
{{- if include "roomcast.servesClients" $pod.spec }}{{ $serving = add1 $serving }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $leaves := contains "\"ROOMCAST_LEAVE_TIMEOUT\"" (toJson $pod.spec.containers) -}}
{{- if not (and $leaves (eq $pod.spec.serviceAccountName (include "roomcast.serviceAccountName" $root))) -}}
{{- $unprepared = add1 $unprepared -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- dict "ready" $ready "serving" $serving "unprepared" $unprepared | toJson -}}
{{- end -}}

{{/* Not empty if this upgrade removes pods, and every running pod is set up to leave with this upgrade's account. */}}
{{- define "roomcast.checksScaleDown" -}}
{{- $running := int (dig "spec" "replicas" 0 (include "roomcast.runningSet" . | fromJson)) -}}
{{- if and (lt (int .Values.replicas) $running) (not (include "roomcast.runningPods" (list . $running) | fromJson).unprepared) -}}
true
{{- end -}}
{{- end -}}

{{/* A digest of the voters' pod template. The live template has defaults, so it cannot be compared. */}}
{{- define "roomcast.rolloutDigest" -}}
{{- include "roomcast.podTemplate" . | fromYaml | toJson | sha256sum | trunc 16 -}}
{{- end -}}

{{/*
Rejects a rollout that would stop a ready voter while another voter is down. Takes (list CONTEXT STATEFULSET). A rollout
starts at the highest ordinal and waits for each pod, but it ignores the pods below that one, and those that it removes.
*/}}
{{- define "roomcast.voterGuard" -}}
{{- $root := first . }}{{ $set := last . }}{{ $strategy := $root.Values.updateStrategy -}}
{{- $isChanged := ne (dig "metadata" "annotations" "roomcast/rollout" "" $set) (include "roomcast.rolloutDigest" $root) -}}
{{- $before := $set.spec.updateStrategy -}}
{{- $isResumed := or (ne $before.type "RollingUpdate") (lt (int $strategy.partition) (int ($before.rollingUpdate).partition)) -}}
{{- $isRepair := or ($root.Values.recover).enabled (eq (int $strategy.repairRevision) (int $root.Release.Revision)) -}}
{{- if and (or $isChanged $isResumed) (eq $strategy.type "RollingUpdate") (not $isRepair) -}}
  {{- $down := list }}{{ $stopsVoter := false }}{{ $isUnsafe := false -}}
  {{- range $ordinal := until (int $set.spec.replicas) -}}
    {{- $name := printf "%s-%d" $set.metadata.name $ordinal -}}
    {{- $pod := include "roomcast.lookup" (list $root "v1" "Pod" $name) | fromJson -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not ($pod.metadata).deletionTimestamp }}{{ end -}}
    {{- end -}}
    {{- $stays := lt $ordinal (int $root.Values.replicas) -}}
    {{- if not $isReady -}}
      {{- $down = append $down $name -}}
      {{- if and $stopsVoter (not $stays) }}{{ $isUnsafe = true }}{{ end -}}
    {{- else if and $stays (ge $ordinal (int $strategy.partition)) -}}
      {{- $stopsVoter = true -}}
      {{- if $down }}{{ $isUnsafe = true }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- if $isUnsafe -}}
    {{- fail (printf "this upgrade would stop a second voter, which can cost the cluster its majority. Wait until these pods are ready: %s. If the upgrade is their repair, add --set updateStrategy.repairRevision=%d" (join ", " $down) (int $root.Release.Revision)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "roomcast.upgradeGuards" -}}
{{- with $set := include "roomcast.runningSet" . | fromJson -}}
{{- $running := int $set.spec.replicas -}}
{{- $wanted := int $.Values.replicas -}}
{{- if and (eq $.Values.core.membership "static") (ne $running $wanted) -}}
{{- fail (printf "replicas: this release is fixed at %d nodes; changing the number requires core.membership=seeds" $running) -}}
{{- end -}}
{{- range (index $set.spec.template.spec.containers 0).ports -}}
{{- if and (eq .name "peer") (ne (int .containerPort) (int $.Values.ports.peer)) -}}
{{- fail (printf "ports.peer: must stay %d, because the stored addresses of the nodes include this port" (int .containerPort)) -}}
{{- end -}}
{{- end -}}
{{- $claim := (first $set.spec.volumeClaimTemplates).metadata.name -}}
{{- if ne $claim (include "roomcast.claimName" $) -}}
{{- fail (printf "persistence.name: must stay `%s`, because the running pods use those claims. To change it for a restore, uninstall the release first" $claim) -}}
{{- end -}}
{{- if not (contains "\"ROOMCAST_SECRET\"" (toJson (first $set.spec.template.spec.containers).env)) -}}
{{- fail "the running nodes have version 0.4.0 or earlier, and would reject the new pods. All of them must stop first: see \"Upgrading from 0.4.0\" in the chart's README" -}}
{{- end -}}

{{- if lt $wanted $running -}}
{{- if not (include "roomcast.leaves" $) -}}
{{- $manual := ternary "" ", or remove one pod at a time with `kubectl scale` and `roomcast remove-node`" (not (empty (include "roomcast.guardsScale" $))) -}}
{{- fail (printf "replicas: with core.leaveWhenScaledDown=false, the nodes of the removed pods would stay voters. Turn it on first%s" $manual) -}}
{{- end -}}
{{- $ready := int (include "roomcast.runningPods" (list $ $wanted) | fromJson).ready -}}
{{- if le (int (mul 2 $ready)) $wanted -}}
{{- fail (printf "replicas: only %d of the %d pods that would remain are ready, which is not a majority. Repair them first; if the cluster has never started, uninstall and install again" $ready $wanted) -}}
{{- end -}}
{{- /* If half of the pods or more are removed, the rest has a majority only after they have left. */ -}}
{{- if and (le (int (mul 2 $wanted)) $running) (not (include "roomcast.checksScaleDown" $)) -}}
{{- fail (printf "replicas: some running pods come from an older chart or other values, and may fail to leave. Upgrade with replicas=%d first, wait for the rollout, then scale down" $running) -}}
{{- end -}}
{{- end -}}

{{- if and (eq $.Values.core.role "core") (include "roomcast.awaitsGateways" $) -}}
{{- fail "core.role: the gateways are not ready, so no pod would serve clients. Upgrade with core.role=all first, and wait for the gateways" -}}
{{- end -}}
{{- if and (not $.Values.gateway.enabled) (dig "status" "readyReplicas" 0 (include "roomcast.runningGateways" $ | fromJson)) -}}
{{- if le (int (mul 2 (include "roomcast.runningPods" (list $ $running) | fromJson).serving)) $running -}}
{{- fail "gateway.enabled: the nodes do not serve clients yet. Upgrade with core.role=all first, wait for the rollout, then turn the gateways off" -}}
{{- end -}}
{{- end -}}
{{- include "roomcast.voterGuard" (list $ $set) -}}
{{- end -}}
{{- end -}}
