# Topology Manager policy options and start-up checks of kubelet v1.37.2: inputs and results of
# policy_options_test.go and topology_manager_test.go, under upstream's test names. The option
# "fancy-alpha-option" and "fancy-new-option" (beta) exist in these tests only.

# TestNewTopologyManagerOptions
parse:
  - id: "return TopologyManagerOptions with PreferClosestNUMA set to true"
    options: {prefer-closest-numa-nodes: "true", max-allowable-numa-nodes: "8"}
    expect: {prefer_closest: true, max_allowable_numa_nodes: 8}
  - id: "return TopologyManagerOptions with MaxAllowableNUMANodes set to 12"
    options: {max-allowable-numa-nodes: "12"}
    expect: {prefer_closest: false, max_allowable_numa_nodes: 12}
  - id: "return empty TopologyManagerOptions"
    options: {}
    expect: {prefer_closest: false, max_allowable_numa_nodes: 8}
  - id: "fail to parse options with error PreferClosestNUMANodes"
    options: {prefer-closest-numa-nodes: "not a boolean"}
    refused: [prefer-closest-numa-nodes, not a boolean, true or false]
  - id: "fail to parse options with error MaxAllowableNUMANodes"
    options: {max-allowable-numa-nodes: "can't parse to int"}
    refused: [max-allowable-numa-nodes, can't parse to int, at least 8]
  - id: "test beta options success"
    beta: true
    options: {fancy-new-option: "true"}
    expect: {prefer_closest: false, max_allowable_numa_nodes: 8}
  - id: "test beta options fail"
    beta: false
    options: {fancy-new-option: "true"}
    refused: [fancy-new-option, TopologyManagerPolicyBetaOptions]
  - id: "test alpha options success"
    alpha: true
    options: {fancy-alpha-option: "true"}
    expect: {prefer_closest: false, max_allowable_numa_nodes: 8}
  - id: "test alpha options fail"
    options: {fancy-alpha-option: "true"}
    refused: [fancy-alpha-option, TopologyManagerPolicyAlphaOptions]
  # TestPolicyDefaultsAvailable, TestPolicyOptionsAvailable
  - id: "this-option-does-not-exist"
    options: {this-option-does-not-exist: "true"}
    refused: [this-option-does-not-exist, unknown, prefer-closest-numa-nodes]
  - id: "this-option-does-not-exist, all gates on"
    alpha: true
    beta: true
    options: {this-option-does-not-exist: "true"}
    refused: [this-option-does-not-exist, unknown]
  - id: "stable options, all gates off"
    alpha: false
    beta: false
    options: {prefer-closest-numa-nodes: "true", max-allowable-numa-nodes: "8"}
    expect: {prefer_closest: true, max_allowable_numa_nodes: 8}
  # The parser's source, policy_options.go
  - id: "max-allowable-numa-nodes below 8"
    options: {max-allowable-numa-nodes: "7"}
    refused: [max-allowable-numa-nodes, "7", at least 8]
  - id: "max-allowable-numa-nodes negative"
    options: {max-allowable-numa-nodes: "-8"}
    refused: [max-allowable-numa-nodes, "-8", at least 8]
  - id: "max-allowable-numa-nodes as Go's Atoi reads it: with a sign"
    options: {max-allowable-numa-nodes: "+8"}
    expect: {max_allowable_numa_nodes: 8}
  - id: "max-allowable-numa-nodes as Go's Atoi refuses it: with a blank"
    options: {max-allowable-numa-nodes: " 9"}
    refused: [max-allowable-numa-nodes, "' 9'"]
  - id: "max-allowable-numa-nodes as Go's Atoi refuses it: digits of another script"
    options: {max-allowable-numa-nodes: "１２"}
    refused: [max-allowable-numa-nodes]
  - id: "max-allowable-numa-nodes as Go's Atoi refuses it: with an underscore"
    options: {max-allowable-numa-nodes: "1_0"}
    refused: [max-allowable-numa-nodes]
  - id: "max-allowable-numa-nodes is not true (an old error of the docs)"
    options: {max-allowable-numa-nodes: "true"}
    refused: [max-allowable-numa-nodes, "'true'"]
  - {id: "ParseBool: T", options: {prefer-closest-numa-nodes: "T"}, expect: {prefer_closest: true}}
  - {id: "ParseBool: 1", options: {prefer-closest-numa-nodes: "1"}, expect: {prefer_closest: true}}
  - {id: "ParseBool: FALSE", options: {prefer-closest-numa-nodes: "FALSE"}, expect: {prefer_closest: false}}
  - {id: "ParseBool: yes", options: {prefer-closest-numa-nodes: "yes"}, refused: [prefer-closest-numa-nodes, "'yes'"]}
  - {id: "ParseBool: tRUE", options: {prefer-closest-numa-nodes: "tRUE"}, refused: [prefer-closest-numa-nodes]}

# TestNewManager
start:
  - {id: "Policy is set to none", policy: none, nodes: 0}
  - {id: "Policy is set to best-effort", policy: best-effort, nodes: 0}
  - {id: "Policy is set to restricted", policy: restricted, nodes: 0}
  - {id: "Policy is set to single-numa-node", policy: single-numa-node, nodes: 0}
  - {id: "Policy is set to unknown", policy: unknown, nodes: 0, refused: [invalid, best-effort, single-numa-node]}
  - {id: "more than 8 NUMA nodes", policy: best-effort, nodes: 9, refused: [best-effort, "8", "9"]}
  - {id: "exactly 8 NUMA nodes", policy: single-numa-node, nodes: 8}
  - {id: "more than 8 NUMA nodes, policy none", policy: none, nodes: 9}
  - id: "more than 8 NUMA nodes, limit raised"
    policy: restricted
    nodes: 9
    options: {max-allowable-numa-nodes: "9"}
