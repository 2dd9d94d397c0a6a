{{- $api := include "numaplace.policyApi" . }}
{{- if and $api (include "numaplace.injectsMarker" .) }}
{{- $name := printf "%s-marker" (include "numaplace.clusterRoleName" .) }}
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  # A later webhook may add devices, as the SR-IOV operator's does.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "numaplace.policy.matchDefaults" $ | nindent 4 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: "*"}
  matchConditions:
    {{- include "numaplace.marker.matchConditions" . | nindent 4 }}
  variables:
    - name: guaranteed
      expression: >-
        {{- include "numaplace.cel.isGuaranteed" . | nindent 8 }}
    # App containers and sidecars.
    {{- range $field := list "containers" "initContainers" }}
    - name: {{ $field }}Paths
      expression: >-
        dyn(object.spec).?{{ $field }}.orValue([]).transformList(number, c,
        {{- if eq $field "initContainers" }} c.?restartPolicy.orValue("") == "Always" &&{{ end }}
        {{- include "numaplace.cel.needsMarker" (list $ "variables.guaranteed") | nindent 8 }},
        "/spec/{{ $field }}/" + string(number) + "/resources/")
    {{- end }}
    - name: spared
      expression: >-
        {{- include "numaplace.cel.isSpared" . | nindent 8 }}
    # Not flatten(), which new expressions may use only from Kubernetes 1.35.
    - name: paths
      expression: (variables.containersPaths + variables.initContainersPaths).filter(path, !variables.spared)
  mutations:
    {{- range list "limits" "requests" }}
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          variables.paths.map(path, JSONPatch{op: "add", path: string(path) + "{{ . }}/numaplace.io~1numa", value: "1"})
    {{- end }}
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchLabels: {numaplace.io/inject-marker: "true"}
{{- end }}
