# Both NUMA nodes have GPUs and VFs, but only on NUMA node 1 are some of them under one switch. The match comes
# before the strategy, unless the pair is listed without `required`. With no pair left, pods run all the same.
id: required pairs
scenario:
  node:
    numaNodes:
      - {id: 0, cpus: "0-31", memory: 256Gi}
      - {id: 1, cpus: "32-63", memory: 256Gi}
    devices:
      - {resource: nvidia.com/gpu, numa: 0, count: 2, pciPath: [pci0000:10, 0000:10:01.0, 0000:11:00.0, 0000:12:00.0, 0000:13:00.0]}
      - {resource: example.com/rdma_vf, numa: 0, count: 4, pciPath: [pci0000:20, 0000:20:01.0, 0000:21:00.0, 0000:22:00.0, 0000:23:00.0]}
      - {resource: nvidia.com/gpu, numa: 1, ids: [far], pciPath: [pci0000:30, 0000:30:01.0, 0000:31:00.0, 0000:32:00.0, 0000:33:00.0]}
      - {resource: nvidia.com/gpu, numa: 1, ids: [near], pciPath: [pci0000:40, 0000:40:01.0, 0000:41:00.0, 0000:42:00.0, 0000:43:00.0]}
      - {resource: example.com/rdma_vf, numa: 1, count: 4, pciPath: [pci0000:40, 0000:40:01.0, 0000:41:00.0, 0000:42:01.0, 0000:44:00.0]}
  steps:
    - create: {name: a, containers: [{name: c, nvidia.com/gpu: 1, example.com/rdma_vf: 1}]}
    - create: {name: b, containers: [{name: c, nvidia.com/gpu: 1, example.com/rdma_vf: 1}]}
variants:
  - id: the strategy decides
    placement: {strategy: most-allocated, enforcement: preferred, closeness: [[nvidia.com/gpu, example.com/rdma_vf]]}
    expect:
      a: {pairs: [gpu-0-0 rdma_vf-0-0 NODE]}
      b: {pairs: [gpu-0-1 rdma_vf-0-1 NODE]}
  - id: pairs decide first
    placement:
      strategy: most-allocated
      enforcement: preferred
      closeness: [{resources: [nvidia.com/gpu, example.com/rdma_vf], required: true}]
    expect: &near
      a: {pairs: [near rdma_vf-1-0 PIX]}
      b: {pairs: [far rdma_vf-1-1 NODE]}
  - id: and by default
    placement: {strategy: most-allocated, enforcement: preferred}
    expect: *near
