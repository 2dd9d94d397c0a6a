apiVersion: v2
name: numaplace
description: A Kubernetes device plugin that puts SR-IOV VFs and GPUs on the right NUMA node
type: application
version: 0.17.0
appVersion: 0.17.0
kubeVersion: ">=1.26.0-0"
# Two NUMA nodes, the first one packed.
icon: data:image/svg+xml;base64,PHN2ZyB4bWxucz0iaHR0cDovL3d3dy53My5vcmcvMjAwMC9zdmciIHZpZXdCb3g9IjAgMCA2NCA2NCI+PHJlY3Qgd2lkdGg9IjY0IiBoZWlnaHQ9IjY0IiByeD0iMTIiIGZpbGw9IiMxZjNhNWYiLz48ZyBzdHJva2U9IiNmZmYiIHN0cm9rZS13aWR0aD0iMyIgZmlsbD0ibm9uZSI+PHJlY3QgeD0iOSIgeT0iMTIiIHdpZHRoPSIyMCIgaGVpZ2h0PSI0MCIgcng9IjQiLz48cmVjdCB4PSIzNSIgeT0iMTIiIHdpZHRoPSIyMCIgaGVpZ2h0PSI0MCIgcng9IjQiLz48L2c+PGcgZmlsbD0iIzVhZDFhNiI+PHJlY3QgeD0iMTQiIHk9IjE3IiB3aWR0aD0iMTAiIGhlaWdodD0iOCIgcng9IjEiLz48cmVjdCB4PSIxNCIgeT0iMjgiIHdpZHRoPSIxMCIgaGVpZ2h0PSI4IiByeD0iMSIvPjxyZWN0IHg9IjE0IiB5PSIzOSIgd2lkdGg9IjEwIiBoZWlnaHQ9IjgiIHJ4PSIxIi8+PC9nPjwvc3ZnPg==
keywords: [numa, device-plugin, gpu, sr-iov, topology]
annotations:
  artifacthub.io/license: Apache-2.0
