# A pod with as many GPUs as one NUMA node has. It prints them.
apiVersion: v1
kind: Pod
metadata: {name: large, labels: {app: try}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: numaplace:try
      command: [sh, -c, "echo $HOSTNAME $NVIDIA_VISIBLE_DEVICES; sleep infinity"]
      resources: {limits: {nvidia.com/gpu: 4}}
