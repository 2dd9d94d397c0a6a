{{- if include "numaplace.gate.enabled" . }}
{{- $gate := include "numaplace.gate" . | fromJson }}
{{- $name := include "numaplace.gate.name" . }}
{{- $clusterName := include "numaplace.gate.clusterName" . }}
{{- $ownCertificate := include "numaplace.gate.ownCertificate" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
automountServiceAccountToken: false
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "numaplace.gate.clusterMetadata" . | nindent 2 }}
rules:
  # A Binding names its pod, and has no spec. A watch of unbound pods saves reading those that need no turn.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # For their label numaplace.io/wait-for-alignment.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  {{- if $gate.nomination }}
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  {{- end }}
  {{- if $ownCertificate }}
  # A ValidatingAdmissionPolicy limits these updates to the caBundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [{{ $clusterName | quote }}]
    verbs: [get, update]
  {{- with include "numaplace.mutatingWebhook" . }}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [{{ quote . }}]
    verbs: [get, update]
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
rules:
  # The daemons' addresses.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  {{- if $ownCertificate }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ printf "%s-tls" $name | quote }}]
    verbs: [get, update]
  {{- end }}
{{- range $kind, $role := dict "ClusterRole" $clusterName "Role" $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  {{- eq $kind "Role" | ternary (include "numaplace.gate.metadata" (list $ "")) (include "numaplace.gate.clusterMetadata" $) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $role | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ $name | quote }}
    namespace: {{ $.Release.Namespace | quote }}
{{- end }}
{{- end }}
{{- if $gate.nomination }}
---
# RBAC cannot limit a patch to one field, and pods/status would also let the gate change labels.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  {{- include "numaplace.gate.clusterMetadata" . | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "numaplace.policy.matchDefaults" $ | nindent 4 }}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [pods/status]
        scope: "*"
  matchConditions:
    - name: from-the-gate
      expression: {{ printf "request.userInfo.username == 'system:serviceaccount:%s:%s'" .Release.Namespace $name | quote }}
  validations:
    - expression: "!has(oldObject.spec.nodeName)"
      message: the numaplace gate may change only pods that are not bound
    {{- range $part, $field := dict "status" "nominatedNodeName" "metadata" "managedFields" }}
    - expression: >-
        dyn(object.{{ $part }}).all(key, key == '{{ $field }}' ||
        key in dyn(oldObject.{{ $part }}) && dyn(object.{{ $part }})[key] == dyn(oldObject.{{ $part }})[key]) &&
        dyn(oldObject.{{ $part }}).all(key, key == '{{ $field }}' || key in dyn(object.{{ $part }}))
      message: the numaplace gate may change only status.nominatedNodeName
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  {{- include "numaplace.gate.clusterMetadata" . | nindent 2 }}
spec:
  policyName: {{ $clusterName | quote }}
  validationActions: [Deny]
{{- end }}
{{- end }}
