# The statements of the article "Anding the NUMA Bitmasks: How the Topology Manager Merges Three Providers"
# (Jay Hubbert, Opensource internals), as cases. Forms as in kep6007_unit_tests.yaml.

score:
  - {id: "an almost empty node scores at least 1", allocatable: 128, assigned: 1, expect: 1}
  - {id: "0 only without anything allocatable", allocatable: 0, assigned: 0, expect: 0}

aggregate:
  - {id: "0, 0 and 90 aggregate to 90, not 30", weights: "", scores: {cpu: 0, memory: 0, nvidia.com/gpu: 90}, expect: 90}
  - {id: "40 and 81 aggregate to 60", weights: "", scores: {cpu: 40, memory: 81}, expect: 60}
  - {id: "nobody has a signal", weights: "", scores: {cpu: 0, memory: 0}, expect: 0}

merge:
  - id: "the intersection of three providers"
    policy: restricted
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [1], preferred: true}, {numa: [0, 1], preferred: false}]
      - memory: [{numa: [0], preferred: true}, {numa: [1], preferred: true}, {numa: [0, 1], preferred: false}]
      - nvidia.com/gpu: [{numa: [1], preferred: true}, {numa: [0, 1], preferred: false}]
    expect: {numa: [1], preferred: true, admit: true, rule: preferred}
  - id: "node 0 and node 1 have nothing in common: restricted refuses"
    policy: restricted
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - memory: [{numa: [1], preferred: true}]
    expect: {numa: all, preferred: false, admit: false, rule: no-candidate, structural: null}
  - id: "node 0 and node 1 have nothing in common: best-effort admits"
    policy: best-effort
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - memory: [{numa: [1], preferred: true}]
    expect: {numa: all, preferred: false, admit: true, rule: no-candidate}
  - id: "node 0 and node 1 have nothing in common: single-numa-node refuses"
    policy: single-numa-node
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - memory: [{numa: [1], preferred: true}]
    expect: {numa: null, preferred: false, admit: false, rule: no-candidate}
  - id: "a wider mask with a node beats an impossible narrower one"
    policy: best-effort
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [0, 1], preferred: false}]
      - memory: [{numa: [1], preferred: true}, {numa: [0, 1], preferred: false}]
    expect: {numa: [0], preferred: false, admit: true}
  - id: "a hint cannot leave the machine"
    policy: best-effort
    nodes: 2
    providers:
      - cpu: [{numa: [1, 2, 3], preferred: true}]
    expect: {numa: [1], preferred: true}
  - id: "preferred needs equal affinities, not only a common node"
    policy: restricted
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - nvidia.com/gpu: [{numa: [0, 1], preferred: true}]
    expect: {numa: [0], preferred: false, admit: false}
  - id: "preferred needs every hint preferred"
    policy: restricted
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - nvidia.com/gpu: [{numa: [0], preferred: false}]
    expect: {numa: [0], preferred: false, admit: false}
  - id: "normalisation: a provider without hints does not care"
    policy: restricted
    nodes: 2
    providers:
      - {}
      - cpu: [{numa: [1], preferred: true}]
    expect: {numa: [1], preferred: true, admit: true}
  - id: "normalisation: no hints for a resource does not care"
    policy: restricted
    nodes: 2
    providers:
      - memory: null
        hugepages-1Gi: [{numa: [1], preferred: true}]
    expect: {numa: [1], preferred: true, admit: true}
  - id: "normalisation: an empty list cannot be satisfied"
    policy: restricted
    nodes: 2
    providers:
      - nvidia.com/gpu: []
      - cpu: [{numa: [1], preferred: true}]
    expect: {numa: [1], preferred: false, admit: false}
  - id: "narrowest is the default"
    policy: best-effort
    distances: [[10, 30, 11], [30, 10, 30], [11, 30, 10]]
    providers:
      - cpu: [{numa: [0, 1], preferred: true}, {numa: [0, 2], preferred: true}]
    expect: {numa: [0, 1], preferred: true, rule: lowest-id}
  - id: "closest with prefer-closest-numa-nodes"
    policy: best-effort
    distances: [[10, 30, 11], [30, 10, 30], [11, 30, 10]]
    options: {prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0, 1], preferred: true}, {numa: [0, 2], preferred: true}]
    expect: {numa: [0, 2], preferred: true, rule: closest}
  - id: "closest still takes the narrower mask first"
    policy: best-effort
    distances: [[10, 11, 30], [11, 10, 30], [30, 30, 60]]
    options: {prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0, 1], preferred: true}, {numa: [2], preferred: true}]
    expect: {numa: [2], preferred: true, rule: narrowest}
  - id: "the score does not drive the selection on its own"
    policy: best-effort
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true, score: 90}, {numa: [1], preferred: true, score: 10}]
    expect: {numa: [0], preferred: true, rule: lowest-id}
  - id: "single-numa-node drops whoever has no preferred hint of one node"
    policy: single-numa-node
    nodes: 3
    providers:
      - cpu: [{numa: [0, 1, 2], preferred: false}, {numa: [1], preferred: false}]
    expect: {numa: null, preferred: false, admit: false}
  - id: "nil collapse: nobody constrains anything"
    policy: single-numa-node
    nodes: 2
    providers:
      - {}
      - memory: null
    expect: {numa: null, preferred: true, admit: true, rule: only-candidate}
  - id: "nil collapse: a machine of one NUMA node never pins"
    policy: single-numa-node
    nodes: 1
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 50}]
    expect: {numa: null, preferred: true, admit: true, score: 0}
  - id: "no collapse under the other policies"
    policy: restricted
    nodes: 2
    providers: []
    expect: {numa: all, preferred: true, admit: true}
  - id: "best non-preferred: as many nodes as the most demanding provider needs"
    policy: best-effort
    nodes: 4
    providers:
      - cpu: [{numa: [0], preferred: false}, {numa: [0, 1], preferred: false}, {numa: [0, 1, 2, 3], preferred: false}]
      - nvidia.com/gpu: [{numa: [0, 1], preferred: false}, {numa: [0, 1, 2], preferred: false}]
    expect: {numa: [0, 1], preferred: false, rule: best-non-preferred}
  - id: "none aligns nothing and admits"
    policy: none
    nodes: 2
    providers:
      - cpu: [{numa: [0], preferred: true}]
      - memory: [{numa: [1], preferred: true}]
    expect: {numa: null, preferred: false, admit: true, rule: no-candidate}

start:
  - {id: "eight NUMA nodes are the limit", policy: best-effort, nodes: 9, refused: ["8", max-allowable-numa-nodes]}
  - {id: "the limit can be raised", policy: best-effort, nodes: 9, options: {max-allowable-numa-nodes: "16"}}
  - {id: "none has no limit", policy: none, nodes: 16}

parse:
  - {id: "lowering the limit is refused", options: {max-allowable-numa-nodes: "4"}, refused: ["4", at least 8]}
  - {id: "raising the limit is allowed", options: {max-allowable-numa-nodes: "9"}, expect: {max_allowable_numa_nodes: 9}}
