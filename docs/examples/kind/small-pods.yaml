# Four pods with one GPU each. They print their GPU, and use the numaplace image only for its shell.
apiVersion: v1
kind: Pod
metadata: {name: small-a, labels: {app: try}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: numaplace:try
      command: [sh, -c, "echo $HOSTNAME $NVIDIA_VISIBLE_DEVICES; sleep infinity"]
      resources: {limits: {nvidia.com/gpu: 1}}
---
apiVersion: v1
kind: Pod
metadata: {name: small-b, labels: {app: try}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: numaplace:try
      command: [sh, -c, "echo $HOSTNAME $NVIDIA_VISIBLE_DEVICES; sleep infinity"]
      resources: {limits: {nvidia.com/gpu: 1}}
---
apiVersion: v1
kind: Pod
metadata: {name: small-c, labels: {app: try}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: numaplace:try
      command: [sh, -c, "echo $HOSTNAME $NVIDIA_VISIBLE_DEVICES; sleep infinity"]
      resources: {limits: {nvidia.com/gpu: 1}}
---
apiVersion: v1
kind: Pod
metadata: {name: small-d, labels: {app: try}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: numaplace:try
      command: [sh, -c, "echo $HOSTNAME $NVIDIA_VISIBLE_DEVICES; sleep infinity"]
      resources: {limits: {nvidia.com/gpu: 1}}
