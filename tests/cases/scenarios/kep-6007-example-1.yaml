# Worked example 1: weights decide which resource's use matters, the strategy in which direction.
id: KEP-6007 example 1
scenario:
  node:
    numaNodes: [{id: 0, cpus: "0-64", memory: 129Gi}, {id: 1, cpus: "65-129", memory: 129Gi}]
    devices: [{resource: nvidia.com/gpu, numa: 0, count: 4}, {resource: nvidia.com/gpu, numa: 1, count: 4}]
  kubelet:
    topologyManagerPolicy: single-numa-node
    topologyManagerScope: pod
    cpuManagerPolicy: static
    memoryManagerPolicy: Static
    reservedSystemCPUs: "0,65"
    reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}, {numaNode: 1, limits: {memory: 1Gi}}]
  allocated:
    - {numa: 0, cpu: 48, memory: 64Gi, nvidia.com/gpu: 1}
    - {numa: 1, cpu: 16, memory: 32Gi, nvidia.com/gpu: 3}
  steps:
    - create: {name: p, containers: [{name: c, cpu: 8, memory: 16Gi, nvidia.com/gpu: 1}]}
variants:
  - id: unset
    placement: {strategy: most-allocated, enforcement: kubelet}
    expect: {p: {numa: [0], scores: [50, 41], structural: [0], rule: score}}
  - id: gpu=10
    placement: {strategy: most-allocated, weights: "nvidia.com/gpu=10", enforcement: kubelet}
    expect: {p: {numa: [1], scores: [31, 66], structural: [0], rule: score}}
  - id: cpu=3,memory=1,gpu=6
    placement: {strategy: most-allocated, weights: "cpu=3,memory=1,nvidia.com/gpu=6", enforcement: kubelet}
    expect: {p: {numa: [1], scores: [42, 55], structural: [0], rule: score}}
  - id: cpu=5,gpu=5
    placement: {strategy: most-allocated, weights: "cpu=5,nvidia.com/gpu=5", enforcement: kubelet}
    expect: {p: {numa: [0], scores: [50, 47], structural: [0], rule: score}}
  - id: gpu=10,cpu=0
    placement: {strategy: most-allocated, weights: "nvidia.com/gpu=10,cpu=0", enforcement: kubelet}
    expect: {p: {numa: [1], scores: [27, 70], structural: [0], rule: score}}
  - id: all=100
    placement: {strategy: most-allocated, weights: "cpu=100,memory=100,nvidia.com/gpu=100", enforcement: kubelet}
    expect: {p: {numa: [0], scores: [50, 41], structural: [0], rule: score}}
  - id: gpu=10 least-allocated
    placement: {strategy: least-allocated, weights: "nvidia.com/gpu=10", enforcement: kubelet}
    expect: {p: {numa: [0], scores: [31, 66], structural: [0], rule: score}}
  # A stock kubelet whose plugin withholds topology.
  - id: unset steering
    placement:
      strategy: most-allocated
      weights: ""
      enforcement: steering
    expect: {p: {numa: [0], cpu_nodes: [0], device_nodes: [0]}}
  - id: gpu=10 steering
    placement:
      strategy: most-allocated
      weights: "nvidia.com/gpu=10"
      enforcement: steering
    expect: {p: {numa: [1], cpu_nodes: [1], device_nodes: [1]}}
  - id: cpu=3,memory=1,gpu=6 steering
    placement:
      strategy: most-allocated
      weights: "cpu=3,memory=1,nvidia.com/gpu=6"
      enforcement: steering
    expect: {p: {numa: [1], cpu_nodes: [1], device_nodes: [1]}}
  - id: cpu=5,gpu=5 steering
    placement:
      strategy: most-allocated
      weights: "cpu=5,nvidia.com/gpu=5"
      enforcement: steering
    expect: {p: {numa: [0], cpu_nodes: [0], device_nodes: [0]}}
  - id: gpu=10,cpu=0 steering
    placement:
      strategy: most-allocated
      weights: "nvidia.com/gpu=10,cpu=0"
      enforcement: steering
    expect: {p: {numa: [1], cpu_nodes: [1], device_nodes: [1]}}
  - id: all=100 steering
    placement:
      strategy: most-allocated
      weights: "cpu=100,memory=100,nvidia.com/gpu=100"
      enforcement: steering
    expect: {p: {numa: [0], cpu_nodes: [0], device_nodes: [0]}}
  - id: gpu=10 least-allocated steering
    placement:
      strategy: least-allocated
      weights: "nvidia.com/gpu=10"
      enforcement: steering
    expect: {p: {numa: [0], cpu_nodes: [0], device_nodes: [0]}}
