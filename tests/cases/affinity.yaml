# Pods' specs and their terms: [weight, {label: least value}], perhaps with {label: exact value} or the only goal that
# has the term. Only the goal pack has the terms with leftover.
# Both `numaplace affinity` and the chart's policy at a real API server must give them.
- id: one-gpu
  containers: [{nvidia.com/gpu: 1}]
  terms:
    - [1, {free.nvidia.com.numaplace.io/gpu: 1}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 1}]
- id: containers-add-up
  containers: [{nvidia.com/gpu: 1}, {}, {nvidia.com/gpu: 2, cpu: 4}]
  terms:
    - [1, {free.nvidia.com.numaplace.io/gpu: 3}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 3}]
- id: init-container-with-the-sidecars-before-it
  init: [{nvidia.com/gpu: 1, sidecar: true}, {nvidia.com/gpu: 4}, {nvidia.com/gpu: 1, sidecar: true}]
  containers: [{nvidia.com/gpu: 1}]
  terms:
    - [1, {free.nvidia.com.numaplace.io/gpu: 5}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 5}]
- id: sidecars-run-beside-the-containers
  init: [{nvidia.com/gpu: 2}, {nvidia.com/gpu: 1, sidecar: true}]
  containers: [{nvidia.com/gpu: 2}]
  terms:
    - [1, {free.nvidia.com.numaplace.io/gpu: 3}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 3}]
- id: two-resources
  containers: [{nvidia.com/gpu: 2}, {intel.com/vf: 1, numaplace.io/numa: 1}]
  terms:
    - [2, {free.intel.com.numaplace.io/vf: 1}]
    - [1, {leftover.intel.com.numaplace.io/vf: 1}]
    - [2, {free.nvidia.com.numaplace.io/gpu: 2}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 2}]
- id: exclusive-cpus
  containers: [{intel.com/vf: 3, cpu: 8, memory: 1Gi}, {cpu: 1500m, memory: 1Gi}, {cpu: 2000m, memory: 1Gi}]
  terms:
    - [1, {free.intel.com.numaplace.io/vf: 3, cpus-2.intel.com.numaplace.io/vf: 10}]
    - [1, {leftover.intel.com.numaplace.io/vf: 3, cpus-2.intel.com.numaplace.io/vf: 10}]
    - [1, {free.intel.com.numaplace.io/vf: 3, cpus-4.intel.com.numaplace.io/vf: 20}, spread]
    - - 1
      - {free.intel.com.numaplace.io/vf: 3, cpus-2.intel.com.numaplace.io/vf: 10}
      - {free.intel.com.numaplace.io/vf: 3}
    - - 1
      - {free.intel.com.numaplace.io/vf: 3, cpus-2.intel.com.numaplace.io/vf: 10}
      - {cpus-2.intel.com.numaplace.io/vf: 10}
    - - 1
      - {free.intel.com.numaplace.io/vf: 3, cpus-2.intel.com.numaplace.io/vf: 10}
      - {mincpu-2.intel.com.numaplace.io/vf: 10}
