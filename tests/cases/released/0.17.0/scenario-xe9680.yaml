# Dell PowerEdge XE9680: eight PCIe switches, each with a GPU and a NIC. A card with two ports for other traffic is
# under the fifth GPU's switch.
# Source: the preset PowerEdge-XE9680 of https://github.com/NVIDIA/k8s-launch-kit.
# Made up: cores, distances, memory, PCI addresses and VF counts.
node:
  numaNodes:
    - {id: 0, cpus: "0-47", memory: 1Ti}
    - {id: 1, cpus: "48-95", memory: 1Ti}
  distances:
    - [10, 21]
    - [21, 10]
  devices:
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu0],
       pciPath: ["pci01", "01:01.0", "02:00.0", "03:00.0", "04:00.0"]}
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu1],
       pciPath: ["pci07", "07:01.0", "08:00.0", "09:00.0", "0a:00.0"]}
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu2],
       pciPath: ["pci0d", "0d:01.0", "0e:00.0", "0f:00.0", "10:00.0"]}
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu3],
       pciPath: ["pci13", "13:01.0", "14:00.0", "15:00.0", "16:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu4],
       pciPath: ["pci19", "19:01.0", "1a:00.0", "1b:00.0", "1c:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu5],
       pciPath: ["pci23", "23:01.0", "24:00.0", "25:00.0", "26:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu6],
       pciPath: ["pci29", "29:01.0", "2a:00.0", "2b:00.0", "2c:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu7],
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "31:00.0", "32:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma0,
       pciPath: ["pci01", "01:01.0", "02:00.0", "05:00.0", "06:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma1,
       pciPath: ["pci07", "07:01.0", "08:00.0", "0b:00.0", "0c:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma2,
       pciPath: ["pci0d", "0d:01.0", "0e:00.0", "11:00.0", "12:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma3,
       pciPath: ["pci13", "13:01.0", "14:00.0", "17:00.0", "18:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma4,
       pciPath: ["pci19", "19:01.0", "1a:00.0", "1d:00.0", "1e:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma5,
       pciPath: ["pci23", "23:01.0", "24:00.0", "27:00.0", "28:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma6,
       pciPath: ["pci29", "29:01.0", "2a:00.0", "2d:00.0", "2e:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma7,
       pciPath: ["pci2f", "2f:01.0", "30:00.0", "33:00.0", "34:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 1, count: 8, group: storage0,
       pciPath: ["pci19", "19:01.0", "1a:00.0", "1f:00.0", "20:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 1, count: 8, group: storage1,
       pciPath: ["pci19", "19:01.0", "1a:00.0", "1f:00.0", "20:00.1"]}
  links:
    - {resource: nvidia.com/gpu, ids: [gpu0, gpu1, gpu2, gpu3, gpu4, gpu5, gpu6, gpu7], count: 18}
placement:
  goal: pack
steps:
  - create: {name: train, containers: [{name: main, nvidia.com/gpu: 8, nvidia.com/rdma_vf: 8}]}
  - delete: train
  - create: {name: tune, containers: [{name: main, nvidia.com/gpu: 4, nvidia.com/rdma_vf: 4}]}
  - create: {name: eval, containers: [{name: main, nvidia.com/gpu: 2, nvidia.com/rdma_vf: 2}]}
  - create: {name: infer-1, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
  - create: {name: infer-2, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
