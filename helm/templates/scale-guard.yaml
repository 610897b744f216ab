{{- if include "roomcast.guardsScale" . }}
{{- $nodes := include "roomcast.fullname" . }}
{{- /* These objects have no namespace, so their name includes it. */}}
{{- $name := printf "%s.%s.scale-guard" $nodes .Release.Namespace }}
# `kubectl scale` and autoscalers bypass the checks of `helm upgrade`. This policy rejects their unsafe requests. Helm
# changes the workloads themselves, not their scale subresource, so the policy never blocks an upgrade.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets/scale]
        resourceNames: [{{ $nodes | quote }}]
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [deployments/scale]
        resourceNames: [{{ printf "%s-gateway" $nodes | quote }}]
  variables:
    # Kubernetes omits the field if it is 0.
    - name: wanted
      expression: "has(object.spec.replicas) ? object.spec.replicas : 0"
    - name: running
      expression: "has(oldObject.spec.replicas) ? oldObject.spec.replicas : 0"
    - name: scalesNodes
      expression: request.resource.resource == 'statefulsets'
  validations:
    {{- if eq .Values.core.membership "static" }}
    - expression: "!variables.scalesNodes || variables.wanted == {{ .Values.replicas }}"
      message: this Roomcast release has a fixed number of nodes. Upgrade it with core.membership=seeds first
    {{- else }}
    - expression: "!variables.scalesNodes || variables.wanted >= variables.running"
      message: >-
        removing Roomcast nodes can cost the cluster its majority. Use `helm upgrade --set replicas=N`, which checks that
        first, or `helm uninstall`, which stops all nodes and keeps their disks
    {{- end }}
    - expression: variables.scalesNodes || variables.wanted > 0
      message: >-
        without gateways, no Roomcast pod may be left to serve clients. Upgrade with core.role=all, then with
        gateway.enabled=false
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "roomcast.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
