{{/*
Decides what the configuration check can use. It runs before the release's objects are created or updated, and it must not
fail because of an object that only appears later.
*/}}

{{/* Not empty if extraObjects may create an object with this name, also through an operator. Takes (list CONTEXT NAME). */}}
{{- define "roomcast.isExtra" -}}
{{- $name := index . 1 -}}
{{- range (first .).ExtraObjects -}}
  {{- /* A workload only uses the objects that it names. */ -}}
  {{- if and (contains (toJson $name) (toJson .)) (not (contains "\"containers\":" (toJson .))) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Not empty if an object is known not to exist. Takes (list CONTEXT KIND NAME). Every namespace has kube-root-ca.crt, which
tells a missing object from a rendering without a cluster.
*/}}
{{- define "roomcast.isMissing" -}}
{{- $root := first . -}}
{{- if include "roomcast.lookup" (list $root "v1" "ConfigMap" "kube-root-ca.crt") | fromJson -}}
  {{- if not (include "roomcast.lookup" (list $root "v1" (index . 1) (last .)) | fromJson) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if an object may only appear after the check, from extraObjects or a parent chart. Takes (list CONTEXT KIND NAME). */}}
{{- define "roomcast.isPending" -}}
{{- $root := first . -}}
{{- if include "roomcast.isExtra" (list $root (last .)) -}}
  {{- if not (include "roomcast.lookup" (list $root "v1" (index . 1) (last .)) | fromJson) }}true{{ end -}}
{{- else if $root.Release.IsInstall -}}
  {{- include "roomcast.isMissing" . -}}
{{- end -}}
{{- end -}}

{{/* Not empty if an object is known to have its final contents already. Takes (list CONTEXT KIND NAME). */}}
{{- define "roomcast.isSettled" -}}
{{- $root := first . -}}
{{- if eq $root.Scope "full" -}}
true
{{- else if and (last .) (not (include "roomcast.isExtra" (list $root (last .)))) -}}
  {{- if include "roomcast.lookup" (list $root "v1" (index . 1) (last .)) | fromJson }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The same for a volume or for the source of a variable. Takes (list CONTEXT SOURCE). */}}
{{- define "roomcast.isSourceSettled" -}}
{{- $source := last . -}}
{{- $secret := or ($source.secret).secretName ($source.secretRef).name ($source.secretKeyRef).name -}}
{{- $map := or ($source.configMap).name ($source.configMapRef).name ($source.configMapKeyRef).name -}}
{{- include "roomcast.isSettled" (list (first .) (ternary "ConfigMap" "Secret" (empty $secret)) (or $secret $map "")) -}}
{{- end -}}

{{/* The check's volumes and mounts, and the volumes that it omits, as JSON. */}}
{{- define "roomcast.checkFiles" -}}
{{- $volumes := list }}{{ $mounts := list }}{{ $omitted := list -}}
{{- range $name, $file := include "roomcast.files" . | fromYaml -}}
  {{- $kind := ternary "secret" "configMap" (hasKey $file "secret") -}}
  {{- if include "roomcast.isSourceSettled" (list $ $file) -}}
    {{- /* A missing object then causes an error message, and not a pod that never starts. */ -}}
    {{- $volumes = append $volumes (dict "name" $name $kind (set (get $file $kind) "optional" true)) -}}
    {{- $mounts = append $mounts (dict "name" $name "mountPath" $file.path "readOnly" true) -}}
  {{- else -}}
    {{- $omitted = append $omitted $name -}}
  {{- end -}}
{{- end -}}
{{- $lacksExtra := false -}}
{{- range $volume := .Values.extraVolumes -}}
  {{- if include "roomcast.isSourceSettled" (list $ $volume) -}}
    {{- $volumes = append $volumes $volume -}}
    {{- range $.Values.extraVolumeMounts -}}
      {{- if eq .name $volume.name }}{{ $mounts = append $mounts . }}{{ end -}}
    {{- end -}}
  {{- else -}}
    {{- $lacksExtra = true -}}
  {{- end -}}
{{- end -}}
{{- dict "volumes" $volumes "mounts" $mounts "omitted" $omitted "lacksExtra" $lacksExtra | toJson -}}
{{- end -}}

