# One NUMA node with three PCIe switches. Under each is a GPU, and a NIC with one VF for RDMA.
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 256Gi}
  devices:
    - resource: nvidia.com/gpu
      ids: [gpu-a]
      numa: 0
      pciPath: ["pci0000:10", "0000:10:01.0", "0000:11:00.0", "0000:12:00.0", "0000:13:00.0"]
    - resource: nvidia.com/rdma_vf
      ids: [vf-a]
      numa: 0
      pciPath: ["pci0000:10", "0000:10:01.0", "0000:11:00.0", "0000:12:01.0", "0000:14:00.0"]
    - resource: nvidia.com/gpu
      ids: [gpu-b]
      numa: 0
      pciPath: ["pci0000:30", "0000:30:01.0", "0000:31:00.0", "0000:32:00.0", "0000:33:00.0"]
    - resource: nvidia.com/rdma_vf
      ids: [vf-b]
      numa: 0
      pciPath: ["pci0000:30", "0000:30:01.0", "0000:31:00.0", "0000:32:01.0", "0000:34:00.0"]
    - resource: nvidia.com/gpu
      ids: [gpu-c]
      numa: 0
      pciPath: ["pci0000:50", "0000:50:01.0", "0000:51:00.0", "0000:52:00.0", "0000:53:00.0"]
    - resource: nvidia.com/rdma_vf
      ids: [vf-c]
      numa: 0
      pciPath: ["pci0000:50", "0000:50:01.0", "0000:51:00.0", "0000:52:01.0", "0000:54:00.0"]
placement:
  strategy: most-allocated
  enforcement: preferred
steps:
  - create: {name: capture, containers: [{name: main, nvidia.com/rdma_vf: 1}]}
  - create: {name: infer, containers: [{name: main, nvidia.com/gpu: 1}]}
  - create: {name: train-1, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
  - create: {name: train-2, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
