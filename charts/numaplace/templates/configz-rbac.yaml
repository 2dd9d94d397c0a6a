{{- if and .Values.rbac.create (include "numaplace.anyCluster" .) }}
{{- $daemon := include "numaplace.serviceAccountName" . }}
{{- $reader := printf "%s-configz" $daemon }}
{{- $name := printf "%s-configz" (include "numaplace.fullname" .) }}
{{- $clusterName := printf "%s-configz" (include "numaplace.clusterRoleName" .) }}
# A kubelet whose certificate cannot be verified gets only a token of this account. The daemon derives the name from
# that of its own account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $reader | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterName | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes/configz]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterName | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $clusterName | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ $reader | quote }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [{{ $reader | quote }}]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ $daemon | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
