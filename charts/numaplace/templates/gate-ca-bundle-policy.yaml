{{- if and (include "numaplace.gate.enabled" .) (include "numaplace.gate.ownCertificate" .) (not (include "numaplace.oldKubernetes" .)) }}
{{- $name := printf "%s-ca-bundle" (include "numaplace.gate.clusterName" .) }}
{{- $account := printf "system:serviceaccount:%s:%s" .Release.Namespace (include "numaplace.gate.name" .) }}
# RBAC cannot limit an update to one field. With other rules in its webhooks, the gate could read or change any object.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.gate.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "numaplace.policy.matchDefaults" . | nindent 4 }}
    resourceRules:
      - apiGroups: [admissionregistration.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
        scope: "*"
  matchConditions:
    - name: from-the-gate
      expression: {{ printf "request.userInfo.username == %s" (toJson $account) | quote }}
  validations:
    - message: the numaplace gate may change only the caBundle of its webhooks
      reason: Forbidden
      expression: >-
        {{ include "numaplace.cel.equalExcept" (list "object.metadata" "oldObject.metadata" (list "generation" "managedFields")) }} &&
        object.?webhooks.orValue([]).map(one, one.name) == oldObject.webhooks.map(one, one.name) &&
        object.webhooks.all(after, oldObject.webhooks.exists(before,
          {{ include "numaplace.cel.equalExcept" (list "after" "before" (list "clientConfig")) }} &&
          {{ include "numaplace.cel.equalExcept" (list "after.clientConfig" "before.clientConfig" (list "caBundle")) }}))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.gate.labels" . | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
  validationActions: [Deny]
{{- end }}
