# Splits a device plugin's DaemonSet in two (docs/older-clusters.md, "Without the admission policy"): the original leaves the
# nodes with numaplace.io/enabled=true, and a copy, NAME-numaplace, runs there and registers with numaplace.
#
#   kubectl -n NAMESPACE get daemonset NAME -o json | jq -f split-daemonset.jq | kubectl apply -f -
#
# Not for a DaemonSet of an operator, which would undo the change. Run it again after each upgrade of the plugin.

"numaplace.io/enabled" as $key
| "true" as $value
| {
    "/var/lib/kubelet/device-plugins": "/var/lib/numaplace/device-plugins",
    "/var/lib/kubelet/plugins_registry": "/var/lib/numaplace/plugins_registry"
  } as $directories

# Node selector terms are alternatives, so each gets the condition.
| def on_nodes($operator):
    .spec.template.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms |=
      (. // [{}] | map(.matchExpressions |=
        (. // [] | map(select(.key != $key))) + [{key: $key, operator: $operator, values: [$value]}]));

  def redirected:
    .spec.template.spec.volumes |=
      map($directories[.hostPath.path // "" | rtrimstr("/")] as $path
        | if $path then .hostPath = {path: $path, type: "DirectoryOrCreate"} else . end);

  del(.status, .metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"])
| .metadata |= {name, namespace, labels: (.labels // {}), annotations: (.annotations // {})}
| on_nodes("NotIn"),
  (on_nodes("In")
    | redirected
    | .metadata |= {name: (.name + "-numaplace"), namespace}
    | (.spec.selector.matchLabels, .spec.template.metadata.labels)["numaplace.io/redirected"] = "true")
