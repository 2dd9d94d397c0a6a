# What kubelet v1.37.2 makes of given hints: inputs and results of the merge tests in
# pkg/kubelet/cm/topologymanager/policy_*_test.go, under upstream's test names.
# A provider is a map of resource to hints: {} has no preference at all, null none for that resource,
# [] cannot give it. "numa: null" is any node, "numa: all" every node of the topology.
topologies:
  four:
    - [10, 11, 12, 12]
    - [11, 10, 12, 12]
    - [12, 12, 10, 11]
    - [12, 12, 11, 10]
  eight:
    - [10, 11, 12, 12, 30, 30, 30, 30]
    - [11, 10, 12, 12, 30, 30, 30, 30]
    - [12, 12, 10, 11, 30, 30, 30, 30]
    - [12, 12, 11, 10, 30, 30, 30, 30]
    - [30, 30, 30, 30, 10, 11, 12, 12]
    - [30, 30, 30, 30, 11, 10, 12, 12]
    - [30, 30, 30, 30, 12, 12, 10, 11]
    - [30, 30, 30, 30, 12, 12, 13, 10]
runs:
  - {id: TestPolicyBestEffortMerge, policy: best-effort, topology: four, sets: [common, best-effort, narrowest]}
  - {id: TestPolicyRestrictedMerge, policy: restricted, topology: four, sets: [common, best-effort, narrowest]}
  - {id: TestPolicySingleNumaNodeMerge, policy: single-numa-node, topology: four, sets: [common, single-numa-node]}
  - id: TestPolicyBestEffortMergeClosestNUMA
    policy: best-effort
    topology: eight
    options: {prefer-closest-numa-nodes: "true"}
    sets: [common, best-effort, closest]
  - id: TestPolicyRestrictedMergeClosestNUMA
    policy: restricted
    topology: eight
    options: {prefer-closest-numa-nodes: "true"}
    sets: [common, best-effort, closest]
