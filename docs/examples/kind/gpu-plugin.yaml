# Runs gpu_plugin.py, the stand-in for NVIDIA's device plugin, from the ConfigMap gpu-plugin.
# It selects only kind's node, because it would replace the plugin on a node with real GPUs.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: gpu-plugin}
spec:
  selector:
    matchLabels: {app: gpu-plugin}
  template:
    metadata:
      labels: {app: gpu-plugin}
    spec:
      nodeSelector: {kubernetes.io/hostname: numaplace-control-plane}
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: numaplace:try
          command: [python, /program/gpu_plugin.py, /var/lib/kubelet/device-plugins]
          volumeMounts:
            - {name: program, mountPath: /program}
            - {name: device-plugins, mountPath: /var/lib/kubelet/device-plugins}
      volumes:
        - {name: program, configMap: {name: gpu-plugin}}
        - {name: device-plugins, hostPath: {path: /var/lib/kubelet/device-plugins}}
