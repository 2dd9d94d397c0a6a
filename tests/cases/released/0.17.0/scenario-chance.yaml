# Four GPUs on each of two NUMA nodes, and a kubelet whose Topology Manager aligns nothing (its default).
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 128Gi}
    - {id: 1, cpus: "32-63", memory: 128Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, count: 4}
    - {resource: nvidia.com/gpu, numa: 1, count: 4}
steps:
  - create: {name: infer, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1}]}
  - create: {name: train, containers: [{name: main, cpu: 16, memory: 32Gi, nvidia.com/gpu: 2}]}
  - create: {name: tune, containers: [{name: main, cpu: 16, memory: 32Gi, nvidia.com/gpu: 4}]}
