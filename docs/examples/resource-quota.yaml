# For clusters that allow the priority class system-node-critical only in namespaces with a quota for it, such as GKE.
apiVersion: v1
kind: ResourceQuota
metadata: {name: numaplace-critical-pods, namespace: numaplace}
spec:
  hard: {pods: "10000"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
