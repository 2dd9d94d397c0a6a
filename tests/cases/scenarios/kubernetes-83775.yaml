# Pods that ask for no request that depends on NUMA nodes are admitted under every policy.
id: kubernetes#83775
scenario:
  node:
    numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}, {id: 1, cpus: "4-7", memory: 8Gi}]
    devices: [{resource: intel.com/vf, numa: 0, count: 1}]
  kubelet:
    cpuManagerPolicy: static
    memoryManagerPolicy: Static
    reservedSystemCPUs: "0"
    reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]
  steps:
    - create: {name: best-effort, containers: [{name: c}]}
    - create: {name: burstable, containers: [{name: c, requests: {cpu: 100m}, limits: {cpu: 2, memory: 1Gi}}]}
    - create: {name: guaranteed, containers: [{name: c, cpu: 500m, memory: 64Mi}]}
variants:
  - {id: single-numa-node, kubelet: {topologyManagerPolicy: single-numa-node}, expect: {best-effort: {numa: null}, burstable: {numa: null}, guaranteed: {numa: [0], cpus: ""}}}
  - {id: restricted, kubelet: {topologyManagerPolicy: restricted}, expect: {best-effort: {numa: [0, 1]}, burstable: {numa: [0, 1]}, guaranteed: {numa: [0]}}}
