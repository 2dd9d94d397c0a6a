# The default of a stock node: the Topology Manager is off, so the plugin alone chooses the devices.
node:
  numaNodes:
    - {id: 0, cpus: "0-31", memory: 128Gi}
    - {id: 1, cpus: "32-63", memory: 128Gi}
  devices:
    - {resource: intel.com/vf, numa: 0, count: 8}
    - {resource: intel.com/vf, numa: 1, count: 8}
    - {resource: nvidia.com/gpu, numa: 0, count: 4}
    - {resource: nvidia.com/gpu, numa: 1, count: 4}
placement:
  strategy: least-allocated
  weights: "nvidia.com/gpu=0"
  enforcement: preferred
allocated:
  - {numa: 0, intel.com/vf: 5}
  - {numa: 1, intel.com/vf: 1, nvidia.com/gpu: 3}
steps:
  - create: {name: upf, containers: [{name: main, intel.com/vf: 2}]}
  - create: {name: infer, containers: [{name: main, intel.com/vf: 1, nvidia.com/gpu: 1}]}
  - unhealthy: {resource: intel.com/vf, ids: [vf-1-7]}
  - delete: upf
  - create: {name: router, containers: [{name: main, intel.com/vf: 3}]}
