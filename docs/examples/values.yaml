# Chart values for a new installation. Keep your copy: each upgrade needs it.

# 1. The registry to which you pushed the image.
image:
  repository: registry.example.com/numaplace

# 2. The label of the nodes that run a daemon. An existing label also works, such as the GPU operator's
#    nvidia.com/gpu.present=true.
nodeLabel: numaplace.io/enabled=true

# 3. pack keeps whole NUMA nodes free for large pods, spread balances their load, and observe changes nothing.
goal: pack

# The rest needs no change. The chart's defaults differ only so that older installations stay as they are.
resources:
  requests:
    cpu: 250m # with less, pods start later on nodes where jobs use every core
config:
  cluster:
    legacyFitLabels: false # omits Node labels that only manifests for numaplace 0.4.0 use
