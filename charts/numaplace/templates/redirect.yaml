{{- /* As docs/examples/redirect-vendor-plugins.yaml, for the nodes and directories of each DaemonSet. */}}
{{- if include "numaplace.redirects" . }}
{{- $api := include "numaplace.policyApi" . }}
{{- $table := include "numaplace.vendors" . | fromYaml }}
{{- range include "numaplace.daemonSets" . | fromJsonArray }}
{{- $name := printf "%s-%s-redirect" $.Release.Namespace .name }}
{{- $plugins := include "numaplace.pluginDirectory" .config }}
{{- $relay := include "numaplace.relayDirectory" .config }}
{{- $directories := dict }}
{{- range $from, $to := dict $plugins $relay (printf "%s/plugins_registry" (dir $plugins)) (printf "%s/plugins_registry" (dir $relay)) }}
{{- $_ := set (set $directories $from $to) (printf "%s/" $from) $to }}
{{- end }}
{{- $labels := merge (dict) .nodeLabel ($.Values.nodeSelector | default dict) }}
{{- $without := list }}
{{- range .others }}{{ range $key, $value := . }}
{{- $without = append $without (dict "key" $key "operator" "NotIn" "values" (list $value)) }}
{{- end }}{{ end }}
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" $ | nindent 4 }}
spec:
  # After an error the pod registers with the kubelet. Fail would block the plugin's pods on all nodes.
  failurePolicy: Ignore
  reinvocationPolicy: IfNeeded
  paramKind: {apiVersion: v1, kind: Node}
  matchConstraints:
    {{- include "numaplace.policy.matchDefaults" $ | nindent 4 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: "*"}
  matchConditions:
    - name: pod-is-for-this-node
      expression: >-
        params == null || object.spec.?nodeName.orValue("") == params.metadata.name ||
        object.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution.?nodeSelectorTerms
        .optMap(terms, terms.size() == 1 && terms[0].?matchFields.orValue([]).exists(field,
        field.key == "metadata.name" && field.operator == "In" && field.values == [params.metadata.name]))
        .orValue(false)
    - name: pod-is-a-device-plugin
      expression: >-
        object.spec.?volumes.orValue([]).exists(volume, has(volume.hostPath) &&
        volume.hostPath.path in [{{ toJson $plugins }}, {{ printf "%s/" $plugins | toJson }}])
  variables:
    - name: directories
      expression: {{ toJson $directories | quote }}
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          object.spec.volumes.transformList(number, volume,
          has(volume.hostPath) && volume.hostPath.path in variables.directories,
          JSONPatch{op: "replace", path: "/spec/volumes/" + string(number) + "/hostPath/path",
          value: variables.directories[volume.hostPath.path]})
    # The kubelet checks the type Directory in its own mount namespace, which on Talos lacks the new path.
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          object.spec.volumes.transformList(number, volume,
          has(volume.hostPath) && variables.directories.exists(old, variables.directories[old] == volume.hostPath.path),
          JSONPatch{op: "add", path: "/spec/volumes/" + string(number) + "/hostPath/type", value: "DirectoryOrCreate"})
{{- range $vendor := $.Values.relay.vendors }}
{{- range $key, $values := (get $table $vendor).pods }}
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ printf "%s-%s-%s" $name $vendor (replace "/" "-" $key) | quote }}
  labels:
    {{- include "numaplace.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
  {{- /* The policy is evaluated once for each selected node, and only once without a paramRef. */}}
  {{- if or $without (omit $labels "kubernetes.io/os") }}
  paramRef:
    selector:
      matchLabels: {{ toJson $labels }}
      {{- with $without }}
      matchExpressions: {{ toJson . }}
      {{- end }}
    parameterNotFoundAction: Allow
  {{- end }}
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector:
      matchExpressions:
        - {key: {{ $key }}, operator: {{ if $values }}In, values: {{ toJson $values }}{{ else }}Exists{{ end }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
