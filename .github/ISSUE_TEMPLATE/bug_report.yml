name: Bug report
description: A pod was rejected or is on the wrong NUMA node, a command fails, a document is wrong
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Before you report: [troubleshooting by symptom](../blob/main/docs/troubleshooting.md). A vulnerability goes into a
        [private report](../security/policy) instead.
  - type: textarea
    id: seen
    attributes:
      label: What happened
      description: Error messages and Events word for word, in code blocks.
    validations: {required: true}
  - type: textarea
    id: expected
    attributes:
      label: What you expected
    validations: {required: true}
  - type: textarea
    id: reproduce
    attributes:
      label: How to reproduce it
      description: The pods in their order. A scenario file for `numaplace simulate` that shows it is best.
  - type: textarea
    id: versions
    attributes:
      label: Versions
      value: |
        numaplace (version or commit):
        Kubernetes and kubelet:
        operating system and kernel:
        cards:
        topologyManagerPolicy and scope:
        cpuManagerPolicy, memoryManagerPolicy:
    validations: {required: true}
  - type: textarea
    id: output
    attributes:
      label: Support file
      description: >-
        Attach the output of `kubectl numaplace support NODE` (docs/troubleshooting.md, "Report a bug"). It has names of
        nodes, pods and devices; remove those that you do not want to publish.
