# The chart's defaults in this release, which `helm upgrade --reuse-values` renders with the present templates.
config:
  resources: []
  host: {sysfs: /host/sys, devfs: /host/dev, procfs: /host/proc}
nodeConfigs: []
declaredFiles: {}
image: {repository: '', tag: '', digest: '', pullPolicy: IfNotPresent}
imagePullSecrets: []
nameOverride: ''
fullnameOverride: ''
serviceAccount:
  create: true
  name: ''
  annotations: {}
rbac: {create: true}
podAnnotations: {}
podLabels: {}
priorityClassName: system-node-critical
nodeSelector: {kubernetes.io/os: linux}
tolerations:
- {operator: Exists}
affinity: {}
updateStrategy:
  type: RollingUpdate
  rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
terminationGracePeriodSeconds: 15
resources:
  requests: {cpu: 20m, memory: 64Mi}
  limits: {memory: 256Mi}
seLinuxOptions: {}
extraVolumes: []
extraVolumeMounts: []
podMonitor:
  enabled: false
  labels: {}
  interval: 30s
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
grafanaDashboard:
  enabled: false
  namespace: ''
  labels: {grafana_dashboard: '1'}
  annotations: {}
prometheusRule:
  enabled: false
  labels: {}
  alertLabels: {}
  disabled: []
  decisionSeconds: 0.1
  snapshotAgeSeconds: 60
  fragmentation: []
networkPolicy:
  enabled: false
  apiServerPorts: [443, 6443]
  from: []
