# Scenario files that are refused. problems: parts of the messages, one for each problem, in order.

- id: nothing in it
  text: ""
  problems: ['s.yaml: "node" is missing']
- id: not a mapping
  text: "[1, 2]"
  problems: ["s.yaml:1: the file must be a mapping of keys"]
- id: not YAML
  text: "node: [1"
  problems: ["s.yaml:"]
- id: unknown keys, with the nearest one
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]
    kublet: {}
    steps:
      - create: {name: p, containres: [], containers: [{name: c, cpu: 1, nvidia.com/gpu/x: 1}]}
  problems:
    - 's.yaml:3: unknown key "kublet": expected one of node, kubeletVersion, kubelet, placement, running, allocated, steps (did you mean "kubelet"?)'
    - 's.yaml:5: steps[0].create.containers[0]: unknown key "nvidia.com/gpu/x": expected one of name, resources, requests, limits, cpu, memory, hugepages-<size>, or domain/name'
    - 's.yaml:5: steps[0].create: unknown key "containres": expected one of name, namespace, annotations, initContainers, containers, resources, overhead (did you mean "containers"?)'
- id: NUMA nodes
  text: |
    node:
      numaNodes:
        - {cpus: "0-3", memory: 8Gi}
        - {id: 64, cpus: "4-7", memory: 8Gi}
        - {id: 1, cpus: "7-4", memory: 8Gb, nvidia.com/gpu: 1}
        - {id: 1, cpus: "2", memory: 1Gi, hugepages-1Gi: 2Gi}
        - {id: 2, memory: 4Gi, hugepages-1Gi: 1536Mi}
  problems:
    - 's.yaml:3: node.numaNodes[0]: "id" is missing: expected a NUMA node id from 0 to 63'
    - 's.yaml:4: node.numaNodes[1].id: invalid value "64"'
    - 's.yaml:4: node.numaNodes[1].id: duplicate NUMA node 0'
    - 's.yaml:5: node.numaNodes[2].cpus: invalid value "7-4": must be a list of CPUs'
    - 's.yaml:5: node.numaNodes[2].memory: invalid value "8Gb": must be a size'
    - 's.yaml:5: node.numaNodes[2].nvidia.com/gpu: a NUMA node has memory and hugepages only'
    - 's.yaml:6: node.numaNodes[3].hugepages-1Gi: hugepages are more than the node''s memory'
    - 's.yaml:6: node.numaNodes[3].id: duplicate NUMA node 1'
    - 's.yaml:6: node.numaNodes[3].cpus: CPU 2 is also on NUMA node 0'
    - 's.yaml:7: node.numaNodes[4].hugepages-1Gi: "1536Mi" is not a whole number of pages: must be a multiple of 1Gi'
- id: a count of hugepages instead of their size
  text: |
    node: {numaNodes: [{id: 0, memory: 128Gi, hugepages-1Gi: 64, hugepages-2Mi: 1024}]}
  problems:
    - 'hugepages-1Gi: "64" is not a whole number of pages: must be a multiple of 1Gi; for 64 pages, write 64Gi'
    - 'hugepages-2Mi: "1024" is not a whole number of pages: must be a multiple of 2Mi; for 1024 pages, write 2Gi'
- id: the chart's values pasted into placement
  text: |
    node: {numaNodes: [{id: 0}]}
    placement:
      config: {weights: cpu=0}
      placement: {scope: pod}
  problems:
    - "s.yaml:3: placement.config: a scenario has no such level: put the keys"
    - "s.yaml:4: placement.placement: a scenario has no such level: put the keys"
- id: no reservedMemory beside a stated reservation
  text: |
    node: {numaNodes: [{id: 0, memory: 8Gi}]}
    kubelet: {memoryManagerPolicy: Static, systemReserved: {memory: 1000Mi}}
  problems: ["memory adds up to 0 bytes over all NUMA nodes but must be 1153433600"]
- id: required keys with nothing after them
  text: |
    node:
      numaNodes: [{id: , cpus: "0-3"}]
      devices: [{resource: , numa: 0, count: 1}]
  problems:
    - 's.yaml:2: node.numaNodes[0]: "id" is missing'
    - 's.yaml:3: node.devices[0]: "resource" is missing'
