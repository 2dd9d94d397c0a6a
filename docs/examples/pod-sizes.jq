# Turns a node's scenario into a check of its pods' sizes (docs/steering.md). Each running pod arrives alone on the
# empty node, whose kubelet has the policy single-numa-node, the scope pod and the static managers.
#
#   kubectl numaplace scenario NODE -o json | jq -f pod-sizes.jq | numaplace simulate -

(.node.numaNodes | map(select(.cpus != null and .cpus != "")) | first) as $first

# A static manager needs a reservation. Where the node has no such manager yet, assume a small one.
| def with_static_cpu_manager:
    if .cpuManagerPolicy == "static" then .
    else .cpuManagerPolicy = "static" | .reservedSystemCPUs //= ($first.cpus | tostring | match("\\d+").string) end;

  def with_static_memory_manager:
    if .memoryManagerPolicy == "Static" then .
    else
      del(.systemReserved, .kubeReserved, .evictionHard)
      | .memoryManagerPolicy = "Static"
      | .reservedMemory = [{numaNode: $first.id, limits: {memory: "1Gi"}}]
    end;

  .kubelet |= (with_static_cpu_manager | with_static_memory_manager)
| .kubelet += {topologyManagerPolicy: "single-numa-node", topologyManagerScope: "pod"}
| .steps = [.running[] | {create: del(.holds)}, {delete: "\(.namespace // "default")/\(.name)"}]
| del(.running, .placement)
