# Story 5 and example 2 of KEP-6007, with hugepages: the pod goes to NUMA node 1, which has the most free VFs.
# If CPUs and memory count, or the hugepages do, it goes to NUMA node 0, which has the fewest.
# numaplace steers a pod through the mock device numaplace.io/numa, which a labelled namespace adds (docs/steering.md).
node:
  numaNodes:
    - {id: 0, cpus: "0-32", memory: 145Gi, hugepages-1Gi: 16Gi}
    - {id: 1, cpus: "33-65", memory: 145Gi, hugepages-1Gi: 16Gi}
    - {id: 2, cpus: "66-98", memory: 145Gi, hugepages-1Gi: 16Gi}
    - {id: 3, cpus: "99-131", memory: 145Gi, hugepages-1Gi: 16Gi}
  devices:
    - {resource: intel.com/sriov_dpdk, numa: 0, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 1, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 2, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 3, count: 8}
kubelet:
  topologyManagerPolicy: single-numa-node
  topologyManagerScope: pod
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,33,66,99"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
    - {numaNode: 2, limits: {memory: 1Gi}}
    - {numaNode: 3, limits: {memory: 1Gi}}
placement:
  goal: spread
  weights: cpu=0,memory=0,hugepages-1Gi=0,hugepages-2Mi=0
allocated:
  - {numa: 0, cpu: 8, memory: 32Gi, hugepages-1Gi: 2Gi, intel.com/sriov_dpdk: 6}
  - {numa: 1, cpu: 24, memory: 96Gi, hugepages-1Gi: 12Gi, intel.com/sriov_dpdk: 2}
  - {numa: 2, cpu: 16, memory: 64Gi, hugepages-1Gi: 8Gi, intel.com/sriov_dpdk: 4}
  - {numa: 3, cpu: 16, memory: 64Gi, hugepages-1Gi: 8Gi, intel.com/sriov_dpdk: 4}
steps:
  - create:
      name: upf
      containers: [{name: main, cpu: 2, memory: 4Gi, hugepages-1Gi: 2Gi, intel.com/sriov_dpdk: 1, numaplace.io/numa: 1}]
