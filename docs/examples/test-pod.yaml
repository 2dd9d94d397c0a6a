# Requests one GPU on a node with numaplace, and prints the variables that name its devices.
apiVersion: v1
kind: Pod
metadata:
  name: numaplace-try
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  # The usual taints of GPU nodes.
  tolerations:
    - {key: nvidia.com/gpu, operator: Exists}
    - {key: sku, value: gpu} # AKS
  # Selects a node with a daemon. Your own pods do not need this.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - labelSelector: {matchLabels: {app.kubernetes.io/name: numaplace}}
          namespaceSelector: {}
          topologyKey: kubernetes.io/hostname
  containers:
    - name: main
      image: busybox:1.37
      command: [sh, -c, "env | grep -E '^(PCIDEVICE|NVIDIA)_'; sleep 300"]
      resources:
        limits:
          nvidia.com/gpu: 1
