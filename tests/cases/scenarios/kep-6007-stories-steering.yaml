# User stories 1 to 3 of KEP-6007 on a stock kubelet whose device plugin decides which topology it publishes.
# Stories 4 and 5 are the worked examples 1 and 2.
id: KEP-6007 user stories
scenario:
  node:
    numaNodes:
      - {id: 0, cpus: "0-16", memory: 64Gi}
      - {id: 1, cpus: "17-33", memory: 64Gi}
      - {id: 2, cpus: "34-50", memory: 64Gi}
      - {id: 3, cpus: "51-67", memory: 64Gi}
    devices:
      - {resource: intel.com/vf, numa: 0, count: 4}
      - {resource: intel.com/vf, numa: 1, count: 4}
      - {resource: intel.com/vf, numa: 2, count: 4}
      - {resource: intel.com/vf, numa: 3, count: 4}
  kubelet: {topologyManagerPolicy: single-numa-node, cpuManagerPolicy: static, reservedSystemCPUs: "0,17,34,51"}
  steps:
    - create: {name: a, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
    - create: {name: b, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
    - create: {name: c, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
    - create: {name: d, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
    - create: {name: e, containers: [{name: c, cpu: 4, memory: 1Gi}]}
variants:
  - id: 1 and 3, nobody applies the strategy
    placement: {enforcement: off}
    expect: {a: {numa: [0]}, b: {numa: [0]}, c: {numa: [0]}, d: {numa: [0]}, e: {numa: [1]}}
  - id: 1 and 3, in the kubelet
    placement: {strategy: least-allocated, enforcement: kubelet}
    expect: {a: {numa: [0]}, b: {numa: [1]}, c: {numa: [2]}, d: {numa: [3]}, e: {numa: [0]}}
  - id: 1 and 3, steering
    placement: {strategy: least-allocated, enforcement: steering}
    expect: {a: {numa: [0]}, b: {numa: [1], cpu_nodes: [1], device_nodes: [1]}, c: {numa: [2]}, d: {numa: [3]}, e: {numa: [0]}}
  - id: 1 without devices, which nothing steers without the marker
    placement: {strategy: least-allocated, enforcement: steering}
    steps:
      - create: {name: a, containers: [{name: c, cpu: 4, memory: 1Gi}]}
      - create: {name: b, containers: [{name: c, cpu: 4, memory: 1Gi}]}
    expect: {a: {numa: [0]}, b: {numa: [0]}}
  - id: 1 under best-effort
    kubelet: {topologyManagerPolicy: best-effort}
    placement:
      strategy: least-allocated
      enforcement: steering
    expect: {a: {numa: [0]}, b: {numa: [1]}, c: {numa: [2]}, d: {numa: [3]}}
  - id: 2, in the kubelet
    placement: {strategy: most-allocated, weights: "cpu=0", enforcement: kubelet}
    steps: &leaving
      - create: {name: a, containers: [{name: c, cpu: 13, memory: 1Gi, intel.com/vf: 1}]}
      - create: {name: b, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
      - create: {name: c, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
      - delete: a
      - create: {name: d, containers: [{name: c, cpu: 4, memory: 1Gi, intel.com/vf: 1}]}
    expect: {a: {numa: [0]}, b: {numa: [1]}, c: {numa: [1]}, d: {numa: [1]}}
  - id: 2, steering
    placement:
      strategy: most-allocated
      weights: "cpu=0"
      enforcement: steering
    steps: *leaving
    expect: {a: {numa: [0]}, b: {numa: [1]}, c: {numa: [1]}, d: {numa: [1], cpu_nodes: [1], device_nodes: [1]}}