- id: no NUMA nodes
  text: "node: {numaNodes: []}"
  problems: ["s.yaml:1: node.numaNodes: at least one NUMA node is required"]
- id: distances
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0"}, {id: 1, cpus: "1"}]
      distances: [[10, 21]]
  problems: ["s.yaml:3: node.distances: must be 2 lists of 2 distances, one for each NUMA node in the order of their ids"]
- id: a mistyped distance, with the option that reads the distances
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0"}, {id: 1, cpus: "1"}]
      distances: [[10, 21], [21, 1O]]
    kubelet: {topologyManagerPolicy: restricted, topologyManagerPolicyOptions: {prefer-closest-numa-nodes: "true"}}
  problems: ['s.yaml:3: node.distances[1][1]: invalid value "1O"']
- id: an empty row of distances
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0"}, {id: 1, cpus: "1"}]
      distances: [[10, 21], []]
  problems: ["s.yaml:3: node.distances: must be 2 lists of 2 distances"]
- id: CPU topology
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3"}, {id: 1, cpus: "4-7"}]
      cpuTopology:
        sockets: {a: "0-3", 0: "0-3", 1: "3-6"}
        cores: ["0,4", "8,9"]
  problems:
    - 's.yaml:4: node.cpuTopology.sockets.a: the key must be a whole number'
    - 's.yaml:4: node.cpuTopology.sockets: duplicate CPU 3'
    - 's.yaml:4: node.cpuTopology.sockets: CPU 7 is in no socket'
    - 'node.cpuTopology.cores[0]: the CPUs of a core are not on one NUMA node'
    - 'node.cpuTopology.cores[0]: the CPUs of a core are not on one socket'
    - 's.yaml:5: node.cpuTopology.cores: CPU 8 is on no NUMA node'
    - 's.yaml:5: node.cpuTopology.cores: CPU 9 is on no NUMA node'
- id: devices
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3"}]
      devices:
        - {resource: gpu, numa: 0, count: 1}
        - {resource: example.com/gpu, numa: 1, count: 1}
        - {resource: example.com/gpu, numa: 0}
        - {resource: example.com/gpu, count: 1}
        - {resource: example.com/gpu, numa: 0, ids: [a, a]}
        - {resource: example.com/gpu, numa: 0, count: 0}
  problems:
    - 's.yaml:4: node.devices[0].resource: invalid value "gpu": must be a name of the form domain/name'
    - 's.yaml:5: node.devices[1].numa: the machine has no NUMA node 1'
    - 's.yaml:6: node.devices[2]: exactly one of count and ids must be set'
    - 's.yaml:7: node.devices[3]: "numa" is missing'
    - 's.yaml:8: node.devices[4].ids: example.com/gpu has a duplicate device "a"'
    - 's.yaml:9: node.devices[5].count: invalid value "0"'
- id: kubelet
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet:
      topologyManagerPolicy: single
      topologyManagerScope: containers
      memoryManagerPolicy: static
      reservedMemory: [{numaNode: 0}]
      featureGates: {CPUManagerPolicyOptions: false, CPUManagerPolicyAlphaOption: true}
      maxPod: 110
  problems:
    - 's.yaml:3: kubelet.topologyManagerPolicy: invalid value "single": must be one of none, best-effort, restricted, single-numa-node'
    - 's.yaml:4: kubelet.topologyManagerScope: invalid value "containers": must be one of container, pod'
    - 's.yaml:5: kubelet.memoryManagerPolicy: invalid value "static": must be one of None, Static'
    - 's.yaml:6: kubelet.reservedMemory[0]: "limits" is missing'
    - 's.yaml:7: kubelet.featureGates.CPUManagerPolicyOptions: is always on'
    - 's.yaml:7: kubelet.featureGates: unknown feature gate "CPUManagerPolicyAlphaOption" (did you mean'
    - 's.yaml:8: kubelet: unknown key "maxPod"'
