# Pods' specs, and the request that their terms describe: in its order, with memory in MiB. A pod with `packs: false`
# only avoids nodes. The chart's policy at a real API server must give the same terms as `numaplace affinity`.
- id: one-gpu
  containers: [{nvidia.com/gpu: 1}]
  request: {nvidia.com/gpu: 1}
- id: containers-add-up
  containers: [{nvidia.com/gpu: 1}, {}, {nvidia.com/gpu: 2, cpu: 4}]
  request: {nvidia.com/gpu: 3}
- id: init-container-with-the-sidecars-before-it
  init: [{nvidia.com/gpu: 1, sidecar: true}, {nvidia.com/gpu: 4}, {nvidia.com/gpu: 1, sidecar: true}]
  containers: [{nvidia.com/gpu: 1}]
  request: {nvidia.com/gpu: 5}
- id: sidecars-run-beside-the-containers
  init: [{nvidia.com/gpu: 2}, {nvidia.com/gpu: 1, sidecar: true}]
  containers: [{nvidia.com/gpu: 2}]
  request: {nvidia.com/gpu: 3}
- id: two-resources
  containers: [{nvidia.com/gpu: 2}, {intel.com/vf: 1, numaplace.io/numa: 1}]
  request: {nvidia.com/gpu: 2, intel.com/vf: 1}
- id: exclusive-cpus
  containers: [{intel.com/vf: 3, cpu: 8, memory: 1Gi}, {cpu: 1500m, memory: 1Gi}, {cpu: 2000m, memory: 1Gi}]
  request: {intel.com/vf: 3, cpu: 10, memory: 3072}
- id: two-resources-with-exclusive-cpus
  containers: [{intel.com/vf: 1, nvidia.com/gpu: 2, cpu: 6, memory: 1Gi}]
  request: {nvidia.com/gpu: 2, intel.com/vf: 1, cpu: 6, memory: 1024}
- id: burstable-pod-has-no-exclusive-cpus
  init: [{}]
  containers: [{intel.com/vf: 1, cpu: 8, memory: 1Gi}]
  request: {intel.com/vf: 1}
- id: pod-level-resources-have-no-exclusive-cpus
  pod: {cpu: 8, memory: 1Gi}
  containers: [{intel.com/vf: 1, cpu: 8, memory: 1Gi}]
  request: {intel.com/vf: 1}
- id: beyond-the-labels-limits
  containers: [{intel.com/vf: 1k, cpu: 2k, memory: 1Gi}]
  request: {intel.com/vf: 16, cpu: 2000, memory: 1024}
  packs: false
- id: five-resources
  containers: [{e.io/x: 1, d.io/x: 1, c.io/x: 1}, {b.io/x: 1, a.io/x: 1}]
  request: {a.io/x: 1, b.io/x: 1, c.io/x: 1, d.io/x: 1, e.io/x: 1}
- id: name-of-63-characters
  containers: [{example.com/n23456789012345678901234567890123456789012345678901234567890123: 1}]
  request: {example.com/n23456789012345678901234567890123456789012345678901234567890123: 1}
- id: domain-too-long-for-a-label
  containers:
    - ? "aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.\
        aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.\
        aaaaaaaaa.aaaaaaaaa.aaaaaaaaa.io/x"
      : 1
  request: {}
- id: cpus-with-the-marker
  containers: [{cpu: 8, memory: 1Gi, numaplace.io/numa: 1}]
  request: {cpu: 8, memory: 1024}
  packs: false
- id: cpus-alone
  containers: [{cpu: 8, memory: 1Gi, hugepages-2Mi: 2Mi}]
  request: {}
- id: no-devices
  containers: [{nvidia.com/gpu: 0}]
  request: {}
- id: virtual-machine
  containers:
    - {devices.kubevirt.io/kvm: 1, devices.kubevirt.io/tun: 1, mellanox.com/ib: 2, nvidia.com/GH100_H100: 2}
  request: {nvidia.com/GH100_H100: 2, mellanox.com/ib: 2}
- id: six-resources
  containers: [{a.io/fpga: 1, m.io/rail0: 1, m.io/rail1: 1, m.io/rail2: 1, nvidia.com/hostdev: 1, z.io/gpu: 4}]
  request: {z.io/gpu: 4, m.io/rail0: 1, m.io/rail1: 1, m.io/rail2: 1, nvidia.com/hostdev: 1}
  packs: false
- id: hugepages-and-decimal-memory
  init: [{cpu: 100m, memory: 1M, hugepages-2Mi: 10Mi}]
  containers: [{intel.com/vf: 1, cpu: 500m, memory: 1G, hugepages-1Gi: 4Gi}]
  request: {intel.com/vf: 1, memory: 954, hugepages-2Mi: 10, hugepages-1Gi: 4096}
- id: hugepages-without-labels
  containers: [{intel.com/vf: 1, cpu: 1, memory: 1.5Gi, hugepages-512Mi: 1Gi}]
  request: {intel.com/vf: 1, cpu: 1, memory: 1536}
  packs: false
- id: device-class
  containers: [{deviceclass.resource.kubernetes.io/gpu.nvidia.com: 2}]
  request: {deviceclass.resource.kubernetes.io/gpu.nvidia.com: 2}
- id: labelled-database-beside-a-sidecar
  label: "true"
  init: [{cpu: 8, memory: 16Gi}]
  containers: [{intel.com/vf: 1, cpu: 4, memory: 8Gi}, {cpu: 2, hugepages-2Mi: 64Mi}]
  request: {intel.com/vf: 1, cpu: 4, memory: 8192}
- id: labelled-to-opt-out
  label: "false"
  containers: [{intel.com/vf: 1, cpu: 4, memory: 8Gi}]
  request: {intel.com/vf: 1}
- id: labelled-with-only-a-sidecar-pinned
  label: "true"
  init: [{sidecar: true, cpu: 1, memory: 1Gi, hugepages-1Gi: 2Gi}]
  containers: [{intel.com/vf: 1}]
  request: {intel.com/vf: 1, cpu: 1, memory: 1024, hugepages-1Gi: 2048}
