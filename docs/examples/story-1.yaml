# Story 1 of KEP-6007: each DPDK pod gets a compute die of its own. The kubelet alone puts all six on NUMA node 0.
# numaplace steers a pod through the mock device numaplace.io/numa, which a labelled namespace adds (docs/steering.md).
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 64Gi, hugepages-1Gi: 16Gi}
    - {id: 1, cpus: "32-63", memory: 64Gi, hugepages-1Gi: 16Gi}
    - {id: 2, cpus: "64-95", memory: 64Gi, hugepages-1Gi: 16Gi}
    - {id: 3, cpus: "96-127", memory: 64Gi, hugepages-1Gi: 16Gi}
    - {id: 4, cpus: "128-159", memory: 64Gi, hugepages-1Gi: 16Gi}
    - {id: 5, cpus: "160-191", memory: 64Gi, hugepages-1Gi: 16Gi}
  devices:
    - {resource: intel.com/sriov_dpdk, numa: 0, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 1, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 2, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 3, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 4, count: 8}
    - {resource: intel.com/sriov_dpdk, numa: 5, count: 8}
kubelet:
  topologyManagerPolicy: single-numa-node
  topologyManagerScope: pod
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0,32"
  reservedMemory:
    - {numaNode: 0, limits: {memory: 1Gi}}
    - {numaNode: 1, limits: {memory: 1Gi}}
placement: {goal: spread}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: upf}
spec:
  replicas: 6
  template:
    spec:
      initContainers:
        - name: prepare
          resources:
            limits: {cpu: 1, memory: 256Mi}
      containers:
        - name: main
          resources:
            limits: {cpu: 4, memory: 2Gi, hugepages-1Gi: 2Gi, intel.com/sriov_dpdk: 1, numaplace.io/numa: 1}
