# Comparisons of kubelet v1.37.2: inputs and results of the tests named in each section
# (pkg/kubelet/cm/topologymanager/policy_test.go, numa_info_test.go, policy_single_numa_node_test.go),
# under upstream's test names. "numa: []" is an empty mask, "numa: null" any node.

# TestCompareHintsNarrowest; best is the best non-preferred affinity count
compare:
  - id: "candidate.NUMANodeAffinity.Count() == 0 (1)"
    best: -1
    current: null
    candidate: {numa: [], preferred: false}
    winner: current
  - id: "candidate.NUMANodeAffinity.Count() == 0 (2)"
    best: -1
    current: {numa: [], preferred: true}
    candidate: {numa: [], preferred: false}
    winner: current
  - id: "current == nil (1)"
    best: -1
    current: null
    candidate: {numa: [0], preferred: true}
    winner: candidate
  - id: "current == nil (2)"
    best: -1
    current: null
    candidate: {numa: [0], preferred: false}
    winner: candidate
  - id: "!current.Preferred && candidate.Preferred"
    best: -1
    current: {numa: [0], preferred: false}
    candidate: {numa: [0], preferred: true}
    winner: candidate
  - id: "current.Preferred && !candidate.Preferred"
    best: -1
    current: {numa: [0], preferred: true}
    candidate: {numa: [0], preferred: false}
    winner: current
  - id: "current.Preferred && candidate.Preferred (1)"
    best: -1
    current: {numa: [0], preferred: true}
    candidate: {numa: [0], preferred: true}
    winner: current
  - id: "current.Preferred && candidate.Preferred (2)"
    best: -1
    current: {numa: [0, 1], preferred: true}
    candidate: {numa: [0], preferred: true}
    winner: candidate
  - id: "current.Preferred && candidate.Preferred (3)"
    best: -1
    current: {numa: [0], preferred: true}
    candidate: {numa: [0, 1], preferred: true}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (1.1)"
    best: 1
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (1.2)"
    best: 1
    current: {numa: [1, 2], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (1.3)"
    best: 1
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [1, 2], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (2.1)"
    best: 2
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [0], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (2.2)"
    best: 2
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (2.3)"
    best: 2
    current: {numa: [1, 2], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (2.4)"
    best: 2
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [1, 2], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (3a)"
    best: 2
    current: {numa: [0], preferred: false}
    candidate: {numa: [0, 1, 2], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (3b)"
    best: 2
    current: {numa: [0], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (3ca.1)"
    best: 3
    current: {numa: [0], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (3ca.2)"
    best: 3
    current: {numa: [0], preferred: false}
    candidate: {numa: [1, 2], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (3ca.3)"
    best: 4
    current: {numa: [0, 1], preferred: false}
    candidate: {numa: [1, 2, 3], preferred: false}
    winner: candidate
  - id: "!current.Preferred && !candidate.Preferred (3cb)"
    best: 4
    current: {numa: [1, 2, 3], preferred: false}
    candidate: {numa: [0, 1], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (3cc.1)"
    best: 4
    current: {numa: [0, 1, 2], preferred: false}
    candidate: {numa: [0, 1, 2], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (3cc.2)"
    best: 4
    current: {numa: [0, 1, 2], preferred: false}
    candidate: {numa: [1, 2, 3], preferred: false}
    winner: current
  - id: "!current.Preferred && !candidate.Preferred (3cc.3)"
    best: 4
    current: {numa: [1, 2, 3], preferred: false}
    candidate: {numa: [0, 1, 2], preferred: false}
    winner: candidate

# TestClosest
closest:
  - id: "current and candidate length is not the same, current narrower"
    distances: []
    current: [0]
    candidate: [0, 2]
    winner: current
  - id: "current and candidate length is the same, distance is the same, current more lower bits set"
    distances: [[10, 10, 10], [10, 10, 10], [10, 10, 10]]
    current: [0, 1]
    candidate: [0, 2]
    winner: current
  - id: "current and candidate length is the same, distance is the same, candidate more lower bits set"
    distances: [[10, 10, 10, 10], [10, 10, 10, 10], [10, 10, 10, 10], [10, 10, 10, 10]]
    current: [0, 3]
    candidate: [0, 2]
    winner: candidate
  - id: "current and candidate length is the same, candidate average distance is smaller"
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    current: [0, 3]
    candidate: [0, 1]
    winner: candidate
  - id: "current and candidate length is the same, current average distance is smaller"
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    current: [2, 3]
    candidate: [0, 3]
    winner: current

# TestCalculateAvgDistanceFor
average_distance:
  - {id: "1 NUMA node", distances: [[10]], numa: [0], expect: 10.0}
  - {id: "2 NUMA node, 1 set in bitmask", distances: [[10, 11], [11, 10]], numa: [0], expect: 10.0}
  - {id: "2 NUMA node, 2 set in bitmask", distances: [[10, 11], [11, 10]], numa: [0, 1], expect: 10.5}
  - id: "4 NUMA node, 2 set in bitmask"
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    numa: [0, 2]
    expect: 11.0
  - id: "4 NUMA node, 3 set in bitmask"
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    numa: [0, 2, 3]
    expect: 11.11111111111111
  - {id: "0 NUMA node, 0 set in bitmask", distances: [], numa: [], expect: 0.0}

# TestMaxOfMinAffinityCounts: the masks of each resource, and the count (upstream's cases have numbers only)
max_of_min:
  - {id: "1", resources: [], expect: 0}
  - {id: "2", resources: [[[]]], expect: 0}
  - {id: "3", resources: [[[0]]], expect: 1}
  - {id: "4", resources: [[[0, 1]]], expect: 2}
  - {id: "5", resources: [[[0, 1], [0, 1, 2]]], expect: 2}
  - {id: "6", resources: [[[0, 1], [0, 1, 2]], [[0, 1, 2]]], expect: 3}
  - {id: "7", resources: [[[0, 1], [0, 1, 2]], [[0, 1, 2], [0, 1, 2, 3]]], expect: 3}

# TestPolicySingleNumaNodeFilterHints: the hints of each resource before and after
single_node_filter:
  - {id: "filter empty resources", resources: [], expect: []}
  - id: "filter hints with nil socket mask 1/2"
    resources:
      - [{numa: null, preferred: false}]
      - [{numa: null, preferred: true}]
    expect:
      - []
      - [{numa: null, preferred: true}]
  - id: "filter hints with nil socket mask 2/2"
    resources:
      - [{numa: [0], preferred: true}, {numa: null, preferred: false}]
      - [{numa: [1], preferred: true}, {numa: null, preferred: true}]
    expect:
      - [{numa: [0], preferred: true}]
      - [{numa: [1], preferred: true}, {numa: null, preferred: true}]
  - id: "filter hints with empty resource socket mask"
    resources:
      - [{numa: [1], preferred: true}, {numa: [0], preferred: true}, {numa: null, preferred: false}]
      - []
    expect:
      - [{numa: [1], preferred: true}, {numa: [0], preferred: true}]
      - []
  - id: "filter hints with wide sockemask"
    resources:
      - - {numa: [0], preferred: true}
        - {numa: [1], preferred: true}
        - {numa: [1, 2], preferred: false}
        - {numa: [0, 1, 2], preferred: false}
        - {numa: null, preferred: false}
      - - {numa: [1, 2], preferred: false}
        - {numa: [0, 1, 2], preferred: false}
        - {numa: [0, 2], preferred: false}
        - {numa: [3], preferred: false}
      - - {numa: [1, 2], preferred: false}
        - {numa: [0, 1, 2], preferred: false}
        - {numa: [0, 2], preferred: false}
    expect:
      - [{numa: [0], preferred: true}, {numa: [1], preferred: true}]
      - []
      - []