- id: two-resources-with-exclusive-cpus
  containers: [{intel.com/vf: 1, nvidia.com/gpu: 2, cpu: 6, memory: 1Gi}]
  terms:
    - [5, {free.intel.com.numaplace.io/vf: 1, cpus-1.intel.com.numaplace.io/vf: 6}]
    - [1, {leftover.intel.com.numaplace.io/vf: 1, cpus-1.intel.com.numaplace.io/vf: 6}]
    - [1, {free.intel.com.numaplace.io/vf: 1, cpus-2.intel.com.numaplace.io/vf: 12}, spread]
    - - 1
      - {free.intel.com.numaplace.io/vf: 1, cpus-1.intel.com.numaplace.io/vf: 6}
      - {free.intel.com.numaplace.io/vf: 1}
    - - 1
      - {free.intel.com.numaplace.io/vf: 1, cpus-1.intel.com.numaplace.io/vf: 6}
      - {cpus-1.intel.com.numaplace.io/vf: 6}
    - - 1
      - {free.intel.com.numaplace.io/vf: 1, cpus-1.intel.com.numaplace.io/vf: 6}
      - {mincpu-1.intel.com.numaplace.io/vf: 6}
    - [5, {free.nvidia.com.numaplace.io/gpu: 2, cpus-2.nvidia.com.numaplace.io/gpu: 6}]
    - [1, {leftover.nvidia.com.numaplace.io/gpu: 2, cpus-2.nvidia.com.numaplace.io/gpu: 6}]
    - [1, {free.nvidia.com.numaplace.io/gpu: 2, cpus-4.nvidia.com.numaplace.io/gpu: 12}, spread]
    - - 1
      - {free.nvidia.com.numaplace.io/gpu: 2, cpus-2.nvidia.com.numaplace.io/gpu: 6}
      - {free.nvidia.com.numaplace.io/gpu: 2}
    - - 1
      - {free.nvidia.com.numaplace.io/gpu: 2, cpus-2.nvidia.com.numaplace.io/gpu: 6}
      - {cpus-2.nvidia.com.numaplace.io/gpu: 6}
    - - 1
      - {free.nvidia.com.numaplace.io/gpu: 2, cpus-2.nvidia.com.numaplace.io/gpu: 6}
      - {mincpu-2.nvidia.com.numaplace.io/gpu: 6}
- id: burstable-pod-has-no-exclusive-cpus
  init: [{}]
  containers: [{intel.com/vf: 1, cpu: 8, memory: 1Gi}]
  terms:
    - [1, {free.intel.com.numaplace.io/vf: 1}]
    - [1, {leftover.intel.com.numaplace.io/vf: 1}]
- id: pod-level-resources-have-no-exclusive-cpus
  pod: {cpu: 8, memory: 1Gi}
  containers: [{intel.com/vf: 1, cpu: 8, memory: 1Gi}]
  terms:
    - [1, {free.intel.com.numaplace.io/vf: 1}]
    - [1, {leftover.intel.com.numaplace.io/vf: 1}]
- id: beyond-the-labels-limits
  containers: [{intel.com/vf: 1k, cpu: 2k, memory: 1Gi}]
  terms:
    - [1, {free.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}]
    - [1, {leftover.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}]
    - [1, {free.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}, spread]
    - - 1
      - {free.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}
      - {free.intel.com.numaplace.io/vf: 16}
    - - 1
      - {free.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}
      - {cpus-4.intel.com.numaplace.io/vf: 999}
    - - 1
      - {free.intel.com.numaplace.io/vf: 16, cpus-4.intel.com.numaplace.io/vf: 999}
      - {mincpu-4.intel.com.numaplace.io/vf: 999}
- id: five-resources
  containers: [{e.io/x: 1, d.io/x: 1, c.io/x: 1}, {b.io/x: 1, a.io/x: 1}]
  terms:
    - [4, {free.a.io.numaplace.io/x: 1}]
    - [1, {leftover.a.io.numaplace.io/x: 1}]
    - [4, {free.b.io.numaplace.io/x: 1}]
    - [1, {leftover.b.io.numaplace.io/x: 1}]
    - [4, {free.c.io.numaplace.io/x: 1}]
    - [1, {leftover.c.io.numaplace.io/x: 1}]
    - [4, {free.d.io.numaplace.io/x: 1}]
    - [1, {leftover.d.io.numaplace.io/x: 1}]
- id: name-of-63-characters
  containers: [{example.com/n23456789012345678901234567890123456789012345678901234567890123: 1}]
  terms:
    - [1, {free.example.com.numaplace.io/n23456789012345678901234567890123456789012345678901234567890123: 1}]
    - [1, {leftover.example.com.numaplace.io/n23456789012345678901234567890123456789012345678901234567890123: 1}]
- id: domain-too-long-for-a-label
  containers:
    - ? "aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.\
        aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.\
        aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.io/x"
      : 1
  terms: []
- id: cpus-with-the-marker
  containers: [{cpu: 8, memory: 1Gi, numaplace.io/numa: 1}]
  terms:
    - [1, {free.numaplace.io/cpu: 8}]
- id: cpus-alone
  containers: [{cpu: 8, memory: 1Gi, hugepages-2Mi: 2Mi}]
  terms: []
- id: no-devices
  containers: [{nvidia.com/gpu: 0}]
  terms: []
