{{- $goal := include "numaplace.fitLabels" . }}
{{- $api := include "numaplace.policyApi" . }}
{{- if and $goal $api }}
{{- $name := printf "%s-affinity" (include "numaplace.clusterRoleName" .) }}
{{- $preferred := "preferredDuringSchedulingIgnoredDuringExecution" }}
# The same terms as numaplace.core.scheduling.affinity. Kubernetes 1.34 has no flatten(), distinct() or sort().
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
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: has-extended-resources
      expression: >-
        [dyn(object.spec).containers, dyn(object.spec).?initContainers.orValue([])].exists(list,
        list.exists(c, c.?resources.?limits.orValue({}).exists(name, name.contains("/"))))
    - name: scheduler-chooses-the-node
      expression: >-
        object.spec.?nodeName.orValue("") == "" &&
        !object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == "DaemonSet")
    # Added terms would dilute the pod's own, and `kubectl apply` of the same Pod would then fail. The terms of an
    # earlier invocation are replaced.
    - name: has-no-preference-of-its-own
      expression: >-
        size(object.spec.?affinity.?podAffinity.?{{ $preferred }}.orValue([])) == 0 &&
        size(object.spec.?affinity.?podAntiAffinity.?{{ $preferred }}.orValue([])) == 0 &&
        object.spec.?affinity.?nodeAffinity.?{{ $preferred }}.orValue([]).all(term,
        term.weight <= 13 && has(term.preference.matchExpressions) && !has(term.preference.matchFields) &&
        term.preference.matchExpressions.all(e, e.key.matches("{{ include "numaplace.fitLabels.keys" . }}")))
    # Karpenter would drop all required terms but the last before it drops a preferred term.
    - name: has-no-alternative-requirements
      expression: >-
        size(object.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution
        .?nodeSelectorTerms.orValue([])) < 2
  variables:
    - name: containers
      expression: dyn(object.spec).?initContainers.orValue([]) + dyn(object.spec).containers
    - name: limits
      expression: variables.containers.map(c, c.?resources.?limits.orValue({}))
    # Whether a container still runs when the next one starts.
    - name: stays
      expression: >-
        variables.containers.transformList(i, c,
        i >= size(object.spec.?initContainers.orValue([])) || c.?restartPolicy.orValue("") == "Always")
    - name: exclusiveCPUs
      expression: >-
        size(dyn(object.spec).?resources.orValue({})) == 0 &&
        variables.containers.all(c, ["cpu", "memory"].all(name, c.?resources.?limits[?name].orValue("0") != "0" &&
        quantity(c.resources.limits[name]) == quantity(c.resources.?requests[?name].orValue("0"))))
    - name: named
      expression: >-
        variables.limits.map(limits, limits.filter(name, limits[name] != "0" && name.matches("^[^/]{1,231}/") &&
        !name.contains("kubernetes.io/") && !name.startsWith("numaplace.io/")).join(",")).join(",").split(",")
    - name: distinct
      expression: variables.named.transformList(i, name, name != "" && variables.named.indexOf(name) == i, name)
    # The first four by name.
    - name: devices
      expression: >-
        [0, 1, 2, 3].map(rank, rank < size(variables.distinct),
        variables.distinct.filter(name, size(variables.distinct.filter(other, other < name)) == rank)[0])
    # By resource, the whole amount of each container.
    - name: amounts
      expression: >-
        (variables.devices + ["cpu"]).transformMapEntry(i, name, {name: variables.limits.map(limits,
        name in limits && quantity(limits[name]).isInteger() ? quantity(limits[name]).asInteger() : 0)})
    # By resource, the most that the pod needs at once.
    - name: needs
      expression: >-
        variables.amounts.transformMap(name, amounts, amounts.transformList(i, amount,
        ([int(amount)] + amounts.transformList(j, earlier, j < i && variables.stays[j], int(earlier))).sum()).max())
    - name: cpus
      expression: 'variables.exclusiveCPUs ? [int(variables.needs["cpu"]), 999].min() : 0'
    # By device resource: the keys without their first part, the count, and the ends of the keys for CPUs.
    - name: keys
      expression: variables.devices.map(name, "." + string(name).replace("/", ".numaplace.io/"))
    - name: counts
      expression: variables.devices.map(name, [int(variables.needs[name]), 16].min())
    {{- range $name, $pods := dict "beside" 1 "besideTwo" 2 }}
    - name: {{ $name }}
      expression: >-
        variables.counts.transformList(i, count,
        string([1, 2, 4].filter(step, step <= {{ $pods }} * count).max()) + variables.keys[i])
    {{- end }}
    - name: weight
      expression: '1 + (size(variables.devices) - 1) * (variables.cpus > 0 ? 4 : 1)'
    # Each term as its weight and its labels. A label has an operator and an amount, and is left out if that is 0.
    - name: terms
      {{- $kinds := eq $goal "pack" | ternary (list "free" "leftover") (list "free") }}
      expression: >-
        size(variables.devices) == 0 ?
        [0].map(i, variables.cpus > 0 && variables.limits.exists(limits, limits[?"numaplace.io/numa"].orValue("0") != "0"),
        [dyn(1), dyn([[dyn("free.numaplace.io/cpu"), dyn("Gt"), dyn(variables.cpus)]])]) :
        {{- range $i := until 4 }}
        {{- $count := printf "dyn(variables.counts[%d])" $i }}
        {{- $free := printf `[dyn("free" + variables.keys[%d]), dyn("Gt"), %s]` $i $count }}
        {{- $cpus := printf `[dyn("cpus-" + variables.beside[%d]), dyn("Gt"), dyn(variables.cpus)]` $i }}
        {{ if $i }}+ {{ end }}{{ toJson $kinds }}.map(kind, size(variables.devices) > {{ $i }},
        [dyn(kind == "free" ? variables.weight : 1),
        dyn([[dyn(kind + variables.keys[{{ $i }}]), dyn("Gt"), {{ $count }}], {{ $cpus }}])])
        {{- if ne $goal "pack" }}
        + [2].map(pods, size(variables.devices) > {{ $i }} && variables.cpus > 0, [dyn(1), dyn([{{ $free }},
        [dyn("cpus-" + variables.besideTwo[{{ $i }}]), dyn("Gt"), dyn([pods * variables.cpus, 999].min())]])])
        {{- end }}
        + ["free", "cpus-", "mincpu-"].map(kind, size(variables.devices) > {{ $i }} && variables.cpus > 0,
        [dyn(1), dyn([{{ $free }}, {{ $cpus }}, kind == "free" ?
        [dyn(kind + variables.keys[{{ $i }}]), dyn("In"), {{ $count }}] :
        [dyn(kind + variables.beside[{{ $i }}]), dyn("In"), dyn(variables.cpus)]])])
        {{- end }}
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          size(variables.terms) == 0 ? [] :
          (has(object.spec.affinity) ? [] : [JSONPatch{op: "add", path: "/spec/affinity", value: {}}]) +
          (object.spec.?affinity.?nodeAffinity.hasValue() ? [] :
          [JSONPatch{op: "add", path: "/spec/affinity/nodeAffinity", value: {}}]) +
          [JSONPatch{op: "add", path: "/spec/affinity/nodeAffinity/{{ $preferred }}",
          value: variables.terms.map(term, {"weight": dyn(term[0]), "preference": dyn({"matchExpressions":
          term[1].map(label, label[2] > 0, {"key": dyn(label[0]), "operator": dyn(label[1]),
          "values": dyn([string(label[2] - (label[1] == "Gt" ? 1 : 0))])})})})}]
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
{{- end }}
