# Story 3 of KEP-6007: each database replica gets a NUMA node of its own. The kubelet alone puts all on NUMA node 0.
# numaplace steers a pod through the mock device numaplace.io/numa, which a labelled namespace adds (docs/steering.md).
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 64Gi}
    - {id: 1, cpus: "32-63", memory: 64Gi}
    - {id: 2, cpus: "64-95", memory: 64Gi}
    - {id: 3, cpus: "96-127", memory: 64Gi}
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
kind: StatefulSet
metadata: {name: database}
spec:
  replicas: 4
  template:
    spec:
      initContainers:
        - name: bootstrap # database operators often copy the main container's resources
          resources:
            limits: {cpu: 4, memory: 4Gi}
      containers:
        - name: main
          resources:
            limits: {cpu: 4, memory: 4Gi, numaplace.io/numa: 1}
