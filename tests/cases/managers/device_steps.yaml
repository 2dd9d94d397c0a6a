# The kubelet's steps for one resource of one container (devicesToAllocate, kubelet v1.37.2).
# devices: id -> NUMA nodes ([] = no topology); unhealthy, in_use, reusable: ids; held: ids or absent.
# affinity: the nodes of the Topology Manager's mask, absent without a hint.
# call: what the plugin is asked (absent: it is not asked); reply: what it answers (absent: nothing).
# chosen: the result with sets walked in natural order; refused: the reason instead.

- id: no hint, everything free is offered
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  size: 2
  call: {available: [a0, a1, b0, b1], must_include: [], size: 2}
  reply: [b0, b1]
  chosen: [b0, b1]

- id: no hint, the plugin is asked even when it has no choice
  devices: {a0: [0], b0: [1]}
  size: 2
  call: {available: [a0, b0], must_include: [], size: 2}
  reply: []
  chosen: [a0, b0]

- id: no hint, devices in use and unhealthy ones are not offered
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  in_use: [a0]
  unhealthy: [b1]
  size: 1
  call: {available: [a1, b0], must_include: [], size: 1}
  reply: [b0]
  chosen: [b0]

- id: hint, needed < aligned, only the aligned devices are offered
  devices: {a0: [0], a1: [0], a2: [0], b0: [1], b1: [1]}
  affinity: [0]
  size: 2
  call: {available: [a0, a1, a2], must_include: [], size: 2}
  reply: [a1, a2]
  chosen: [a1, a2]

- id: hint, needed == aligned, the plugin is not asked
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  affinity: [1]
  size: 2
  chosen: [b0, b1]

- id: hint, needed > aligned, all aligned are taken and everything free is offered
  devices: {a0: [0], b0: [1], b1: [1], c0: [2]}
  affinity: [0]
  size: 2
  call: {available: [a0, b0, b1, c0], must_include: [a0], size: 2}
  reply: [a0, c0]
  chosen: [a0, c0]

- id: hint, needed > aligned, no reply, unaligned before those without topology
  devices: {a0: [0], n0: [], z0: [1]}
  affinity: [0]
  size: 2
  call: {available: [a0, n0, z0], must_include: [a0], size: 2}
  chosen: [a0, z0]

- id: hint, needed > aligned, no reply, without topology last
  devices: {a0: [0], n0: [], z0: [1]}
  affinity: [0]
  size: 3
  call: {available: [a0, n0, z0], must_include: [a0], size: 3}
  chosen: [a0, n0, z0]

- id: hint, no aligned device at all
  devices: {a0: [0], b0: [1]}
  affinity: [2]
  size: 1
  call: {available: [a0, b0], must_include: [], size: 1}
  reply: [b0]
  chosen: [b0]

- id: hint, a device on several nodes is aligned if one of them is in the mask
  devices: {a0: [0, 1], b0: [1], c0: [2]}
  affinity: [0]
  size: 1
  chosen: [a0]

- id: hint, no device of the resource has topology, as without a hint
  devices: {n0: [], n1: []}
  affinity: [0]
  size: 1
  call: {available: [n0, n1], must_include: [], size: 1}
  reply: [n1]
  chosen: [n1]

- id: hint, an unhealthy device's topology is enough for the mask to count
  devices: {n0: [], a0: [0], n1: []}
  unhealthy: [a0]
  affinity: [0]
  size: 1
  call: {available: [n0, n1], must_include: [], size: 1}
  chosen: [n0]

- id: node -1 is no topology
  devices: {a0: [0], m0: [-1], z0: [1]}
  affinity: [0]
  size: 2
  call: {available: [a0, m0, z0], must_include: [a0], size: 2}
  chosen: [a0, z0]

- id: hint, a reply outside the offered set is ignored and filled up from the aligned
  devices: {a0: [0], a1: [0], a2: [0], b0: [1]}
  affinity: [0]
  size: 2
  call: {available: [a0, a1, a2], must_include: [], size: 2}
  reply: [b0, a2]
  chosen: [a0, a2]

- id: no hint, unknown ids in the reply are ignored
  devices: {a0: [0], b0: [1]}
  size: 1
  call: {available: [a0, b0], must_include: [], size: 1}
  reply: [ghost, b0]
  chosen: [b0]

- id: no hint, a short reply is filled up
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  size: 3
  call: {available: [a0, a1, b0, b1], must_include: [], size: 3}
  reply: [b1]
  chosen: [a0, a1, b1]

- id: no hint, a long reply is cut in the order of walking
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  size: 1
  call: {available: [a0, a1, b0, b1], must_include: [], size: 1}
  reply: [b1, b0]
  chosen: [b0]

- id: reusable devices suffice, the plugin is not asked
  devices: {a0: [0], a1: [0], b0: [1]}
  in_use: [a0, a1]
  reusable: [a0, a1]
  size: 1
  chosen: [a0]

- id: reusable devices are taken first and must be included
  devices: {a0: [0], a1: [0], b0: [1], b1: [1]}
  in_use: [a0]
  reusable: [a0]
  size: 2
  call: {available: [a0, a1, b0, b1], must_include: [a0], size: 2}
  reply: [a0, b1]
  chosen: [a0, b1]

- id: reusable devices and a hint, aligned and taken are offered
  devices: {a0: [0], b0: [1], b1: [1]}
  in_use: [a0]
  reusable: [a0]
  affinity: [1]
  size: 2
  call: {available: [a0, b0, b1], must_include: [a0], size: 2}
  reply: [a0, b1]
  chosen: [a0, b1]

- id: a restarted container keeps its devices
  devices: {a0: [0], b0: [1]}
  in_use: [b0]
  held: [b0]
  size: 1
  chosen: []

- id: size 0
  devices: {a0: [0]}
  size: 0
  chosen: []

- id: never registered
  size: 1
  refused: unregistered

- id: registered, but no device yet
  devices: {}
  size: 1
  refused: no-healthy-devices

- id: all unhealthy, even for size 0
  devices: {a0: [0]}
  unhealthy: [a0]
  size: 0
  refused: no-healthy-devices

- id: a restarted container's device is unhealthy
  devices: {a0: [0], b0: [1]}
  unhealthy: [b0]
  held: [b0]
  size: 1
  refused: held-device-unhealthy

- id: the request changed
  devices: {a0: [0], b0: [1]}
  held: [b0]
  size: 2
  refused: request-changed

- id: too few free devices
  devices: {a0: [0], b0: [1]}
  in_use: [a0]
  affinity: [1]
  size: 2
  refused: too-few-devices
