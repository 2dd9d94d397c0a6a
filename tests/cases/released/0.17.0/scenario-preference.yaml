# Each PCIe switch has two GPUs. NUMA node 0 has one switch, and NUMA node 1 has two.
# The only NIC is below the last switch.
node:
  numaNodes:
    - {id: 0, cpus: "0-15", memory: 128Gi}
    - {id: 1, cpus: "16-31", memory: 128Gi}
  devices:
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu0], pciPath: [pci0, root, switch, port0, gpu0]}
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu1], pciPath: [pci0, root, switch, port1, gpu1]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu2], pciPath: [pci1, root, switch, port0, gpu2]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu3], pciPath: [pci1, root, switch, port1, gpu3]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu4], pciPath: [pci2, root, switch, port0, gpu4]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu5], pciPath: [pci2, root, switch, port1, gpu5]}
    - {resource: nvidia.com/rdma_vf, numa: 1, ids: [vf0, vf1], pciPath: [pci2, root, switch, port2, nic]}
placement: {strategy: pack}
steps:
  - create: {name: train, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
  - create: {name: infer-1, containers: [{name: main, nvidia.com/gpu: 1}]}
  - create: {name: infer-2, containers: [{name: main, nvidia.com/gpu: 1}]}
  - create: {name: infer-3, containers: [{name: main, nvidia.com/gpu: 1}]}
