# Story 4 and example 1 of KEP-6007: the pod takes the last GPU of NUMA node 1, and leaves three together on node 0.
# Without the weight, the CPUs outvote the GPUs, and it goes to NUMA node 0.
# numaplace steers a pod through the mock device numaplace.io/numa, which a labelled namespace adds (docs/steering.md).
node:
  numaNodes:
    - {id: 0, cpus: "0-64", memory: 129Gi}
    - {id: 1, cpus: "65-129", memory: 129Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, count: 4}
    - {resource: nvidia.com/gpu, numa: 1, count: 4}
kubelet:
  topologyManagerPolicy: single-numa-node
  topologyManagerScope: pod
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,65"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
placement:
  goal: pack
  weights: nvidia.com/gpu=10
allocated:
  - {numa: 0, cpu: 48, memory: 64Gi, nvidia.com/gpu: 1}
  - {numa: 1, cpu: 16, memory: 32Gi, nvidia.com/gpu: 3}
steps:
  - create: {name: infer, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1, numaplace.io/numa: 1}]}
