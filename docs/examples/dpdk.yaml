# A DPDK pod with a VF, exclusive CPUs and hugepages (docs/steering.md). Needs cgroup v2, Multus and the SR-IOV CNI
# plugin. e2e/guest runs the pod in smaller sizes, with Multus and host-device; the SR-IOV CNI plugin has not run.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: dpdk
  annotations:
    k8s.v1.cni.cncf.io/resourceName: intel.com/sriov_dpdk
spec:
  # The VF belongs to vfio-pci: there is no interface that could have an address.
  config: '{"cniVersion": "1.0.0", "name": "dpdk", "type": "sriov", "vlan": 100}'
---
apiVersion: v1
kind: Pod
metadata:
  name: dpdk-try
  annotations:
    k8s.v1.cni.cncf.io/networks: dpdk
spec:
  containers:
    - name: main
      # An image of yours with dpdk-testpmd, and the driver of your NIC.
      image: registry.example.com/dpdk
      command: [sh, -c]
      args:
        - |
          # Number the cores from 0: with -l, DPDK's default build refuses CPUs above 127.
          lcores= next=0
          for range in $(tr , ' ' </sys/fs/cgroup/cpuset.cpus.effective); do
            for cpu in $(seq "${range%-*}" "${range#*-}"); do
              lcores=$lcores,$next@$cpu
              next=$((next + 1))
            done
          done
          # Without --stats-period, testpmd exits when its standard input ends.
          exec dpdk-testpmd --lcores "${lcores#,}" -a "$PCIDEVICE_INTEL_COM_SRIOV_DPDK" \
            -- --forward-mode=macswap --total-num-mbufs=65536 --stats-period=10
      securityContext:
        capabilities: {add: [IPC_LOCK]}
      resources:
        requests: &amounts
          cpu: 4
          memory: 1Gi
          hugepages-1Gi: 2Gi
          intel.com/sriov_dpdk: 1
          numaplace.io/numa: 1
        limits: *amounts
      volumeMounts:
        - {name: hugepages, mountPath: /dev/hugepages}
  volumes:
    - name: hugepages
      emptyDir: {medium: HugePages-1Gi}
