# NVIDIA DGX A100: two sockets with four NUMA nodes each. Four NUMA nodes have two GPUs and two NICs each, at the level
# PXB. The two storage cards are on NUMA nodes without GPUs.
# Source: https://github.com/NVIDIA/nccl/issues/1505, for the groups on NUMA nodes 1, 3 and 7, and the cores.
# Made up: the group on NUMA node 5, the storage cards' NUMA nodes, distances, memory, PCI addresses and VF counts.
# CPUs are cores without their siblings, numbered by NUMA node.
node:
  numaNodes:
    - {id: 0, cpus: "0-15", memory: 128Gi}
    - {id: 1, cpus: "16-31", memory: 128Gi}
    - {id: 2, cpus: "32-47", memory: 128Gi}
    - {id: 3, cpus: "48-63", memory: 128Gi}
    - {id: 4, cpus: "64-79", memory: 128Gi}
    - {id: 5, cpus: "80-95", memory: 128Gi}
    - {id: 6, cpus: "96-111", memory: 128Gi}
    - {id: 7, cpus: "112-127", memory: 128Gi}
  cpuTopology:
    sockets: {0: "0-63", 1: "64-127"}
  distances:
    - [10, 12, 12, 12, 32, 32, 32, 32]
    - [12, 10, 12, 12, 32, 32, 32, 32]
    - [12, 12, 10, 12, 32, 32, 32, 32]
    - [12, 12, 12, 10, 32, 32, 32, 32]
    - [32, 32, 32, 32, 10, 12, 12, 12]
    - [32, 32, 32, 32, 12, 10, 12, 12]
    - [32, 32, 32, 32, 12, 12, 10, 12]
    - [32, 32, 32, 32, 12, 12, 12, 10]
  devices:
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu0],
       pciPath: ["pci03", "03:01.0", "04:00.0", "05:00.0", "06:00.0", "07:00.0", "08:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu1],
       pciPath: ["pci03", "03:01.0", "04:00.0", "05:00.0", "06:00.0", "09:00.0", "0a:00.0"]}
    - {resource: nvidia.com/gpu, numa: 3, ids: [gpu2],
       pciPath: ["pci11", "11:01.0", "12:00.0", "13:00.0", "14:00.0", "15:00.0", "16:00.0"]}
    - {resource: nvidia.com/gpu, numa: 3, ids: [gpu3],
       pciPath: ["pci11", "11:01.0", "12:00.0", "13:00.0", "14:00.0", "17:00.0", "18:00.0"]}
    - {resource: nvidia.com/gpu, numa: 5, ids: [gpu4],
       pciPath: ["pci21", "21:01.0", "22:00.0", "23:00.0", "24:00.0", "25:00.0", "26:00.0"]}
    - {resource: nvidia.com/gpu, numa: 5, ids: [gpu5],
       pciPath: ["pci21", "21:01.0", "22:00.0", "23:00.0", "24:00.0", "27:00.0", "28:00.0"]}
    - {resource: nvidia.com/gpu, numa: 7, ids: [gpu6],
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "31:00.0", "32:00.0", "33:00.0", "34:00.0"]}
    - {resource: nvidia.com/gpu, numa: 7, ids: [gpu7],
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "31:00.0", "32:00.0", "35:00.0", "36:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma0,
       pciPath: ["pci03", "03:01.0", "04:00.0", "0b:00.0", "0c:00.0", "0d:00.0", "0e:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma1,
       pciPath: ["pci03", "03:01.0", "04:00.0", "0b:00.0", "0c:00.0", "0f:00.0", "10:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 3, count: 8, group: rdma2,
       pciPath: ["pci11", "11:01.0", "12:00.0", "19:00.0", "1a:00.0", "1b:00.0", "1c:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 3, count: 8, group: rdma3,
       pciPath: ["pci11", "11:01.0", "12:00.0", "19:00.0", "1a:00.0", "1d:00.0", "1e:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 5, count: 8, group: rdma4,
       pciPath: ["pci21", "21:01.0", "22:00.0", "29:00.0", "2a:00.0", "2b:00.0", "2c:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 5, count: 8, group: rdma5,
       pciPath: ["pci21", "21:01.0", "22:00.0", "29:00.0", "2a:00.0", "2d:00.0", "2e:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 7, count: 8, group: rdma6,
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "37:00.0", "38:00.0", "39:00.0", "3a:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 7, count: 8, group: rdma7,
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "37:00.0", "38:00.0", "3b:00.0", "3c:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 0, count: 8, group: storage0,
       pciPath: ["pci01", "01:01.0", "02:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 4, count: 8, group: storage1,
       pciPath: ["pci1f", "1f:01.0", "20:00.0"]}
  links:
    - {resource: nvidia.com/gpu, ids: [gpu0, gpu1, gpu2, gpu3, gpu4, gpu5, gpu6, gpu7], count: 12}
placement:
  goal: pack
steps:
  - create: {name: train, containers: [{name: main, nvidia.com/gpu: 8, nvidia.com/rdma_vf: 8}]}
  - delete: train
  - create: {name: tune, containers: [{name: main, nvidia.com/gpu: 4, nvidia.com/rdma_vf: 4}]}
  - create: {name: eval, containers: [{name: main, nvidia.com/gpu: 2, nvidia.com/rdma_vf: 2}]}
  - create: {name: infer-1, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
  - create: {name: infer-2, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
