# Makes vendors' device plugins register with numaplace, on labelled nodes only (docs/older-clusters.md).
# The API server changes the hostPaths of each new plugin pod, so DaemonSets and operators stay as they are.
# helm uninstall does not remove it: with the chart, prefer its value relay.vendors.
# Needs Kubernetes 1.36 or newer. Applying this file changes nothing until a node has both labels of a binding below:
#
#   kubectl apply -f redirect-vendor-plugins.yaml
#   kubectl label node worker-1 numaplace.io/enabled=true numaplace.io/relay-nvidia=true
#   kubectl delete pod -A -l app=nvidia-device-plugin-daemonset --field-selector spec.nodeName=worker-1
#
# With another nodeLabel in the chart, replace numaplace.io/enabled. With another relay.directory, edit "directories".
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: numaplace-redirect-vendor-plugins
spec:
  # After an error the pod registers with the kubelet. Fail would block the plugin's pods on all nodes.
  failurePolicy: Ignore
  reinvocationPolicy: IfNeeded
  # The policy is evaluated once for each node that a binding selects. A binding without paramRef redirects all nodes.
  paramKind: {apiVersion: v1, kind: Node}
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
        scope: "*"
  matchConditions:
    # A DaemonSet's pod is not scheduled yet, but its only node selector term names its node.
    - name: pod-is-for-this-node
      expression: >-
        params == null || object.spec.?nodeName.orValue("") == params.metadata.name ||
        object.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution.?nodeSelectorTerms
        .optMap(terms, terms.size() == 1 && terms[0].?matchFields.orValue([]).exists(field,
        field.key == "metadata.name" && field.operator == "In" && field.values == [params.metadata.name]))
        .orValue(false)
    # Other pods with the same labels, such as DRA drivers, need the kubelet's plugins_registry.
    - name: pod-is-a-device-plugin
      expression: >-
        object.spec.?volumes.orValue([]).exists(volume, has(volume.hostPath) &&
        volume.hostPath.path in ["/var/lib/kubelet/device-plugins", "/var/lib/kubelet/device-plugins/"])
  variables:
    - name: directories
      expression: >-
        {"/var/lib/kubelet/device-plugins": "/var/lib/numaplace/device-plugins",
        "/var/lib/kubelet/device-plugins/": "/var/lib/numaplace/device-plugins",
        "/var/lib/kubelet/plugins_registry": "/var/lib/numaplace/plugins_registry",
        "/var/lib/kubelet/plugins_registry/": "/var/lib/numaplace/plugins_registry"}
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
---
# The SR-IOV network operator, and the plugin's own manifest.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-vendor-plugins}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-sriov: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchExpressions: [{key: app, operator: In, values: [sriov-device-plugin, sriovdp]}]}
---
# NVIDIA's GPU operator.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-nvidia-operator}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-nvidia: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchLabels: {app: nvidia-device-plugin-daemonset}}
---
# NVIDIA's Helm chart.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-nvidia-chart}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-nvidia: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchLabels: {app.kubernetes.io/name: nvidia-device-plugin}}
---
# NVIDIA's manifest.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-nvidia-manifest}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-nvidia: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchLabels: {name: nvidia-device-plugin-ds}}
---
# AMD's GPU operator.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-amd-operator}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-amd: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchExpressions: [{key: daemonset-name, operator: Exists}]}
---
# AMD's manifest and Helm chart.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-amd}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-amd: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchExpressions: [{key: name, operator: In, values: [amdgpu-dp-ds, amd-gpu-dp-ds]}]}
---
# Intel's GPU plugin, with or without its operator. For any other plugin, copy this binding and change the labels.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: numaplace-redirect-intel}
spec:
  policyName: numaplace-redirect-vendor-plugins
  paramRef:
    selector: {matchLabels: {numaplace.io/enabled: "true", numaplace.io/relay-intel: "true"}}
    parameterNotFoundAction: Allow
  matchResources:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {matchLabels: {app: intel-gpu-plugin}}