sets:
  common:
    - id: "Two providers, 1 hint each, same mask, both preferred 1/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [0], preferred: true}
      expect: {numa: [0], preferred: true}
    - id: "Two providers, 1 hint each, same mask, both preferred 2/2"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [1], preferred: true}
      expect: {numa: [1], preferred: true}
    - id: "Two providers, 1 no hints, 1 single hint preferred 1/2"
      providers:
        - {}
        - resource:
            - {numa: [0], preferred: true}
      expect: {numa: [0], preferred: true}
    - id: "Two providers, 1 no hints, 1 single hint preferred 2/2"
      providers:
        - {}
        - resource:
            - {numa: [1], preferred: true}
      expect: {numa: [1], preferred: true}
    - id: "Two providers, 1 with 2 hints, 1 with single hint matching 1/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [0], preferred: true}
      expect: {numa: [0], preferred: true}
    - id: "Two providers, 1 with 2 hints, 1 with single hint matching 2/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [1], preferred: true}
      expect: {numa: [1], preferred: true}
    - id: "Two providers, both with 2 hints, matching narrower preferred hint from both"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [0], preferred: true}
            - {numa: [0, 1], preferred: false}
      expect: {numa: [0], preferred: true}
    - id: "Ensure less narrow preferred hints are chosen over narrower non-preferred hints"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
      expect: {numa: [1], preferred: true}
    - id: "Multiple resources, same provider"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
          resource2:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
      expect: {numa: [1], preferred: true}
  best-effort:
    - id: "Two providers, 2 hints each, same mask (some with different bits), same preferred"
      providers:
        - resource1:
            - {numa: [0, 1], preferred: true}
            - {numa: [0, 2], preferred: true}
        - resource2:
            - {numa: [0, 1], preferred: true}
            - {numa: [0, 2], preferred: true}
      expect: {numa: [0, 1], preferred: true}
    - id: "TopologyHint not set"
      providers: []
      expect: {numa: all, preferred: true}
    - id: "HintProvider returns empty non-nil map[string][]TopologyHint"
      providers:
        - {}
      expect: {numa: all, preferred: true}
    - id: "HintProvider returns -nil map[string][]TopologyHint from provider"
      providers:
        - resource: null
      expect: {numa: all, preferred: true}
    - id: "HintProvider returns empty non-nil map[string][]TopologyHint from provider"
      providers:
        - resource: []
      expect: {numa: all, preferred: false}
    - id: "Single TopologyHint with Preferred as true and NUMANodeAffinity as nil"
      providers:
        - resource:
            - {numa: null, preferred: true}
      expect: {numa: all, preferred: true}
    - id: "Single TopologyHint with Preferred as false and NUMANodeAffinity as nil"
      providers:
        - resource:
            - {numa: null, preferred: false}
      expect: {numa: all, preferred: false}
    - id: "Two providers, 1 hint each, no common mask"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [1], preferred: true}
      expect: {numa: all, preferred: false}
    - id: "Two providers, 1 hint each, same mask, 1 preferred, 1 not 1/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [0], preferred: false}
      expect: {numa: [0], preferred: false}
    - id: "Two providers, 1 hint each, same mask, 1 preferred, 1 not 2/2"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [1], preferred: false}
      expect: {numa: [1], preferred: false}
    - id: "Two providers, 1 hint each, 1 wider mask, both preferred 1/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [0, 1], preferred: true}
      expect: {numa: [0], preferred: false}
    - id: "Two providers, 1 with 2 hints, 1 with single non-preferred hint matching"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [0, 1], preferred: false}
      expect: {numa: [0], preferred: false}
    - id: "Two providers, 1 hint each, 1 wider mask, both preferred 2/2"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [0, 1], preferred: true}
      expect: {numa: [1], preferred: false}
    - id: "bestNonPreferredAffinityCount (1)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [0, 1], preferred: false}
      expect: {numa: [0, 1], preferred: false}
    - id: "bestNonPreferredAffinityCount (2)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [0, 3], preferred: false}
      expect: {numa: [0, 3], preferred: false}
    - id: "bestNonPreferredAffinityCount (3)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [1, 2], preferred: false}
      expect: {numa: [1, 2], preferred: false}
    - id: "bestNonPreferredAffinityCount (4)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [2, 3], preferred: false}
      expect: {numa: [2, 3], preferred: false}
  narrowest:
    - id: "bestNonPreferredAffinityCount (5)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [1, 2], preferred: false}
            - {numa: [2, 3], preferred: false}
      expect: {numa: [1, 2], preferred: false}
    - id: "bestNonPreferredAffinityCount (6)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [1, 2, 3], preferred: false}
            - {numa: [1, 2], preferred: false}
            - {numa: [1, 3], preferred: false}
            - {numa: [2, 3], preferred: false}
      expect: {numa: [1, 2], preferred: false}
  closest:
    - id: "Two providers, 2 hints each, same mask (some with different bits), same preferred"
      providers:
        - resource1:
            - {numa: [0, 4], preferred: true}
            - {numa: [0, 2], preferred: true}
        - resource2:
            - {numa: [0, 4], preferred: true}
            - {numa: [0, 2], preferred: true}
      expect: {numa: [0, 2], preferred: true}
    - id: "Two providers, 2 hints each, different mask"
      providers:
        - resource1:
            - {numa: [4], preferred: true}
            - {numa: [0, 2], preferred: true}
        - resource2:
            - {numa: [4], preferred: true}
            - {numa: [0, 2], preferred: true}
      expect: {numa: [4], preferred: true}
    - id: "bestNonPreferredAffinityCount (5)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [1, 2], preferred: false}
            - {numa: [2, 3], preferred: false}
      expect: {numa: [2, 3], preferred: false}
    - id: "bestNonPreferredAffinityCount (6)"
      providers:
        - resource1:
            - {numa: [0, 1, 2, 3], preferred: false}
            - {numa: [0, 1], preferred: false}
        - resource2:
            - {numa: [1, 2, 3], preferred: false}
            - {numa: [1, 2], preferred: false}
            - {numa: [1, 3], preferred: false}
            - {numa: [2, 3], preferred: false}
      expect: {numa: [2, 3], preferred: false}
  single-numa-node:
    - id: "TopologyHint not set"
      providers: []
      expect: {numa: null, preferred: true}
    - id: "HintProvider returns empty non-nil map[string][]TopologyHint"
      providers:
        - {}
      expect: {numa: null, preferred: true}
    - id: "HintProvider returns -nil map[string][]TopologyHint from provider"
      providers:
        - resource: null
      expect: {numa: null, preferred: true}
    - id: "HintProvider returns empty non-nil map[string][]TopologyHint from provider"
      providers:
        - resource: []
      expect: {numa: null, preferred: false}
    - id: "Single TopologyHint with Preferred as true and NUMANodeAffinity as nil"
      providers:
        - resource:
            - {numa: null, preferred: true}
      expect: {numa: null, preferred: true}
    - id: "Single TopologyHint with Preferred as false and NUMANodeAffinity as nil"
      providers:
        - resource:
            - {numa: null, preferred: false}
      expect: {numa: null, preferred: false}
    - id: "Two providers, 1 hint each, no common mask"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [1], preferred: true}
      expect: {numa: null, preferred: false}
    - id: "Two providers, 1 hint each, same mask, 1 preferred, 1 not 1/2"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
        - resource2:
            - {numa: [0], preferred: false}
      expect: {numa: null, preferred: false}
    - id: "Two providers, 1 hint each, same mask, 1 preferred, 1 not 2/2"
      providers:
        - resource1:
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [1], preferred: false}
      expect: {numa: null, preferred: false}
    - id: "Two providers, 1 with 2 hints, 1 with single non-preferred hint matching"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
        - resource2:
            - {numa: [0, 1], preferred: false}
      expect: {numa: null, preferred: false}
    - id: "Single NUMA hint generation"
      providers:
        - resource1:
            - {numa: [0, 1], preferred: true}
          resource2:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
      expect: {numa: null, preferred: false}
    - id: "One no-preference provider"
      providers:
        - resource1:
            - {numa: [0], preferred: true}
            - {numa: [1], preferred: true}
            - {numa: [0, 1], preferred: false}
        - {}
      expect: {numa: [0], preferred: true}
