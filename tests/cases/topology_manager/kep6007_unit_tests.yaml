# KEP-6007, Test Plan > Unit tests: at least one case per item of its list; an id starts with its item.
# Forms: score (assigned of allocatable), aggregate (scores of one NUMA node set), weights (parsed or
# refused), options, merge (see kubelet_merge.yaml; options are those of the kubelet, alpha gate on).

score:
  - {id: "score calculation: CPU manager, exclusive CPUs", allocatable: 64, assigned: 48, expect: 75}
  - {id: "score calculation: memory manager, bytes", allocatable: 137438953472, assigned: 68719476736, expect: 50}
  - {id: "score calculation: device manager, devices", allocatable: 4, assigned: 1, expect: 25}
  - {id: "score calculation: rounds down", allocatable: 3, assigned: 2, expect: 66}
  - {id: "score calculation: nothing assigned is 1, not 0", allocatable: 64, assigned: 0, expect: 1}
  - {id: "score calculation: less than a percent is 1", allocatable: 1000, assigned: 1, expect: 1}
  - {id: "score calculation: everything assigned", allocatable: 8, assigned: 8, expect: 100}
  - {id: "score calculation: nothing allocatable is no signal", allocatable: 0, assigned: 0, expect: 0}
  - {id: "score calculation: assigned where nothing is allocatable is no signal", allocatable: 0, assigned: 4, expect: 0}
  - {id: "score calculation: negative allocatable is no signal", allocatable: -1, assigned: 4, expect: 0}

aggregate:
  - {id: "aggregation: equal-weight", weights: "", scores: {cpu: 75, memory: 50, nvidia.com/gpu: 25}, expect: 50}
  - {id: "aggregation: CPU-weighted", weights: "cpu=8", scores: {cpu: 75, memory: 50, nvidia.com/gpu: 25}, expect: 67}
  - {id: "aggregation: GPU-weighted", weights: "nvidia.com/gpu=8", scores: {cpu: 75, memory: 50, nvidia.com/gpu: 25}, expect: 32}
  - {id: "weight normalization: large numbers", weights: "cpu=30,memory=10,nvidia.com/gpu=60", scores: {cpu: 75, memory: 50, nvidia.com/gpu: 25}, expect: 42}
  - {id: "weight normalization: small numbers", weights: "cpu=3,memory=1,nvidia.com/gpu=6", scores: {cpu: 75, memory: 50, nvidia.com/gpu: 25}, expect: 42}
  - {id: "default weight: unset, all equal", weights: "", scores: {cpu: 10, memory: 21}, expect: 15}
  - {id: "default weight: set, an unlisted provider weighs 1", weights: "cpu=3", scores: {cpu: 100, memory: 20}, expect: 80}
  - {id: "default weight: an explicit 1 is the same as unlisted", weights: "cpu=3,memory=1", scores: {cpu: 100, memory: 20}, expect: 80}
  - {id: "explicit exclusion: weight 0", weights: "cpu=0", scores: {cpu: 100, memory: 20}, expect: 20}
  - {id: "explicit exclusion: everything excluded is unscored", weights: "cpu=0,memory=0", scores: {cpu: 100, memory: 20}, expect: 0}
  - {id: "edge case: no scores", weights: "", scores: {cpu: 0, memory: 0}, expect: 0}
  - {id: "edge case: no providers", weights: "cpu=3", scores: {}, expect: 0}
  - {id: "edge case: an unscored provider does not count", weights: "", scores: {cpu: 0, memory: 0, nvidia.com/gpu: 90}, expect: 90}
  - {id: "mixed named and unnamed: scored over the unnamed one at weight 1", weights: "nvidia.com/gpu=6,cpu=3", scores: {cpu: 40, memory: 80, intel.com/sriov-nic: 100}, expect: 60}
  - {id: "mixed named and unnamed: the highest stays within 100", weights: "cpu=100", scores: {cpu: 100, memory: 100, intel.com/sriov-nic: 100}, expect: 100}
  - {id: "mixed named and unnamed: the lowest stays at 1", weights: "cpu=100", scores: {cpu: 1, memory: 1, intel.com/sriov-nic: 1}, expect: 1}
  - {id: "mixed named and unnamed: a named resource that is not requested has no effect", weights: "nvidia.com/gpu=100", scores: {cpu: 40, memory: 80}, expect: 60}

