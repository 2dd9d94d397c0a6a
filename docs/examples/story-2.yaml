# Story 2 of KEP-6007: a batch job joins the busy NUMA node 1, and so leaves NUMA node 0 to a large pod.
# The kubelet alone puts the job on NUMA node 0, and rejects the large pod.
# numaplace steers a pod through the mock device numaplace.io/numa, which a labelled namespace adds (docs/steering.md).
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 64Gi}
    - {id: 1, cpus: "32-63", memory: 64Gi}
kubelet:
  topologyManagerPolicy: single-numa-node
  topologyManagerScope: pod
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,32"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
placement: {goal: pack}
allocated:
  - {numa: 1, cpu: 8, memory: 16Gi}
steps:
  - create: {name: batch, containers: [{name: main, cpu: 8, memory: 16Gi, numaplace.io/numa: 1}]}
  - create: {name: large, containers: [{name: main, cpu: 28, memory: 32Gi, numaplace.io/numa: 1}]}