- id: a gate that is not modelled
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet: {featureGates: {PodLevelResourceManagers: true}}
    steps: [{create: {name: a, resources: {cpu: 1}, containers: [{name: c}]}}]
  problems: ["s.yaml:2: kubelet.featureGates: PodLevelResourceManagers=true is not modelled, and pod a has"]
- id: an option of a later kubelet
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubeletVersion: v1.37.2
    kubelet: {topologyManagerPolicy: restricted, topologyManagerPolicyOptions: {numa-allocation-strategy: none}}
  problems: ["'numa-allocation-strategy' needs kubelet 1.38, not 1.37"]
- id: no version, and no kubelet settings
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubeletVersion: latest
    kubelet: {kind: PerformanceProfile, spec: {cpu: {reserved: "0"}}}
  problems: ['s.yaml:2: kubeletVersion: invalid value "latest"', "s.yaml:3: kubelet.kind: this PerformanceProfile has no"]
- id: a value inside another object
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet:
      kind: KubeletConfig
      spec:
        kubeletConfig:
          systemReserved:
            cpu: "1"
            memory: 1 GB
  problems: ['s.yaml:8: kubelet.spec.kubeletConfig.systemReserved.memory: invalid value "1 GB": must be a quantity']
- id: a character that cannot be seen
  text: "node: {numaNodes: [{id: 0, cpus: 0-3, memory: 8Gi\u00a0}]}\n\u200bsteps: []"
  problems: ['invalid value "8Gi<U+00A0 no-break space>"', 'unknown key "<U+200B zero width space>steps"']
- id: placement
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    placement: {strategy: packed, weights: "cpu=101", enforcement: nobody}
  problems:
    - 's.yaml:2: placement.strategy: invalid value "packed": must be one of none, most-allocated, least-allocated'
    - 's.yaml:2: placement.weights: invalid entry "cpu=101"'
    - 's.yaml:2: placement.enforcement: invalid value "nobody": must be one of off, kubelet, preferred, gate, nri (steering means gate)'
- id: an unknown goal
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    placement: {goal: packed}
  problems: ['s.yaml:2: placement.goal: invalid value "packed": must be observe, pack or spread']
- id: pods
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    steps:
      - create: {name: P, containers: [{name: c, cpu: -1}]}
      - create: {name: p, containers: [{cpu: 1}, {name: c, example.com/gpu: 500m}, {name: c}]}
      - create: {name: q}
      - create: {name: r, containers: [{name: c, cpu: 1, limits: {cpu: 1}}]}
      - create: {name: s, containers: [{name: c, requests: {cpu: 2, example.com/gpu: 1}, limits: {cpu: 1}}]}
      - create: {name: t, initContainers: [{name: i, restartPolicy: always}], containers: [{name: c}]}
  problems:
    - 's.yaml:3: steps[0].create.name: invalid value "P"'
    - 's.yaml:3: steps[0].create.containers[0].cpu: invalid value "-1"'
    - 's.yaml:4: steps[1].create.containers[0]: "name" is missing'
    - 's.yaml:4: steps[1].create.containers[1].example.com/gpu: invalid value "500m": must be a whole number of devices'
    - 's.yaml:4: steps[1].create: duplicate container name "c"'
    - 's.yaml:5: steps[2].create: a pod needs "containers"'
    - 's.yaml:6: steps[3].create.containers[0].cpu: set amounts either in the container or in "limits", not in both'
    - 's.yaml:7: steps[4].create.containers[0].requests: cpu: the request is above the limit'
    - 's.yaml:7: steps[4].create.containers[0].requests: example.com/gpu: devices need a limit, and a request equal to it'
    - 's.yaml:8: steps[5].create.initContainers[0].restartPolicy: invalid value "always": must be one of Always'
