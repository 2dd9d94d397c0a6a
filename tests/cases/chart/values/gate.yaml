image: {repository: registry.example.com/numaplace}
config:
  strategy: least-allocated
  resources:
    - {name: amd.com/gpu, gpu: {vendor: amd}}
gate:
  enabled: true
  marker: true
  nomination: true
  denySchedulers: [default-scheduler, volcano]
  namespaceSelector:
    matchLabels: {example.com/numa: "true"}
    matchExpressions: [{key: team, operator: Exists}]
  matchConditions:
    - {name: pool, expression: "object.target.name.startsWith('telco-')"}
  tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
commonLabels: {example.com/cost-centre: "4711"}
podLabels: {app.kubernetes.io/name: other}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
networkPolicy:
  enabled: true
  from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
