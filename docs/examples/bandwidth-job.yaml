# Measures the bandwidth of an all-reduce between two nodes, without and with bind-rank (docs/ranks.md).
# No test runs this Job, and it has not run on GPUs. Its command has run on CPUs, with PyTorch 2.13 and gloo.
# Change the image, the resources and the network to those of your training jobs.
apiVersion: v1
kind: ConfigMap
metadata:
  name: bandwidth
data:
  measure.py: |
    import os
    import sys
    import time

    import torch
    import torch.distributed as dist

    WARM_UP, ROUNDS = 5, 20
    size_bytes = int(os.environ["MESSAGE_MIB"]) << 20

    on_gpu = torch.cuda.is_available()
    if on_gpu:
        torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
    dist.init_process_group("nccl" if on_gpu else "gloo")
    message = torch.zeros(size_bytes // 4, dtype=torch.float32, device="cuda" if on_gpu else "cpu")

    def seconds_of(rounds):
        began = time.perf_counter()
        for _ in range(rounds):
            dist.all_reduce(message)
        if on_gpu:
            torch.cuda.synchronize()
        return time.perf_counter() - began

    seconds_of(WARM_UP)
    seconds = seconds_of(ROUNDS) / ROUNDS
    ranks = dist.get_world_size()
    if dist.get_rank() == 0:
        # In a ring, each rank sends 2 (n - 1) / n times the message.
        bandwidth = size_bytes * 2 * (ranks - 1) / ranks / seconds / 1e9
        print(f"{sys.argv[1]}: {bandwidth:.2f} GB/s bus bandwidth, {ranks} ranks, {dist.get_backend()}")
    dist.destroy_process_group()
---
# Gives the first pod the name bandwidth-0.bandwidth, at which the ranks meet.
apiVersion: v1
kind: Service
metadata:
  name: bandwidth
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: bandwidth}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: bandwidth
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  backoffLimit: 0
  activeDeadlineSeconds: 1800
  template:
    metadata:
      labels: {app: bandwidth}
    spec:
      subdomain: bandwidth
      restartPolicy: Never
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector: {matchLabels: {app: bandwidth}}
              topologyKey: kubernetes.io/hostname
      containers:
        - name: main
          image: nvcr.io/nvidia/pytorch:25.01-py3
          command:
            - bash
            - -ec
            - |
              launch() {
                torchrun --nnodes 2 --node-rank "$JOB_COMPLETION_INDEX" --nproc-per-node auto \
                  --master-addr bandwidth-0.bandwidth --no-python "$@"
              }
              launch --master-port 29500 python /scripts/measure.py before
              launch --master-port 29501 /scripts/bind-rank python /scripts/measure.py after
          env:
            - {name: MESSAGE_MIB, value: "1024"}
          resources:
            limits:
              nvidia.com/gpu: 2
              rdma/rdma_shared_device_a: 1
          securityContext:
            capabilities: {add: [IPC_LOCK]}  # RDMA pins memory
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: scripts
          projected:
            defaultMode: 0755
            sources:
              - configMap: {name: bandwidth}
              - configMap: {name: bind-rank}
        - name: shm
          emptyDir: {medium: Memory}
