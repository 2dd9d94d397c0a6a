# Which devices inside the chosen mask. Groups are written as group: [ids]; `free` are the offered ids.
- id: one-vf-most-allocated-takes-the-fullest-pf
  strategy: most-allocated
  groups: {pf0: [a1, a2, a3, a4], pf1: [b1, b2, b3, b4]}
  free: [a1, a2, a3, b4]
  size: 1
  expect: [b4]
- id: one-vf-least-allocated-takes-the-emptiest-pf
  strategy: least-allocated
  groups: {pf0: [a1, a2, a3, a4], pf1: [b1, b2, b3, b4]}
  free: [a1, a2, a3, b4]
  size: 1
  expect: [a1]
- id: one-vf-without-strategy-takes-the-first
  strategy: none
  groups: {pf0: [a1, a2, a3, a4], pf1: [b1, b2, b3, b4]}
  free: [b4, a2, a3]
  size: 1
  expect: [a2]
- id: sriov-network-device-plugin-255-vfs-of-one-pod-stay-on-one-pf
  strategy: most-allocated
  groups: {pf0: [a1, a2, a3, a4], pf1: [b1, b2, b3, b4]}
  free: [a1, b1, b2, b3]
  size: 2
  expect: [b1, b2]
- id: no-pf-holds-all-takes-the-largest-first
  strategy: most-allocated
  groups: {pf0: [a1, a2], pf1: [b1, b2, b3], pf2: [c1]}
  free: [a1, a2, b1, b2, b3, c1]
  size: 4
  expect: [b1, b2, b3, c1]
- id: sriov-cni-219-a-just-freed-vf-is-avoided
  strategy: most-allocated
  groups: {pf0: [a1, a2, a3]}
  free: [a1, a2, a3]
  freed_at: {a1: 50.0, a2: 40.0}
  size: 1
  expect: [a3]
- id: all-freed-takes-the-one-freed-longest-ago
  strategy: none
  groups: {pf0: [a1, a2, a3]}
  free: [a1, a2, a3]
  freed_at: {a1: 50.0, a2: 40.0, a3: 60.0}
  size: 1
  expect: [a2]
- id: natural-order-not-text-order
  strategy: none
  groups: {card: [gpu2, gpu10, gpu1]}
  free: [gpu10, gpu2]
  size: 1
  expect: [gpu2]
- id: must-include-draws-the-rest-to-its-group
  strategy: least-allocated
  groups: {pf0: [a1, a2, a3], pf1: [b1, b2, b3, b4]}
  free: [a1, a2, a3, b1, b2, b3, b4]
  must_include: [a2]
  size: 2
  expect: [a1, a2]
- id: k8s-device-plugin-1193-pairs-stay-whole
  strategy: most-allocated
  groups: {pair0: [g0, g1], pair1: [g2, g3], pair2: [g4, g5]}
  free: [g1, g2, g3, g4, g5]
  size: 1
  expect: [g1]
- id: bond-cni-3-spread-vfs-take-the-emptiest-distinct-ports
  resource: intel.com/sriov
  strategy: least-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, b1, b2, c1, c2, c3]
  size: 2
  expect: [b1, c1]
- id: a-bond-takes-the-last-vf-of-a-port
  resource: intel.com/sriov
  strategy: least-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, a2, a3, b3]
  size: 2
  expect: [a1, b3]
- id: more-vfs-than-ports-are-spread-evenly
  resource: intel.com/sriov
  strategy: least-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, a2, a3, b1, b2, b3]
  size: 4
  expect: [a1, a2, b1, b2]
- id: a-bond-avoids-the-port-of-a-reused-vf
  resource: intel.com/sriov
  strategy: least-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, a2, a3, b1]
  must_include: [a2]
  size: 2
  expect: [a2, b1]
- id: a-packed-bond-takes-distinct-ports
  resource: intel.com/sriov
  strategy: most-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, a2, b1, b2]
  size: 2
  expect: [a1, b1]
- id: spread-partitions-stay-on-one-gpu
  resource: amd.com/gpu
  strategy: least-allocated
  groups: {a: [a1, a2, a3], b: [b1, b2, b3], c: [c1, c2, c3]}
  free: [a1, a2, b1, b2]
  size: 2
  expect: [a1, a2]
