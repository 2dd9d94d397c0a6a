# numaplace: VFs are spread over the NUMA nodes, GPUs are packed.
# Every key: docs/configuration.md. Check this file with `numaplace config check FILE`.
strategy: least-allocated
resources:
  - name: intel.com/sriov_vf
    sriov:
      pfNames: [ens1f0, ens2f0]
      drivers: [iavf, vfio-pci]
  - name: nvidia.com/gpu
    gpu: {vendor: nvidia}
    strategy: most-allocated
  - name: example.com/widget
    declared: {file: /etc/numaplace/widgets.yaml} # copy the example of that name
kubelet:
  configFile: /var/lib/kubelet/config.yaml # who chooses the NUMA nodes; this is kubeadm's path