- id: steps
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]
      devices: [{resource: example.com/gpu, numa: 0, count: 1}]
    steps:
      - create: {name: p, containers: [{name: c}]}
      - create: {name: p, containers: [{name: c}]}
      - delete: q
      - {delete: p, create: {name: r, containers: [{name: c}]}}
      - unhealthy: {resource: example.com/vf, ids: [vf-0]}
      - healthy: {resource: example.com/gpu, ids: [gpu-0-1]}
      - restart: kubelet
  problems:
    - 's.yaml:6: steps[1].create: a pod named "p" was created at s.yaml:5 and not deleted since'
    - 's.yaml:7: steps[2].delete: no pod named "q" was created before'
    - 's.yaml:8: steps[3]: a step must have exactly one of create, delete, unhealthy, healthy'
    - 's.yaml:9: steps[4].unhealthy.resource: the node has no example.com/vf'
    - 's.yaml:10: steps[5].healthy.ids: example.com/gpu has no device "gpu-0-1"'
    - 's.yaml:11: steps[6]: unknown key "restart"'
    - 's.yaml:11: steps[6]: a step must have exactly one of create, delete, unhealthy, healthy'
- id: keys of steering
  text: |
    node: {numaNodes: [{id: 0}]}
    placement:
      enforcement: steering
      steering:
        mode: always
        headroom: {cpu: -1, disk: 1}
        backof: 5m
  problems:
    - 's.yaml:5: placement.steering.mode: invalid value "always"'
    - 's.yaml:6: placement.steering.headroom.cpu: invalid value "-1"'
    - 's.yaml:6: placement.steering.headroom: unknown key "disk": expected one of cpu, memory'
    - 's.yaml:7: placement.steering: unknown key "backof"'

# From here on the file can be read, but no kubelet would start with it.
- id: "kubernetes#109766 what reservedMemory adds up to"
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet:
      memoryManagerPolicy: Static
      systemReserved: {memory: 893Mi}
      reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]
  problems: ["s.yaml:3: kubelet.memoryManagerPolicy: reservedMemory: memory adds up to 1073741824 bytes over all NUMA nodes but must be 1041235968"]
- id: static CPU manager without a reservation
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet: {cpuManagerPolicy: static}
  problems: ["s.yaml:2: kubelet.cpuManagerPolicy: the CPU manager's static policy needs a CPU reservation"]
- id: static CPU manager without CPUs
  text: |
    node: {numaNodes: [{id: 0, memory: 8Gi}]}
    kubelet: {cpuManagerPolicy: static, reservedSystemCPUs: "0"}
  problems: ["s.yaml:2: kubelet.cpuManagerPolicy: the static CPU manager needs a NUMA node with CPUs"]
- id: several managers at once
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet:
      topologyManagerPolicy: best-effort
      topologyManagerPolicyOptions: {numa-allocation-strategy: most-allocated}
      cpuManagerPolicy: static
      cpuManagerPolicyOptions: {align-by-socket: "true"}
      reservedSystemCPUs: "0"
      memoryManagerPolicy: Static
  problems:
    - "s.yaml:4: kubelet.topologyManagerPolicyOptions: Topology Manager policy option 'numa-allocation-strategy' is alpha"
    - "s.yaml:5: kubelet.cpuManagerPolicy: CPU Manager policy option 'align-by-socket' is alpha"
    - 's.yaml:8: kubelet.memoryManagerPolicy: Static needs "reservedMemory", such as [{numaNode: 0, limits: {memory: 1Gi}}]'
- id: "kubernetes#124144 max-allowable-numa-nodes is a number"
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet: {topologyManagerPolicy: restricted, topologyManagerPolicyOptions: {max-allowable-numa-nodes: "true"}}
  problems: ["s.yaml:2: kubelet.topologyManagerPolicyOptions: Topology Manager policy option 'max-allowable-numa-nodes': invalid value 'true'"]
- id: more than 8 NUMA nodes
  text: |
    node: {numaNodes: [{id: 0}, {id: 1}, {id: 2}, {id: 3}, {id: 4}, {id: 5}, {id: 6}, {id: 7}, {id: 8}]}
    kubelet: {topologyManagerPolicy: best-effort}
  problems: ["s.yaml:2: kubelet.topologyManagerPolicy: Topology Manager policy 'best-effort' supports at most 8 NUMA nodes"]
