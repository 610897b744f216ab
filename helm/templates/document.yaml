{{- $context := dict "Values" .Values "Release" .Release "Chart" .Chart "Component" "document" -}}
{{- $name := include "roomcast.watcherName" . -}}
{{- $text := include "roomcast.document" . -}}
{{- $map := printf "%s-%s" $name (sha256sum $text | trunc 10) -}}
# Each text has its own ConfigMap. A change therefore replaces the watcher, and `helm --wait` waits for the new one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $map }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" $context | nindent 4 }}
immutable: true
data: {{- dict "cluster.toml" $text | toYaml | nindent 2 }}
---
# The watcher applies the document, and is ready only while the cluster has that document in effect.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "roomcast.labels" $context | nindent 4 }}
spec:
  replicas: 1
  # Two watchers would be two writers. With this strategy, Helm 3 and 4 both wait until the new pod is ready.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "roomcast.selectorLabels" $context | nindent 6 }}
  template:
    metadata: {{- include "roomcast.podMetadata" $context | nindent 6 }}
    spec:
      serviceAccountName: {{ include "roomcast.serviceAccountName" . }}
      automountServiceAccountToken: false
      # An interrupted change is either committed or not, and the next watcher repeats it.
      terminationGracePeriodSeconds: 1
      {{- omit (include "roomcast.hookPod" . | fromYaml) "restartPolicy" | toYaml | nindent 6 }}
      {{- include "roomcast.nodeAffinity" .Values | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: apply
          {{- include "roomcast.hookContainer" . | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          command: [roomcast, apply]
          args:
            - /etc/roomcast/cluster.toml
            - --watch
            - --ready-addr
            - {{ printf "%s:8080" .Values.listenHost | quote }}
            - --mode
            - {{ .Values.mode }}
            - --seeds
            - {{ include "roomcast.seeds" . | quote }}
            {{- with include "roomcast.createUntil" . }}
            - --create-until
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "roomcast.secretVariable" (list . false) | nindent 12 }}
            - name: ROOMCAST_LOG
              value: {{ .Values.log | quote }}
          ports:
            - {name: ready, containerPort: 8080, protocol: TCP}
          # It has no liveness probe, because a restart would undo a manual `roomcast apply`.
          readinessProbe:
            httpGet: {path: /readyz, port: ready}
            {{- toYaml .Values.probes.readiness | nindent 12 }}
          volumeMounts:
            - {name: document, mountPath: /etc/roomcast/cluster.toml, subPath: cluster.toml, readOnly: true}
            - {name: secrets, mountPath: /etc/roomcast/secrets, readOnly: true}
      volumes:
        - name: document
          configMap: {name: {{ $map }}}
        - name: secrets
          projected:
            # The watcher's group reads them, by the pod's fsGroup.
            defaultMode: 0440
            sources:
              {{- range prepend (default list .Values.documentSecrets) .Values.secret | uniq }}
              - secret: {name: {{ quote . }}}
              {{- end }}
