# Four NUMA nodes with 32 CPUs and 8 VFs each, unevenly used (example 2 of KEP-6007), on a stock kubelet.
node:
  numaNodes:
    - {id: 0, cpus: "0-32", memory: 129Gi}
    - {id: 1, cpus: "33-65", memory: 129Gi}
    - {id: 2, cpus: "66-98", memory: 129Gi}
    - {id: 3, cpus: "99-131", memory: 129Gi}
  devices:
    - {resource: intel.com/vf, numa: 0, count: 8}
    - {resource: intel.com/vf, numa: 1, count: 8}
    - {resource: intel.com/vf, numa: 2, count: 8}
    - {resource: intel.com/vf, numa: 3, count: 8}
kubelet:
  topologyManagerPolicy: single-numa-node
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,33,66,99"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
    - {numaNode: 2, limits: {memory: 1Gi}}
    - {numaNode: 3, limits: {memory: 1Gi}}
placement:
  strategy: least-allocated
  weights: "cpu=0,memory=0"
  enforcement: gate
allocated:
  - {numa: 0, cpu: 8, memory: 32Gi, intel.com/vf: 6}
  - {numa: 1, cpu: 24, memory: 96Gi, intel.com/vf: 2}
  - {numa: 2, cpu: 16, memory: 64Gi, intel.com/vf: 4}
  - {numa: 3, cpu: 16, memory: 64Gi, intel.com/vf: 4}
steps:
  - create: {name: upf-1, containers: [{name: main, cpu: 2, memory: 4Gi, intel.com/vf: 1}]}
  - create: {name: upf-2, containers: [{name: main, cpu: 6, memory: 8Gi, intel.com/vf: 2}]}
  - create: {name: upf-3, containers: [{name: main, cpu: 2, memory: 4Gi, intel.com/vf: 1}]}
