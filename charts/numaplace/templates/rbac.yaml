{{- if and .Values.rbac.create (include "numaplace.anyCluster" .) }}
{{- $name := include "numaplace.clusterRoleName" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
rules:
  # Only this node's pods are asked for, but permissions know no nodes.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  # This node's kubelet version: steering is off on one that was not tested.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  # The kubelet's configuration, at its own port. Unlike nodes/proxy, this gives no access to pods.
  - apiGroups: [""]
    resources: [nodes/configz]
    verbs: [get]
  # DRA: where this node's devices are, which extended resources they serve, and which of them a pod has.
  - apiGroups: [resource.k8s.io]
    resources: [resourceslices]
    verbs: [list, watch]
  - apiGroups: [resource.k8s.io]
    resources: [deviceclasses]
    verbs: [list, watch]
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims]
    verbs: [get]
  {{- if and (include "numaplace.gate.enabled" .) (.Values.gate).hostNetwork }}
  # A gate on the host network is recognised by its token.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  {{- end }}
  {{- if include "numaplace.anyEvents" . }}
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- end }}
  {{- if include "numaplace.fitLabels.permitted" . }}
  # A ValidatingAdmissionPolicy limits this to the fit labels of the daemon's own node.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
  {{- end }}
  {{- if include "numaplace.anyNodeResourceTopology" . }}
  - apiGroups: [topology.node.k8s.io]
    resources: [noderesourcetopologies]
    verbs: [get, create, update]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ include "numaplace.serviceAccountName" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
