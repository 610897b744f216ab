{{- /* Validates the new configuration before anything changes. */ -}}

{{- define "roomcast.checkLabels" -}}
{{- /* Not the release's labels, which its Services, budgets and monitors select. */ -}}
app.kubernetes.io/name: {{ include "roomcast.fullname" . }}-check
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "roomcast.checkPod" -}}
{{- /* An injected sidecar would keep the Job from finishing. */ -}}
{{- $labels := dict "sidecar.istio.io/inject" "false" "kuma.io/sidecar-injection" "disabled" -}}
{{- $annotations := dict "linkerd.io/inject" "disabled" "consul.hashicorp.com/connect-inject" "false" -}}
{{- $account := include "roomcast.serviceAccountName" . -}}
{{- $isExternal := not (or .Values.serviceAccount.create (include "roomcast.isPending" (list . "ServiceAccount" $account))) -}}
{{- $volumes := .Mounted.volumes -}}
{{- $members := default .Values .MemberValues -}}
metadata:
  labels: {{- merge $labels (include "roomcast.checkLabels" . | fromYaml) $members.podLabels | toYaml | nindent 4 }}
  annotations: {{ merge .Mounted.annotations (default dict .Values.test.podAnnotations) $annotations | toJson }}
spec:
  {{- /* The account may provide image pull Secrets, but a pod cannot name an account that does not exist yet. */}}
  {{- if or $isExternal (include "roomcast.lookup" (list . "v1" "ServiceAccount" $account) | fromJson) }}
  serviceAccountName: {{ $account }}
  {{- end }}
  automountServiceAccountToken: false
  {{- include "roomcast.hookPod" (dict "Values" $members) | nindent 2 }}
  {{- with ($members.affinity).nodeAffinity }}
  affinity:
    nodeAffinity: {{- toYaml . | nindent 6 }}
  {{- end }}
  {{- if and (eq .Scope "full") .Values.initContainers }}
  initContainers: {{- toYaml .Values.initContainers | nindent 4 }}
  {{- if not .Component }}{{ $volumes = append $volumes (dict "name" "data" "emptyDir" dict) }}{{ end }}
  {{- end }}
  containers:
    - name: roomcast
      image: {{ include "roomcast.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        {{- with pick (default dict (.Values.resources).limits) "cpu" "memory" }}
        limits: {{- toYaml . | nindent 10 }}
        {{- end }}
      {{- if eq .Scope "policy" }}
      command: [roomcast, policy, check]
      args: [--policy, /etc/roomcast/policy/policy.toml]
      {{- else }}
      command: [roomcast, config, check]
      args: {{- toYaml .Args | nindent 8 }}
      env:
        - name: POD_NAME
          value: {{ include "roomcast.fullname" . }}-0
        {{- if .Component }}
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        {{- end }}
        - name: ROOMCAST_LOG
          value: {{ .Values.log | quote }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .Mounted.mounts }}
      volumeMounts: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- with $volumes }}
  volumes: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}

{{- range $component := ternary (list "node" "gateway") (list "node") .Values.gateway.enabled }}
{{- with (include "roomcast.configCheck" (list $ $component) | fromJson).pod }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job's pod template is immutable, so `kubectl apply` needs a new name for each template. */}}
  name: {{ include "roomcast.fullname" $ | trunc 32 | trimSuffix "-" }}-config-check-{{ $component }}-{{ sha256sum . | trunc 8 }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "roomcast.checkLabels" $ | nindent 4 }}
  annotations:
    {{- /* Helm records a rejected upgrade as a revision, which a rollback would otherwise deploy. */}}
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: {{ ternary "1" "2" (eq $component "node") | quote }}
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
