# The pods of docs/quickstart.md, for a node with 8 GPUs: four with one GPU each, and one with four.
apiVersion: v1
kind: List
items:
  - &small
    apiVersion: v1
    kind: Pod
    metadata:
      name: small-example-1
      labels: &labels {app: numaplace-example, size: small}
    spec: &spec
      terminationGracePeriodSeconds: 1
      # The usual taints of GPU nodes.
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists}
        - {key: sku, value: gpu} # AKS
      nodeSelector: {numaplace.io/enabled: "true"}
      containers:
        - name: main
          image: busybox:1.37
          command: [sleep, "3600"]
          resources: {limits: {nvidia.com/gpu: 1}}
  - <<: *small
    metadata: {name: small-example-2, labels: *labels}
  - <<: *small
    metadata: {name: small-example-3, labels: *labels}
  - <<: *small
    metadata: {name: small-example-4, labels: *labels}
  - apiVersion: v1
    kind: Pod
    metadata:
      name: large-example
      labels: {app: numaplace-example, size: large}
    spec:
      <<: *spec
      containers:
        - name: main
          image: busybox:1.37
          command: [sleep, "3600"]
          resources: {limits: {nvidia.com/gpu: 4}}