weights:
  - {id: "weight validation: the KEP's example", text: "cpu=3,memory=1,nvidia.com/gpu=6", canonical: "cpu=3,memory=1,nvidia.com/gpu=6"}
  - {id: "weight validation: order does not matter", text: "nvidia.com/gpu=6,memory=1,cpu=3", canonical: "cpu=3,memory=1,nvidia.com/gpu=6"}
  - {id: "weight validation: lowest", text: "cpu=0", canonical: "cpu=0"}
  - {id: "weight validation: highest", text: "cpu=100", canonical: "cpu=100"}
  - {id: "weight validation: unset", text: "", canonical: ""}
  - {id: "weight validation: trailing comma", text: "cpu=3,", canonical: "cpu=3"}
  - {id: "weight validation: empty entries", text: ",cpu=3,, ,memory=2,", canonical: "cpu=3,memory=2"}
  - {id: "weight validation: blanks around", text: " cpu = 3 ,\n  memory=1\n", canonical: "cpu=3,memory=1"}
  - {id: "weight validation: names are not checked against the node", text: "no.such/thing=7", canonical: "no.such/thing=7"}
  - {id: "weight validation: negative", text: "cpu=3,memory=-1", refused: ['"memory=-1"', '"-1"', negative]}
  - {id: "weight validation: fractional", text: "cpu=0.5", refused: ['"cpu=0.5"', '"0.5"', fractional]}
  - {id: "weight validation: fractional, but whole", text: "cpu=3.0", refused: ['"cpu=3.0"', '"3.0"', fractional]}
  - {id: "weight validation: out of range", text: "cpu=101", refused: ['"cpu=101"', "101", above 100]}
  - {id: "weight validation: far out of range", text: "cpu=99999999999999999999", refused: ["99999999999999999999", above 100]}
  - {id: "weight validation: no equals sign", text: "cpu=1,memory", refused: ['"memory"', '"=" is missing']}
  - {id: "weight validation: other separator", text: "cpu=3;memory=1", refused: ['"cpu=3;memory=1"', not an integer]}
  - {id: "weight validation: two equals signs", text: "cpu=3=4", refused: ['"cpu=3=4"', '"3=4"']}
  - {id: "weight validation: empty name", text: "=3", refused: ['"=3"', name is empty]}
  - {id: "weight validation: empty weight", text: "cpu=", refused: ['"cpu="', weight is empty]}
  - {id: "weight validation: a word", text: "cpu=high", refused: ['"cpu=high"', '"high"', not an integer]}
  - {id: "weight validation: NaN", text: "cpu=NaN", refused: ['"cpu=NaN"', '"NaN"', not an integer]}
  - {id: "weight validation: exponent", text: "cpu=1e1", refused: ['"cpu=1e1"', '"1e1"', not an integer]}
  - {id: "weight validation: plus sign", text: "cpu=+3", refused: ['"cpu=+3"', not an integer]}
  - {id: "weight validation: underscore", text: "cpu=1_0", refused: ['"cpu=1_0"', not an integer]}
  - {id: "weight validation: digits of another script", text: "cpu=３", refused: ["cpu=３", not an integer]}
  - {id: "weight validation: a name twice", text: "cpu=3,memory=1,cpu=3", refused: ['"cpu=3"', '"cpu"', duplicate]}

weights_mapping:
  - {id: "weight validation, map: the KEP's example", mapping: {cpu: 3, memory: 1, nvidia.com/gpu: 6}, canonical: "cpu=3,memory=1,nvidia.com/gpu=6"}
  - {id: "weight validation, map: empty", mapping: {}, canonical: ""}
  - {id: "weight validation, map: negative", mapping: {cpu: -1}, refused: [cpu, "-1", negative]}
  - {id: "weight validation, map: fractional", mapping: {cpu: 1.5}, refused: [cpu, "1.5", fractional]}
  - {id: "weight validation, map: out of range", mapping: {cpu: 101}, refused: [cpu, "101", above 100]}
  - {id: "weight validation, map: text", mapping: {cpu: "3"}, refused: [cpu, "'3'", not an integer]}
  - {id: "weight validation, map: boolean", mapping: {cpu: true}, refused: [cpu, "True", not an integer]}
  - {id: "weight validation, map: null", mapping: {cpu: null}, refused: [cpu, "None", not an integer]}
  - {id: "weight validation, map: empty name", mapping: {"": 3}, refused: [name is empty]}
  - {id: "weight validation, map: a name that is no string", mapping: {1: 3}, refused: ["1", not a string]}
  - {id: "weight validation, map: a name with the delimiter", mapping: {"a=b": 3}, refused: ['"a=b"']}
  - {id: "weight validation, map: a name twice", mapping: {cpu: 3, " cpu": 4}, refused: ['"cpu"', duplicate]}

