# NVIDIA GB200 NVL, one tray: each Grace CPU has two GPUs, two NICs and a DPU. No NIC shares a PCIe switch with a GPU,
# so the best level is NODE; GPUDirect RDMA goes through the CPU.
# Sources: the preset GB200-NVL-NVIDIA-GB200 of https://github.com/NVIDIA/k8s-launch-kit, and for the cores
# https://github.com/ishandhanani/srt-slurm/pull/164.
# Made up: the DPUs' NUMA nodes, distances, memory, PCI addresses and VF counts.
# The 32 NUMA nodes without CPUs are left out. They matter under an aligning policy: see docs/kubelet.md.
node:
  numaNodes:
    - {id: 0, cpus: "0-71", memory: 480Gi}
    - {id: 1, cpus: "72-143", memory: 480Gi}
  distances:
    - [10, 40]
    - [40, 10]
  devices:
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu0],
       pciPath: ["pci07", "07:01.0", "08:00.0"]}
    - {resource: nvidia.com/gpu, numa: 0, ids: [gpu1],
       pciPath: ["pci09", "09:01.0", "0a:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu2],
       pciPath: ["pci11", "11:01.0", "12:00.0"]}
    - {resource: nvidia.com/gpu, numa: 1, ids: [gpu3],
       pciPath: ["pci13", "13:01.0", "14:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma0,
       pciPath: ["pci01", "01:01.0", "02:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 0, count: 8, group: rdma1,
       pciPath: ["pci03", "03:01.0", "04:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma2,
       pciPath: ["pci0b", "0b:01.0", "0c:00.0"]}
    - {resource: nvidia.com/rdma_vf, numa: 1, count: 8, group: rdma3,
       pciPath: ["pci0d", "0d:01.0", "0e:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 0, count: 8, group: storage0,
       pciPath: ["pci05", "05:01.0", "06:00.0"]}
    - {resource: nvidia.com/storage_vf, numa: 1, count: 8, group: storage1,
       pciPath: ["pci0f", "0f:01.0", "10:00.0"]}
  links:
    - {resource: nvidia.com/gpu, ids: [gpu0, gpu1, gpu2, gpu3], count: 18}
placement:
  goal: pack
steps:
  - create: {name: train, containers: [{name: main, nvidia.com/gpu: 4, nvidia.com/rdma_vf: 4}]}
  - delete: train
  - create: {name: tune, containers: [{name: main, nvidia.com/gpu: 2, nvidia.com/rdma_vf: 2}]}
  - create: {name: infer-1, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
  - create: {name: infer-2, containers: [{name: main, nvidia.com/gpu: 1, nvidia.com/rdma_vf: 1}]}
