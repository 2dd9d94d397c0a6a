# A node with two NUMA nodes of 64 CPUs, 128 GiB and 4 GPUs each, half full (example 1 of KEP-6007).
node:
  numaNodes:
    - {id: 0, cpus: "0-64", memory: 129Gi}
    - {id: 1, cpus: "65-129", memory: 129Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, count: 4}
    - {resource: nvidia.com/gpu, numa: 1, count: 4}
kubelet:
  topologyManagerPolicy: single-numa-node
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,65"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
placement:
  strategy: most-allocated
  weights: "nvidia.com/gpu=10"
  enforcement: kubelet
allocated:
  - {numa: 0, cpu: 48, memory: 64Gi, nvidia.com/gpu: 1}
  - {numa: 1, cpu: 16, memory: 32Gi, nvidia.com/gpu: 3}
steps:
  - create: {name: infer, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1}]}
  - create: {name: train, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 3}]}
  - create: {name: late, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1}]}