options:
  - {id: "strategy values: none", alpha: true, options: {numa-allocation-strategy: none}, expect: {strategy: none}}
  - {id: "strategy values: most-allocated", alpha: true, options: {numa-allocation-strategy: most-allocated}, expect: {strategy: most-allocated}}
  - {id: "strategy values: least-allocated", alpha: true, options: {numa-allocation-strategy: least-allocated}, expect: {strategy: least-allocated}}
  - {id: "strategy values: unset", alpha: true, options: {}, expect: {strategy: none}}
  - id: "strategy values: unknown"
    alpha: true
    options: {numa-allocation-strategy: balanced}
    refused: [numa-allocation-strategy, balanced, "none, most-allocated, least-allocated"]
  - {id: "strategy values: wrong case", alpha: true, options: {numa-allocation-strategy: Most-Allocated}, refused: [Most-Allocated]}
  - {id: "strategy values: empty", alpha: true, options: {numa-allocation-strategy: ""}, refused: [numa-allocation-strategy, "''"]}
  - {id: "feature gate on: weights", alpha: true, options: {numa-score-weights: "cpu=3"}, expect: {strategy: none, weights: "cpu=3"}}
  - {id: "feature gate on: bad weights", alpha: true, options: {numa-score-weights: "cpu=101"}, refused: [numa-score-weights, "cpu=101"]}
  - {id: "feature gate off: strategy", options: {numa-allocation-strategy: none}, refused: [numa-allocation-strategy, TopologyManagerPolicyAlphaOptions]}
  - {id: "feature gate off: weights", options: {numa-score-weights: "cpu=3"}, refused: [numa-score-weights, TopologyManagerPolicyAlphaOptions]}
  - id: "composes with prefer-closest-numa-nodes"
    alpha: true
    options: {prefer-closest-numa-nodes: "true", numa-allocation-strategy: most-allocated, numa-score-weights: "cpu=3"}
    expect: {prefer_closest: true, strategy: most-allocated, weights: "cpu=3"}

