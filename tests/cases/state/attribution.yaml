# list: pod -> its listed containers, in order, with what each holds (vf0: a VF on NUMA node 0; cpu: exclusive CPUs)
# specs: pod -> its containers (init/ and side/ mark init containers and sidecars), with limits
# ask: resource and number; is: the pod, if known; container, request: what is known of it
- id: one candidate of two asks for that
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {vf: 1}}, b: {c0: {gpu: 1}}}
  ask: [vf, 1]
  is: a
  container: c0
  request: {vf: 1}
- id: the number tells them apart
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {vf: 1}}, b: {c0: {vf: 2}}}
  ask: [vf, 2]
  is: b
  request: {vf: 2}
- id: several pods, one request
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {vf: 1, gpu: 1}}, b: {c0: {vf: 1, gpu: 1}}}
  ask: [vf, 1]
  is: null
  of: [a, b]
  request: {vf: 1, gpu: 1}
  rest: {gpu: 1}
- id: several pods, several requests
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {vf: 1, gpu: 1}}, b: {c0: {vf: 1}}}
  ask: [vf, 1]
  is: null
  of: [a, b]
- id: a pod without a spec may be the one
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {vf: 1}}}
  ask: [vf, 1]
  is: null
  of: [a, b]
- id: a pod without a spec is the one that is left
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {gpu: 1}}}
  ask: [vf, 1]
  is: b
- id: no spec fits, so the specs prove nothing
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {gpu: 1}}, b: {c0: {gpu: 1}}}
  ask: [vf, 1]
  is: null
  of: [a, b]
- id: a spec with other containers is that of a namesake
  list: {a: [[]], b: [[]]}
  specs: {a: {other: {vf: 2}}, b: {c0: {gpu: 1}}}
  ask: [vf, 1]
  is: a
- id: under the name of a pod that has ended another one is listed
  list: {a: [[]], b: [[]]}
  specs: {a: {c0: {gpu: 2}}, b: {c0: {gpu: 1}}}
  ended: [a]
  ask: [vf, 1]
  is: a
  request: null
- id: the second resource of a container
  list: {a: [[vf1]]}
  specs: {a: {c0: {vf: 1, gpu: 2, nic: 1}}}
  ask: [gpu, 2]
  is: a
  container: c0
  request: {vf: 1, gpu: 2, nic: 1}
  rest: {nic: 1}
  held: [1]
- id: the later container asks, whose size is another one
  list: {a: [[vf1], []]}
  specs: {a: {c0: {vf: 1, gpu: 1}, c1: {gpu: 2}}}
  ask: [gpu, 2]
  is: a
  container: c1
  request: {gpu: 2}
  held: []
- id: of containers that ask for the same, the first calls
  list: {a: [[], []]}
  specs: {a: {c0: {vf: 1, gpu: 1}, c1: {vf: 1, gpu: 1}}}
  ask: [vf, 1]
  is: a
  container: c0
  request: {vf: 1, gpu: 1}
  rest: {gpu: 1}
- id: an init container is not listed
  list: {a: [[]]}
  specs: {a: {init/setup: {vf: 1}, c0: {gpu: 1}}}
  ask: [vf, 1]
  is: a
  container: setup
  request: {vf: 1}
- id: an init container calls before those that reuse its devices
  list: {a: [[], []]}
  specs: {a: {init/setup: {vf: 1}, init/more: {vf: 3}, c0: {gpu: 1, vf: 1}, c1: {gpu: 2}}}
  ask: [vf, 1]
  is: a
  container: setup
  request: {vf: 1}
- id: a sidecar keeps what it has
  list: {a: [[], []]}
  specs: {a: {side/c0: {vf: 1}, c1: {vf: 2}}}
  ask: [vf, 1]
  is: a
  container: c0
  request: {vf: 1}
- id: a container with exclusive CPUs is done, and so are those before it
  list: {a: [[], [cpu], []]}
  specs: {a: {side/c0: {vf: 1}, c1: {cpu: 2}, c2: {vf: 1, gpu: 1}}}
  ask: [vf, 1]
  is: a
  container: c2
  request: {vf: 1, gpu: 1}
  rest: {gpu: 1}
- id: exclusive CPUs and memory of a Guaranteed pod
  list: {a: [[]]}
  specs: {a: {c0: {vf: 1, cpu: "2", memory: 1Gi, hugepages-2Mi: 4Mi, ephemeral-storage: 1Gi}}}
  ask: [vf, 1]
  is: a
  request: {vf: 1, cpu: 2, memory: 1073741824, hugepages-2Mi: 4194304}
- id: shared CPUs are on no node
  list: {a: [[]]}
  specs: {a: {c0: {vf: 1, cpu: 500m, memory: 1Gi}}}
  ask: [vf, 1]
  is: a
  request: {vf: 1, memory: 1073741824}
- id: a Burstable pod has no CPUs or memory of its own
  list: {a: [[]]}
  specs: {a: {c0: {vf: 1, cpu: "2"}}}
  ask: [vf, 1]
  is: a
  request: {vf: 1}
