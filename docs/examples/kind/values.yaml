# Adapts ../values.yaml to the kind cluster. Real nodes need none of this.
image: {repository: numaplace, tag: try, pullPolicy: Never}
# The NUMA nodes of cluster.yaml, over those of the machine. A kernel without NUMA has no directory
# system/node to mount over, so they cover its parent.
extraVolumes:
  - {name: numa, hostPath: {path: /numa}}
extraVolumeMounts:
  - {name: numa, mountPath: /host/sys/devices/system, readOnly: true}