merge:
  - id: "policy comparison: most-allocated takes the higher score"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 30}, {numa: [1], preferred: true, score: 60}]
    expect: {numa: [1], preferred: true, score: 60, rule: score, structural: [0], score_decided: true}
  - id: "policy comparison: least-allocated takes the lower score"
    policy: single-numa-node
    nodes: 2
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 60}, {numa: [1], preferred: true, score: 30}]
    expect: {numa: [1], preferred: true, score: 30, rule: score, structural: [0], score_decided: true}
  - id: "policy comparison: the score agrees with the lowest id"
    policy: best-effort
    nodes: 2
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 30}, {numa: [1], preferred: true, score: 60}]
    expect: {numa: [0], rule: score, structural: [0], score_decided: false}
  - id: "policy comparison: none ignores scores"
    policy: best-effort
    nodes: 2
    options: {numa-allocation-strategy: none, numa-score-weights: "cpu=100"}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 90}, {numa: [1], preferred: true, score: 10}]
    expect: {numa: [0], rule: lowest-id, structural: [0], score_decided: false}
  - id: "policy comparison: preferred stays above the score"
    policy: best-effort
    nodes: 2
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 90}, {numa: [1], preferred: false, score: 1}]
    expect: {numa: [0], preferred: true, rule: preferred, score_decided: false}
  - id: "policy comparison: width stays above the score"
    policy: restricted
    nodes: 3
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - cpu: [{numa: [0, 1], preferred: true, score: 10}, {numa: [2], preferred: true, score: 90}]
    expect: {numa: [2], rule: narrowest, score_decided: false}
  - id: "policy comparison: distance stays above the score"
    policy: restricted
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    options: {numa-allocation-strategy: least-allocated, prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0, 1], preferred: true, score: 90}, {numa: [0, 2], preferred: true, score: 10}]
    expect: {numa: [0, 1], rule: closest, score_decided: false}
  - id: "policy comparison: equal distance, the score decides"
    policy: restricted
    distances: [[10, 11, 12, 12], [11, 10, 12, 12], [12, 12, 10, 11], [12, 12, 11, 10]]
    options: {numa-allocation-strategy: least-allocated, prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0, 1], preferred: true, score: 90}, {numa: [2, 3], preferred: true, score: 10}]
    expect: {numa: [2, 3], rule: score, structural: [0, 1], score_decided: true}
  - id: "policy comparison: prefer-closest-numa-nodes has no effect under single-numa-node"
    policy: single-numa-node
    distances: [[11, 20], [20, 10]]
    options: {prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [1], preferred: true}]
    expect: {numa: [0], preferred: true, rule: lowest-id}
  - id: "policy comparison: the same hints under restricted follow the distance"
    policy: restricted
    distances: [[11, 20], [20, 10]]
    options: {prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [1], preferred: true}]
    expect: {numa: [1], preferred: true, rule: closest}
  - id: "policy comparison: non-preferred hints of equal width follow the strategy too"
    policy: best-effort
    nodes: 4
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [0, 1], preferred: false, score: 10}, {numa: [2, 3], preferred: false, score: 40}]
    expect: {numa: [2, 3], preferred: false, rule: score, structural: [0, 1], score_decided: true}
  - id: "edge case: no scores, most-allocated"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [1], preferred: true}, {numa: [0], preferred: true}]
    expect: {numa: [0], score: 0, rule: lowest-id, score_decided: false}
  - id: "edge case: equal scores, least-allocated"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: least-allocated}
    providers:
      - cpu: [{numa: [1], preferred: true, score: 50}, {numa: [0], preferred: true, score: 50}]
    expect: {numa: [0], score: 50, rule: lowest-id, score_decided: false}
  - id: "edge case: one scored, one not, is no matter for the strategy"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true}, {numa: [1], preferred: true, score: 90}]
    expect: {numa: [0], score: 0, rule: lowest-id, score_decided: false}
  - id: "edge case: none of the weighted providers requested falls back to narrowest"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: most-allocated, numa-score-weights: "cpu=0,memory=0"}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 10}, {numa: [1], preferred: true, score: 90}]
      - memory: [{numa: [0], preferred: true, score: 10}, {numa: [1], preferred: true, score: 90}]
    expect: {numa: [0], score: 0, rule: lowest-id, score_decided: false}
  - id: "edge case: none of the weighted providers requested falls back to closest"
    policy: restricted
    distances: [[11, 20], [20, 10]]
    options: {numa-allocation-strategy: least-allocated, numa-score-weights: "cpu=0", prefer-closest-numa-nodes: "true"}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 10}, {numa: [1], preferred: true, score: 90}]
    expect: {numa: [1], score: 0, rule: closest, score_decided: false}
  - id: "edge case: a hint for any node carries no score into the merge"
    policy: best-effort
    nodes: 2
    options: {numa-allocation-strategy: most-allocated}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 20}, {numa: [1], preferred: true, score: 30}]
      - example.com/any: [{numa: null, preferred: true, score: 100}]
    expect: {numa: [1], preferred: true, score: 30, rule: score}
  - id: "mixed named and unnamed: the unnamed provider decides among equals"
    policy: restricted
    nodes: 2
    options: {numa-allocation-strategy: most-allocated, numa-score-weights: "cpu=3"}
    providers:
      - cpu: [{numa: [0], preferred: true, score: 50}, {numa: [1], preferred: true, score: 50}]
      - intel.com/sriov-nic: [{numa: [0], preferred: true, score: 10}, {numa: [1], preferred: true, score: 90}]
    expect:
      numa: [1]
      score: 60
      rule: score
      candidates: [{numa: [0], preferred: true, score: 40}, {numa: [1], preferred: true, score: 60}]