{{/* The reason why the check cannot run, or nothing. Takes (list CONTEXT FILES ARGUMENTS). */}}
{{- define "roomcast.checkLimit" -}}
{{- $root := first . }}{{ $files := index . 1 }}{{ $values := $root.Values -}}
{{- $reason := "" -}}
{{- $words := last . -}}
{{- $sources := default list $values.extraEnvFrom -}}
{{- range $values.extraEnv -}}
  {{- if or (.valueFrom).secretKeyRef (.valueFrom).configMapKeyRef }}{{ $sources = append $sources .valueFrom }}{{ end -}}
  {{- if hasPrefix "ROOMCAST_" .name -}}
    {{- $words = append $words (printf "--%s=%v" (trimPrefix "ROOMCAST_" .name | lower | replace "_" "-") (default .name .value)) -}}
  {{- end -}}
{{- end -}}
{{- range $sources -}}
  {{- if not (include "roomcast.isSourceSettled" (list $root .)) -}}
    {{- $reason = "extraEnv or extraEnvFrom reads an object that may not exist yet" -}}
  {{- end -}}
{{- end -}}
{{- $line := join " " $words -}}
{{- if and $files.lacksExtra (or $values.extraEnvFrom (regexMatch "--config[ =]" $line)) -}}
  {{- $reason = "the configuration may name a file in an extra volume that is not available yet" -}}
{{- end -}}
{{- range regexFindAll "--(config|[a-z-]+-(file|dir))[ =][^ ]+" $line -1 -}}
  {{- $path := regexSplit "[ =]" . 2 | last -}}
  {{- $isMounted := hasPrefix "--data-dir" . -}}
  {{- range $files.mounts -}}
    {{- if hasPrefix (printf "%s/" (clean .mountPath)) (printf "%s/" $path) }}{{ $isMounted = true }}{{ end -}}
  {{- end -}}
  {{- if not $isMounted }}{{ $reason = printf "%s may not be available before the pods start" $path }}{{ end -}}
{{- end -}}
{{- $reason -}}
{{- end -}}

{{/*
The check for one kind of pod as JSON, given (list ROOT COMPONENT): `pod` is its pod template, unless there is nothing
to run, and `note` says what it leaves out. COMPONENT is node or gateway.
*/}}
{{- define "roomcast.configCheck" -}}
{{- $root := first . -}}
{{- $context := dict "Values" $root.Values "Release" $root.Release "Chart" $root.Chart "Capabilities" $root.Capabilities -}}
{{- if eq (last .) "gateway" }}{{ include "roomcast.fillGatewayContext" (list $root $context) }}{{ end -}}
{{- $extra := list -}}
{{- range $root.Values.extraObjects }}{{ $extra = append $extra (tpl (toYaml .) $root | fromYaml) }}{{ end -}}
{{- $scope := default "auto" ($root.Values.configCheck).scope -}}
{{- $_ := set (set $context "ExtraObjects" $extra) "Scope" $scope -}}
{{- $_ := set $context "PrecedesParent" (contains "/charts/" $root.Template.BasePath) -}}

{{- if ne $scope "none" -}}
  {{- $files := include "roomcast.checkFiles" $context | fromJson -}}
  {{- /* The flags of an omitted volume start with its name. */ -}}
  {{- $args := list }}{{ $isValue := false -}}
  {{- range include "roomcast.args" $context | fromYamlArray -}}
    {{- if $isValue -}}
      {{- $isValue = false -}}
    {{- else if and $files.omitted (regexMatch (printf "^--(%s)" (join "|" $files.omitted)) .) -}}
      {{- $isValue = not (contains "=" .) -}}
    {{- else -}}
      {{- $args = append $args . -}}
    {{- end -}}
  {{- end -}}

  {{- $note := "" -}}
  {{- with $files.omitted }}{{ $note = printf "omits certificates that may not exist yet (%s)" (join ", " .) }}{{ end -}}
  {{- if eq $scope "auto" -}}
    {{- with include "roomcast.checkLimit" (list $context $files $args) -}}
      {{- $scope = "none" }}{{ $note = printf "is skipped, because %s" . -}}
    {{- end -}}
    {{- range $root.Values.image.pullSecrets -}}
      {{- if include "roomcast.isPending" (list $context "Secret" .name) -}}
        {{- $scope = "none" }}{{ $note = "is skipped, because the image pull Secret may not exist yet" -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}

  {{- $result := dict "note" $note -}}
  {{- if ne $scope "none" -}}
    {{- $_ := set (set $context "Mounted" $files) "Args" $args -}}
    {{- $_ := set $result "pod" (include "roomcast.checkPod" $context) -}}
  {{- end -}}
  {{- toJson $result -}}
{{- else -}}
  {}
{{- end -}}
{{- end -}}
