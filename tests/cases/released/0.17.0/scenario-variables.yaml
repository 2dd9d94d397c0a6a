# Two GPUs on different NUMA nodes, each with a VF of the NIC below its PCIe switch.
node:
  numaNodes:
    - {id: 0, cpus: "0-15,32-47", memory: 256Gi}
    - {id: 1, cpus: "16-31,48-63", memory: 256Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, ids: [GPU-7d1e],
       pciPath: ["pci15", "15:01.0", "16:00.0", "17:00.0", "18:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [GPU-03b9],
       pciPath: ["pci97", "97:01.0", "98:00.0", "99:00.0", "9a:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, ids: ["0000:19:00.2"], rdmaNames: [mlx5_2],
       pciPath: ["pci15", "15:01.0", "16:00.0", "17:01.0", "19:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, ids: ["0000:9b:00.2"], rdmaNames: [mlx5_3],
       pciPath: ["pci97", "97:01.0", "98:00.0", "99:01.0", "9b:00.0"]}
placement:
  goal: pack
steps:
  - create: {name: train, containers: [{name: main, nvidia.com/gpu: 2, nvidia.com/rdma_vf: 2}]}
