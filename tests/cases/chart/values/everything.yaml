image:
  registry: registry.example.com
  repository: nodes/numaplace
  digest: sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  pullPolicy: Always
imagePullSecrets: [{name: registry}]
fullnameOverride: np-numaplace
config:
  strategy: most-allocated
  weights: {cpu: 3, memory: 1, nvidia.com/gpu: 6}
  preferClosestNUMANodes: true
  deadline: 150ms
  pollInterval: 2s
  kubelet: {configFile: /var/lib/kubelet/config.yaml}
  http: {address: "0.0.0.0:9600"}
  resources:
    - name: intel.com/sriov_vf
      sriov:
    - name: mellanox.com/rdma_vf
      sriov: {pfNames: [ens3f0], drivers: [mlx5_core], rdma: true}
      strategy: least-allocated
    - name: nvidia.com/gpu
      gpu: {vendor: nvidia}
    - name: example.com/widget
      declared: {file: /etc/numaplace/widgets.yaml}
declaredFiles:
  widgets.yaml:
    devices:
      - {id: widget-0, numaNode: 0, group: board-a, deviceNodes: [/dev/null], env: {WIDGETS: "0"}}
      - {id: widget-1, numaNode: 1, group: board-b, deviceNodes: [/dev/null], env: {WIDGETS: "1"}}
serviceAccount: {annotations: {example.com/owner: node-team}}
nodeLabel: feature.node.kubernetes.io/network-sriov.capable=true
commonLabels: {example.com/cost-centre: "17"}
annotations: {example.com/reviewed: "yes"}
extraArgs: [--rescan-interval=30s]
extraEnv: [{name: GRPC_VERBOSITY, value: ERROR}]
revisionHistoryLimit: 2
runtimeClassName: runc
livenessProbe: {initialDelaySeconds: 5, failureThreshold: 6}
podSecurityContext: {supplementalGroups: [44]}
podAnnotations: {example.com/log: json}
podLabels: {example.com/team: node}
nodeSelector: {kubernetes.io/os: linux, example.com/devices: "true"}
tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64]}]
        - matchExpressions: [{key: example.com/tried, operator: Exists}]
updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 10%, maxSurge: 0}}
terminationGracePeriodSeconds: 30
priorityClassName: high
resources: {requests: {cpu: 50m, memory: 80Mi}, limits: {memory: 200Mi}}
seLinuxOptions: {type: container_device_plugin_t}
podMonitor: {enabled: true, namespace: monitoring, labels: {release: prometheus}, interval: 15s}
grafanaDashboard:
  enabled: true
  namespace: monitoring
  labels: {grafana_dashboard: "1", team: nodes}
  annotations: {grafana_folder: Nodes}
prometheusRule:
  enabled: true
  labels: {release: prometheus}
  alertLabels: {team: nodes}
  runbookUrl: https://wiki.example.com/numaplace/
  snapshotAgeSeconds: 90
  fragmentation:
    - {resource: nvidia.com/gpu, size: 4}
    - {resource: nvidia.com/gpu, size: 8}
networkPolicy:
  enabled: true
  from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
