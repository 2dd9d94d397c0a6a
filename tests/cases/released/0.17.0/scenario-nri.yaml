# Example 1 of KEP-6007 on a kubelet whose policies are all none: numaplace gives CPUs and memory, too.
node:
  numaNodes:
    - {id: 0, cpus: "0-64", memory: 129Gi}
    - {id: 1, cpus: "65-129", memory: 129Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, count: 4}
    - {resource: nvidia.com/gpu, numa: 1, count: 4}
kubelet:
  reservedSystemCPUs: "0,65"
placement:
  strategy: most-allocated
  weights: "nvidia.com/gpu=10"
  enforcement: nri
  nri: {memory: prefer}
allocated:
  - {numa: 0, cpu: 48, memory: 64Gi, nvidia.com/gpu: 1}
  - {numa: 1, cpu: 16, memory: 32Gi, nvidia.com/gpu: 3}
steps:
  - create: {name: infer, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1}]}
  - create: {name: train, containers: [{name: main, cpu: 8, memory: 16Gi, nvidia.com/gpu: 3}]}
  - create: {name: big, containers: [{name: main, cpu: 42, memory: 16Gi}]}