- id: two strategies
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    kubelet:
      topologyManagerPolicy: restricted
      topologyManagerPolicyOptions: {numa-allocation-strategy: most-allocated}
      featureGates: {TopologyManagerPolicyAlphaOptions: true}
    placement: {strategy: least-allocated, enforcement: kubelet}
  problems: ["s.yaml:6: placement.enforcement: the strategy is already set in the kubelet's topologyManagerPolicyOptions"]
- id: initial shares that cannot be
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]
      devices: [{resource: example.com/gpu, numa: 0, count: 1}]
    kubelet:
      cpuManagerPolicy: static
      reservedSystemCPUs: "0"
    allocated:
      - {numa: 0, cpu: 4, memory: 1Gi}
      - {numa: 0, cpu: 500m, example.com/gpu: 2, example.com/vf: 1}
  problems:
    - "s.yaml:8: allocated[0].cpu: NUMA node 0 has 3 free, not 4"
    - "s.yaml:8: allocated[0].memory: no memory is bound to a NUMA node unless memoryManagerPolicy is Static"
    - "s.yaml:9: allocated[1].cpu: exclusive CPUs are whole CPUs"
    - "s.yaml:9: allocated[1].example.com/gpu: NUMA node 0 has 1 free, not 2"
    - "s.yaml:9: allocated[1].example.com/vf: the node has no such resource"
- id: more reserved than there is
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi, hugepages-1Gi: 7Gi}]}
    kubelet:
      memoryManagerPolicy: Static
      reservedMemory: [{numaNode: 0, limits: {memory: 2Gi}}]
  problems: ["s.yaml:3: kubelet.memoryManagerPolicy: reservedMemory of NUMA node 0: memory: the node has 1073741824 bytes"]
- id: running pods
  text: |
    node:
      numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]
      devices: [{resource: example.com/a, numa: 0, ids: [x, y]}]
    running:
      - name: p
        containers: [{name: c}, {name: d}]
        holds:
          - {container: c, cpus: "1,9", devices: {example.com/a: [x, z]}}
          - {container: d, cpus: "1", devices: {example.com/a: [x]}, memory: [{numa: 1, memory: 1Gi}]}
          - {container: e, memory: [{numa: 0, cpu: 1}]}
      - {name: p, containers: [{name: c}]}
      - {name: p, namespace: a, containers: [{name: c}]}
      - {name: q, namespace: a, containers: [{name: c}]}
      - {name: q, namespace: b, containers: [{name: c}]}
    steps:
      - create: {name: p, containers: [{name: c}]}
      - delete: q
      - delete: c/p
      - delete: A
  problems:
    - 's.yaml:8: running[0].holds[0].cpus: the machine has no CPU 9'
    - 's.yaml:8: running[0].holds[0].devices.example.com/a: example.com/a has no device "z"'
    - 's.yaml:9: running[0].holds[1].cpus: CPU 1 is held twice'
    - 's.yaml:9: running[0].holds[1].memory[0].numa: the machine has no NUMA node 1'
    - 's.yaml:9: running[0].holds[1].devices.example.com/a: example.com/a: device "x" is held twice'
    - 's.yaml:10: running[0].holds[2].memory[0].cpu: is not a memory resource'
    - 's.yaml:10: running[0].holds[2].container: the pod has no container "e"'
    - 's.yaml:11: running[1].name: a pod named "p" is already running'
    - 's.yaml:16: steps[0].create: a pod named "p" was created at the start and not deleted since'
    - 's.yaml:17: steps[1].delete: several pods are named "q": write a/q or another namespace'
    - 's.yaml:18: steps[2].delete: no pod named "p" was created before'
    - "s.yaml:19: steps[3].delete: invalid value \"A\": must be a pod's name, or namespace/name"
- id: too many replicas
  text: |
    node: {numaNodes: [{id: 0, cpus: "0-3", memory: 8Gi}]}
    steps:
      - create:
          kind: Deployment
          metadata: {name: a}
          spec: {replicas: 2000, template: {spec: {containers: [{name: c}]}}}
  problems: ['s.yaml:4: steps[0].create: 2000 replicas are too many for one node']
