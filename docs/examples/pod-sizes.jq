# Turns a node's scenario into a check of its pods' sizes. The running pods arrive one after another on the empty
# node, whose kubelet has the policy single-numa-node, the scope pod and the static managers.
# Prefer `kubectl numaplace kubelet-config NODE` (docs/kubelet.md), which also checks that the kubelet would start.
#
#   kubectl numaplace scenario NODE -o json | jq -f pod-sizes.jq | numaplace simulate -
#
# To check other settings, give jq only those that change. The node's other settings then stay:
#
#   jq --argjson change '{"topologyManagerPolicy": "restricted"}' -f pod-sizes.jq

($ARGS.named.change // {
  topologyManagerPolicy: "single-numa-node",
  topologyManagerScope: "pod",
  cpuManagerPolicy: "static",
  memoryManagerPolicy: "Static"
}) as $change
| (.node.numaNodes | map(select(.cpus != null and .cpus != ""))) as $withCpus

# A static manager needs a reservation. Where the node has no such manager yet and the change reserves nothing for it,
# assume one CPU and 1 GiB on each NUMA node.
| def with_static_cpu_manager:
    if .cpuManagerPolicy == "static" or $change.cpuManagerPolicy != "static" then .
    elif $change.systemReserved.cpu or $change.kubeReserved.cpu then .
    else
      .cpuManagerPolicy = "static"
      | .reservedSystemCPUs //= ($withCpus | map(.cpus | tostring | match("\\d+").string) | join(","))
    end;

  def with_static_memory_manager:
    if .memoryManagerPolicy == "Static" or $change.memoryManagerPolicy != "Static" or $change.reservedMemory then .
    else
      del(.systemReserved, .kubeReserved, .evictionHard)
      | .memoryManagerPolicy = "Static"
      | .reservedMemory = [$withCpus[] | select(.memory != null) | {numaNode: .id, limits: {memory: "1Gi"}}]
    end;

  .kubelet |= (with_static_cpu_manager | with_static_memory_manager)
| .kubelet += $change
| .steps = [.running[] | {create: del(.holds)}]
| del(.running, .placement)
