{{- if include "numaplace.injectsMarker" . }}
{{- $api := include "numaplace.policyApi" . }}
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
    # A pod with nodeName gets no turn, and a DaemonSet must also run on nodes without the marker.
    - name: pod-is-scheduled
      expression: >-
        object.spec.?nodeName.orValue("") == "" &&
        !object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == "DaemonSet")
    - name: pod-is-for-linux
      expression: >-
        object.spec.?os.?name.orValue("") != "windows" &&
        object.spec.?nodeSelector[?"kubernetes.io/os"].orValue("") != "windows"
  variables:
    - name: ignored
      expression: {{ prepend ((include "numaplace.gate" . | fromJson).markerIgnores | default list) "kubernetes.io/" | toJson | quote }}
    - name: spec
      expression: dyn(object.spec)
    - name: guaranteed
      expression: >-
        [variables.spec.containers, variables.spec.?initContainers.orValue([])].all(list, list.all(c,
        ["cpu", "memory"].all(name, c.?resources.?limits[?name].hasValue() &&
        c.?resources.?requests[?name].hasValue() &&
        quantity(c.resources.limits[name]) == quantity(c.resources.requests[name]))))
    # App containers and sidecars with a device, or in a Guaranteed pod with whole CPUs or hugepages.
    {{- range $field := list "containers" "initContainers" }}
    - name: {{ $field }}Paths
      expression: >-
        variables.spec.?{{ $field }}.orValue([]).transformList(number, c,
        {{- if eq $field "initContainers" }} c.?restartPolicy.orValue("") == "Always" &&{{ end }}
        c.?resources.?limits.hasValue() && !("numaplace.io/numa" in c.resources.limits) &&
        c.resources.limits.exists(name, c.resources.limits[name] != "0" && (
        name.contains("/") && !name.contains(".kubernetes.io/") && !variables.ignored.exists(prefix, name.startsWith(prefix)) ||
        variables.guaranteed &&
        (name.startsWith("hugepages-") || name == "cpu" && quantity(c.resources.limits[name]).isInteger()))),
        "/spec/{{ $field }}/" + string(number) + "/resources/")
    {{- end }}
    # Not flatten(), which new expressions may use only from Kubernetes 1.35.
    - name: paths
      expression: variables.containersPaths + variables.initContainersPaths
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
