# Worked example 2: with CPU and memory in the average the node with the fewest free VFs wins.
id: KEP-6007 example 2
scenario:
  node:
    numaNodes:
      - {id: 0, cpus: "0-32", memory: 129Gi}
      - {id: 1, cpus: "33-65", memory: 129Gi}
      - {id: 2, cpus: "66-98", memory: 129Gi}
      - {id: 3, cpus: "99-131", memory: 129Gi}
    devices:
      - {resource: intel.com/sriov-nic, numa: 0, count: 8}
      - {resource: intel.com/sriov-nic, numa: 1, count: 8}
      - {resource: intel.com/sriov-nic, numa: 2, count: 8}
      - {resource: intel.com/sriov-nic, numa: 3, count: 8}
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
  allocated:
    - {numa: 0, cpu: 8, memory: 32Gi, intel.com/sriov-nic: 6}
    - {numa: 1, cpu: 24, memory: 96Gi, intel.com/sriov-nic: 2}
    - {numa: 2, cpu: 16, memory: 64Gi, intel.com/sriov-nic: 4}
    - {numa: 3, cpu: 16, memory: 64Gi, intel.com/sriov-nic: 4}
  steps:
    - create: {name: p, containers: [{name: c, cpu: 2, memory: 4Gi, intel.com/sriov-nic: 1}]}
    - create: {name: q, containers: [{name: c, cpu: 2, memory: 4Gi}]}
variants:
  - id: unset
    placement: {strategy: least-allocated, enforcement: kubelet}
    expect: {p: {numa: [0], scores: [41, 58, 50, 50], rule: score}}
  - id: cpu=0,memory=0
    placement: {strategy: least-allocated, weights: "cpu=0,memory=0", enforcement: kubelet}
    expect:
      p: {numa: [1], scores: [75, 25, 50, 50], structural: [0], rule: score}
      q: {numa: [0], scores: [0, 0, 0, 0], rule: lowest-id}   # nothing scored: the structural rule
  - id: unset steering
    placement:
      strategy: least-allocated
      weights: ""
      enforcement: steering
    expect: {p: {numa: [0], cpu_nodes: [0], device_nodes: [0]}, q: {numa: [0]}}
  - id: cpu=0,memory=0 steering
    placement:
      strategy: least-allocated
      weights: "cpu=0,memory=0"
      enforcement: steering
    expect: {p: {numa: [1], cpu_nodes: [1], device_nodes: [1]}, q: {numa: [0]}}
