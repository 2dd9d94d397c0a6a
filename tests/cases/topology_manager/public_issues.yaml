# Public reports that a merge alone can show; an id names the report. Merge forms as in
# kep6007_unit_tests.yaml. A sequence places pods one after another that ask for units of one resource:
# "nodes" gives the allocatable units per NUMA node, "expect" the NUMA nodes of each pod, null a refusal.

score:
  - {id: "KEP-6007 quantisation: 128 CPUs, 1 is not seen", allocatable: 128, assigned: 1, expect: 1}
  - {id: "KEP-6007 quantisation: 128 CPUs, 2 are not seen", allocatable: 128, assigned: 2, expect: 1}
  - {id: "KEP-6007 quantisation: 128 CPUs, 3 are seen", allocatable: 128, assigned: 3, expect: 2}
  - {id: "KEP-6007 quantisation: 96 CPUs, 1 is not seen", allocatable: 96, assigned: 1, expect: 1}
  - {id: "KEP-6007 quantisation: 96 CPUs, 2 are seen", allocatable: 96, assigned: 2, expect: 2}
  - {id: "KEP-6007 quantisation: 64 CPUs, 1 is not seen", allocatable: 64, assigned: 1, expect: 1}
  - {id: "KEP-6007 quantisation: 64 CPUs, 2 are seen", allocatable: 64, assigned: 2, expect: 3}
  - {id: "KEP-6007 quantisation: 36 CPUs, 1 is seen", allocatable: 36, assigned: 1, expect: 2}

aggregate:
  - id: "kubernetes#129229: a resource that the pod does not request is not in the average"
    weights: "nvidia.com/gpu=2,cpu=1,memory=1"
    scores: {cpu: 30, memory: 50}
    expect: 40

merge:
  - id: "kubernetes#84597: free CPUs only across nodes, restricted refuses"
    policy: restricted
    nodes: 3
    providers:
      - cpu: [{numa: [0, 1], preferred: false}, {numa: [0, 2], preferred: false}, {numa: [0, 1, 2], preferred: false}]
    expect: {numa: [0, 1], preferred: false, admit: false}
  - id: "kubernetes#84597: free CPUs only across nodes, best-effort admits"
    policy: best-effort
    nodes: 3
    providers:
      - cpu: [{numa: [0, 1], preferred: false}, {numa: [0, 2], preferred: false}, {numa: [0, 1, 2], preferred: false}]
    expect: {numa: [0, 1], preferred: false, admit: true, rule: lowest-id}
  - id: "kubernetes#136431: GPUs need both nodes, CPUs one: not preferred, both nodes"
    policy: best-effort
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [1], preferred: true}, {numa: [0, 1], preferred: false}]
      - nvidia.com/gpu: [{numa: [0, 1], preferred: true}]
    expect: {numa: [0, 1], preferred: false, admit: true, rule: best-non-preferred}
  - id: "ci-infra#652: 8 GPUs over two nodes, single-numa-node never admits"
    policy: single-numa-node
    nodes: 2
    providers:
      - cpu: [{numa: [0, 1], preferred: true}]
      - nvidia.com/gpu: [{numa: [0, 1], preferred: true}]
    expect: {numa: null, preferred: false, admit: false}
  - id: "ci-infra#652: 8 GPUs over two nodes, restricted admits"
    policy: restricted
    nodes: 2
    providers:
      - cpu: [{numa: [0, 1], preferred: true}]
      - nvidia.com/gpu: [{numa: [0, 1], preferred: true}]
    expect: {numa: [0, 1], preferred: true, admit: true}
  - id: "HAMi#1006: spreading goes by score before the NUMA id"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - nvidia.com/gpu: [{numa: [0], preferred: true, score: 75}, {numa: [1], preferred: true, score: 1}]
    expect: {numa: [1], rule: score, structural: [0]}
  - id: "kubernetes#83775: a pod without requests is admitted"
    policy: single-numa-node
    nodes: 2
    providers: [{}, {}, {}]
    expect: {numa: null, preferred: true, admit: true}

sequence:
  - id: "kubernetes#125453: six pods, four fit a node: the lowest id fills node 0"
    policy: single-numa-node
    strategy: none
    nodes: [4, 4]
    requests: [1, 1, 1, 1, 1, 1]
    expect: [[0], [0], [0], [0], [1], [1]]
  - id: "kubernetes#125453: six pods, four fit a node: spread"
    policy: single-numa-node
    strategy: least-allocated
    nodes: [4, 4]
    requests: [1, 1, 1, 1, 1, 1]
    expect: [[0], [1], [0], [1], [0], [1]]
  - id: "scheduler-plugins#956: 36 allocatable CPUs per node, the second pod goes to node 1"
    policy: single-numa-node
    strategy: least-allocated
    nodes: [36, 36]
    requests: [8, 8]
    expect: [[0], [1]]
  - id: "koordinator#1726: the lowest id behaves like packing"
    policy: restricted
    strategy: none
    nodes: [8, 8]
    requests: [2, 2, 2]
    expect: [[0], [0], [0]]
  - id: "koordinator#1726: packing says so"
    policy: restricted
    strategy: most-allocated
    nodes: [8, 8]
    requests: [2, 2, 2]
    expect: [[0], [0], [0]]
  - id: "ci-infra#696: packed jobs of 1, 1 and 2 GPUs leave a socket for 4"
    policy: single-numa-node
    strategy: most-allocated
    nodes: [4, 4]
    requests: [1, 1, 2, 4]
    expect: [[0], [0], [0], [1]]
  - id: "ci-infra#696: spread jobs of 1, 1 and 2 GPUs do not"
    policy: single-numa-node
    strategy: least-allocated
    nodes: [4, 4]
    requests: [1, 1, 2, 4]
    expect: [[0], [1], [0], null]
  - id: "KEP-6007 quantisation: one-CPU containers spread once the score moves"
    policy: restricted
    strategy: least-allocated
    nodes: [128, 128]
    requests: [1, 1, 1, 1, 1, 1, 1]
    expect: [[0], [0], [0], [1], [1], [1], [0]]
