{{- /* Validates the nodes' new settings before anything changes. The watcher validates the document. */ -}}

{{- define "roomcast.checkPod" -}}
{{- $account := include "roomcast.serviceAccountName" . -}}
{{- $isExternal := not (or .Values.serviceAccount.create (include "roomcast.isPending" (list . "ServiceAccount" $account))) -}}
{{- $volumes := .Mounted.volumes -}}
{{- $members := default .Values .MemberValues -}}
metadata: {{- include "roomcast.jobMetadata" (list . "check") | nindent 2 }}
spec:
  {{- /* The account may provide image pull Secrets, but a pod cannot name an account that does not exist yet. */}}
  {{- if or $isExternal (include "roomcast.lookup" (list . "v1" "ServiceAccount" $account) | fromJson) }}
  serviceAccountName: {{ $account }}
  {{- end }}
  automountServiceAccountToken: false
  {{- include "roomcast.hookPod" (dict "Values" $members) | nindent 2 }}
  {{- include "roomcast.nodeAffinity" $members | nindent 2 }}
  {{- if and (eq .Scope "full") .Values.initContainers }}
  initContainers: {{- toYaml .Values.initContainers | nindent 4 }}
  {{- if not .Component }}{{ $volumes = append $volumes (dict "name" (include "roomcast.claimName" .) "emptyDir" dict) }}{{ end }}
  {{- end }}
  containers:
    - name: roomcast
      {{- include "roomcast.jobContainer" (list . dict) | nindent 6 }}
      command: [roomcast, config, check]
      args: {{- toYaml .Args | nindent 8 }}
      env:
        - name: POD_NAME
          value: {{ include "roomcast.fullname" . }}-0
        {{- /* On an install, this release or its parent may create the Secret only after the check. */}}
        {{- $isLater := and .Release.IsInstall (ne .Scope "full") (or .PrecedesParent (include "roomcast.isExtra" (list . .Values.secret))) }}
        {{- if $isLater }}
        - name: ROOMCAST_SECRET
          value: placeholder-for-the-configuration-check
        {{- else }}
        {{- /* A missing Secret then causes an error message, and not a pod that never starts. */}}
        {{- include "roomcast.secretVariable" (list . true) | nindent 8 }}
        {{- end }}
        {{- if .Component }}
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        {{- else if not $isLater }}
        {{- /* Also on an install, because a rollback runs the hook of the revision that it deploys. */}}
        - name: ROOMCAST_CHECK_CLUSTER
          value: "true"
        {{- /* Only the pod can tell whether a cluster serves at that later time, or under Argo CD. */}}
        - name: ROOMCAST_CHECK_IF_SERVING
          value: {{ include "roomcast.serviceAddress" . | quote }}
        {{- end }}
        - name: ROOMCAST_LOG
          value: {{ .Values.log | quote }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Mounted.mounts }}
      volumeMounts: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- with $volumes }}
  volumes: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}

{{- range $check := ternary (list "node" "gateway") (list "node") .Values.gateway.enabled }}
{{- with (include "roomcast.configCheck" (list $ $check) | fromJson).pod }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "roomcast.jobName" (list $ (printf "config-check-%s" $check) .) }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.jobLabels" (list $ "check") | nindent 4 }}
  annotations:
    {{- /* Helm records a rejected upgrade as a revision, which a rollback would otherwise deploy. */}}
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: {{ ternary "1" "2" (eq $check "node") | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- /* Argo CD documents that it ignores Helm hooks if the application has hooks of its own. */}}
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 86400
  template: {{- . | nindent 4 }}
{{- end }}
{{- end }}
