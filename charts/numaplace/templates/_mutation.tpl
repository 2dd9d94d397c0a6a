{{/*
New pods get the marker and the affinity from MutatingAdmissionPolicies, or else from the gate's webhook. The CEL here
serves both, so it must compile on Kubernetes 1.30, and without variables.
*/}}

{{/*
The name of the gate's MutatingWebhookConfiguration; nothing if the chart renders none. The API server calls
configurations in the order of their names, and this one must see the changes of all others.
*/}}
{{- define "numaplace.mutatingWebhook" -}}
{{- if and (include "numaplace.gate.enabled" .) (not (include "numaplace.policyApi" .)) -}}
{{- if or (include "numaplace.injectsMarker" .) (include "numaplace.fitLabels" .) -}}
zzzzz-{{ include "numaplace.gate.clusterName" . }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Whether a scheduler chooses the pod's node. */}}
{{- define "numaplace.cel.isScheduled" -}}
object.spec.?nodeName.orValue("") == "" &&
!object.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == "DaemonSet")
{{- end -}}

{{/*
Whether the pod prefers some nodes by itself. The scheduler adds up scores, so even a term of weight 1 could outvote
that. The order of required terms is a preference too: Karpenter tries them one after the other.
*/}}
{{- define "numaplace.cel.hasOwnPreference" -}}
object.metadata.?annotations[?"kueue.x-k8s.io/podset-preferred-topology"].orValue("") != "" ||
dyn(object.spec).?topologySpreadConstraints.orValue([]).exists(one, one.whenUnsatisfiable == "ScheduleAnyway") ||
["nodeAffinity", "podAffinity", "podAntiAffinity"].exists(kind,
  size(dyn(object.spec).?affinity[?kind].?preferredDuringSchedulingIgnoredDuringExecution.orValue([])) > 0) ||
size(dyn(object.spec).?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution
  .?nodeSelectorTerms.orValue([])) > 1
{{- end -}}

{{- define "numaplace.cel.isGuaranteed" -}}
(dyn(object.spec).containers + dyn(object.spec).?initContainers.orValue([])).all(each, ["cpu", "memory"].all(key,
  each.?resources.?limits[?key].orValue("0") != "0" &&
  quantity(each.resources.limits[key]) == quantity(each.resources.?requests[?key].orValue("0"))))
{{- end -}}

{{/*
Whether the pod is Guaranteed, or may become so if a LimitRange adds the missing limits. Such a LimitRange has already
given both limits to the pod's own containers.
*/}}
{{- define "numaplace.cel.mayBeGuaranteed" -}}
object.spec.containers.exists(each, ["cpu", "memory"].all(key, each.?resources.?limits[?key].hasValue())) &&
(object.spec.containers + object.spec.?initContainers.orValue([])).all(each, ["cpu", "memory"].all(key,
  !each.?resources.?limits[?key].hasValue() ||
  quantity(each.resources.limits[key]) == quantity(each.resources.?requests[?key].orValue("0"))))
{{- end -}}

{{/* Whether the resource `name` has a domain, and none of the prefixes of gate.markerIgnores. */}}
{{- define "numaplace.cel.isDevice" -}}
name.contains("/")
{{- range (include "numaplace.gate" . | fromJson).markerIgnores }} && !name.startsWith({{ toJson . }}){{ end }}
{{- end -}}

{{/*
(list ROOT GUARANTEED) -> whether the container `c` needs the marker, as in numaplace.core.model.marker: it has a
device, or whole CPUs or hugepages in a Guaranteed pod. GUARANTEED is an expression.
*/}}
{{- define "numaplace.cel.needsMarker" -}}
c.?resources.?limits.hasValue() && !("numaplace.io/numa" in c.resources.limits) &&
c.resources.limits.exists(name, c.resources.limits[name] != "0" && (
  {{ include "numaplace.cel.isDevice" (index . 0) }} && !name.contains("kubernetes.io/") ||
  (name.startsWith("hugepages-") || name == "cpu" && quantity(c.resources.limits[name]).isInteger()) &&
  {{- index . 1 | nindent 2 }}))
{{- end -}}

{{/*
Whether the pod gets no marker for the sake of its data, as in is_spared of numaplace.core.model.marker and keeps_data
of numaplace.core.model.volumes. This is no match condition: a later webhook may add a device or a claim, and the API
server repeats only the mutations that have matched.
*/}}
{{- define "numaplace.cel.isSpared" -}}
object.spec.?restartPolicy.orValue("Always") == "Always" &&
!object.metadata.?ownerReferences.orValue([]).exists(owner,
  owner.?controller.orValue(false) && owner.kind in ["ReplicaSet", "ReplicationController"]) &&
[dyn(object.spec).?volumes.orValue([])].exists(volumes, size(volumes) > 1024 ||
  volumes.exists(v, (has(v.ephemeral) || has(v.emptyDir) && v.emptyDir.?medium.orValue("") == "") &&
    !v.?name.orValue("").matches("^(istio-|credential-socket|workload-certs|workload-socket|linkerd-)")) &&
  !volumes.exists(v, has(v.persistentVolumeClaim) && !v.persistentVolumeClaim.?readOnly.orValue(false))) &&
!(dyn(object.spec).containers + dyn(object.spec).?initContainers.orValue([])).exists(c,
  c.?resources.?limits.hasValue() && c.resources.limits.exists(name, c.resources.limits[name] != "0" && (
    name == "numaplace.io/numa" || {{ include "numaplace.cel.isDevice" . }} && !name.contains("kubernetes.io/"))))
{{- end -}}

{{- define "numaplace.marker.matchConditions" -}}
# A pod with nodeName gets no turn, and a DaemonSet must also run on nodes without the marker.
- name: pod-is-scheduled
  expression: >-
    {{- include "numaplace.cel.isScheduled" . | nindent 4 }}
- name: pod-has-not-opted-out
  expression: >-
    !(object.metadata.?labels[?"numaplace.io/inject-marker"].orValue("").lowerAscii() in ["false", "no", "off", "0", "disabled"])
- name: pod-is-for-linux
  expression: >-
    object.spec.?os.?name.orValue("") != "windows" &&
    object.spec.?nodeSelector[?"kubernetes.io/os"].orValue("") != "windows"
{{- end -}}

{{/* (list NEW OLD KEYS) -> whether two objects are equal except for these keys. NEW and OLD are expressions. */}}
{{- define "numaplace.cel.equalExcept" -}}
{{- $new := index . 0 -}}
{{- $old := index . 1 -}}
[dyn({{ $new }}), dyn({{ $old }})].all(side, side.all(key, key in {{ index . 2 | toJson }} || dyn({{ $new }})[?key] == dyn({{ $old }})[?key]))
{{- end -}}
