# numaplace: values of the chart. Invalid values fail the rendering.
# README.md has the installation, and docs/install.md adapts it to your cluster.

# observe, pack or spread. pack keeps whole NUMA nodes free for large pods, spread balances their load, and observe
# turns nothing on; other values, such as relay.vendors, still apply. pack and spread fill in config.strategy,
# config.relay.attach, config.cluster.fitLabels, gate.enabled, gate.marker and gate.injectMarker where these are unset.
# They also turn on config.variables and config.preferClosestNUMANodes, unless these are false. With config.nri.mode
# exclusive, they fill in config.nri.memory: prefer, and config.placement.scope: pod unless the policy is strict.
goal: ""

relay:
  # Where numaplace cannot attach, or to steer without the marker: the vendors whose device plugins register with
  # numaplace, of nvidia, amd, intel (GPUs) and sriov. Adds their resources to config.relay.accept. For sriov these are
  # openshift.io/* and intel.com/*; without a goal, VFs with another prefix leave the node unless you add it there.
  vendors: []
  # Redirect those plugins on the nodes that nodeLabel and nodeSelector select, with a MutatingAdmissionPolicy
  # (Kubernetes 1.36, or its beta API). The daemon must tolerate these nodes' taints. Other ways: docs/relay.md.
  redirect: true

# Create SecurityContextConstraints, set the SELinux type and leave the gate's user ids to OpenShift. If unset, true
# where a goal is set and the cluster has security.openshift.io/v1; `helm template` needs --api-versions to see that.
openshift: null

# The daemon's configuration file, key for key (docs/configuration.md). The mounts of the daemon follow from it. Quote
# PCI ids: otherwise Helm turns them into numbers. An example:
#
#   config:
#     nri: {mode: exclusive}          # numaplace pins CPUs
#     resources:                      # instead of the vendors' plugins
#       - name: intel.com/sriov_vf
#         sriov: {pfNames: [ens1f0, ens2f0], wholeCards: false}
#       - name: nvidia.com/gpu
#         gpu: {vendor: nvidia}
config:
  resources: []
  # Where the chart mounts the node's file systems in the container.
  host:
    sysfs: /host/sys
    devfs: /host/dev
    procfs: /host/proc

# Other configurations for some nodes, one DaemonSet each. `config` is merged into the one above as Helm does with
# values files: mappings are merged, lists replaced. A node gets the first entry whose label it has, and the
# configuration above if it has none of the labels.
#
#   nodeConfigs:
#     - name: training                # up to 20 characters
#       nodeLabel: {example.com/pool: training}
#       config: {strategy: least-allocated}
nodeConfigs: []

# Files for `declared` resources, by file name; in the container they are `/etc/numaplace/<name>`.
#
#   declaredFiles:
#     widgets.yaml:
#       devices:
#         - {id: widget-0, numaNode: 0, deviceNodes: [/dev/widget0]}
declaredFiles: {}

# Files for relayed resources with `numaFrom: file`, by file name; in the container they are `/etc/numaplace/<name>`.
# Quote the device ids.
#
#   numaFiles:
#     cards.yaml: {"card-0": 0, "card-1": 1}
numaFiles: {}

# The label, key=value, that a node must have to run a daemon. It lets you start with a few nodes.
#
#   kubectl label node worker-1 numaplace.io/enabled=true
#
# An existing label also works, such as Node Feature Discovery's
# feature.node.kubernetes.io/network-sriov.capable=true. Empty: all nodes that nodeSelector and affinity allow. The
# nodes that nodeConfigs selects do not need this label.
#
# auto is numaplace.io/enabled=true, except that `helm upgrade` adds no label to a DaemonSet that requires none.
# `helm template` and Argo CD cannot see the installed DaemonSet: set the value explicitly there.
nodeLabel: auto

# The binding gate: an admission webhook that announces each pod to its node's daemon before the pod is bound. With it,
# pods of any size follow the goal under an aligning Topology Manager policy (docs/gate.md). If it fails, pods are
# bound without it.
gate:
  # If unset, true with goal pack or spread, from Kubernetes 1.30.
  enabled: null
  # Serve the resource numaplace.io/numa. A container that requests one is steered even without a device of numaplace.
  # If unset, true with goal pack or spread.
  marker: null
  # Add the marker to new pods in namespaces with the label numaplace.io/inject-marker=true.
  # If unset, true with goal pack or spread.
  injectMarker: null
  # Prefixes of extended resources that do not count as devices for injectMarker and the node affinity.
  markerIgnores: [devices.kubevirt.io/, vpc.amazonaws.com/pod-eni]
  # Deny a binding that the kubelet would reject, for pods of these schedulers. Empty: never deny.
  denySchedulers: [default-scheduler]
  # Experimental: nominate a node that fits for a denied pod. Grants patch on pods/status, which a
  # ValidatingAdmissionPolicy limits to status.nominatedNodeName.
  nomination: false
  # A label selector for the namespaces of the pods. kube-system and the release's namespace are always excluded.
  namespaceSelector: {}
  # The matchConditions of the webhook for bindings. For example, by node:
  #   - {name: pool, expression: "object.target.name.startsWith('telco-')"}
  matchConditions: []
  # Further annotations of the webhook configurations.
  webhookAnnotations: {}
  # Run on the host network, where the API server cannot reach pods, as on EKS with an overlay. Needs another port,
  # and a node for each replica. Grants the daemons create on tokenreviews.
  hostNetwork: false
  # The webhook's port. Private GKE clusters let the API server reach only 10250 and 443.
  port: 10250
  # With networkPolicy.enabled: the peers that may call the webhook: the API servers' ipBlock, or on GKE and AKS the
  # konnectivity-agent pods in kube-system. Empty: all.
  ingressFrom: []
  # By default the gate creates and renews its certificate itself.
  tls:
    # Take the certificate from cert-manager.
    certManager: false
    # With certManager: an issuer that sets ca.crt, such as {kind: ClusterIssuer, name: internal}.
    # The chart's own if empty.
    issuerRef: {}
    # Take it from this Secret, with tls.crt and tls.key for the name FULLNAME-gate.NAMESPACE.svc.
    existingSecret: ""
    # With existingSecret: the authority's certificate, in PEM.
    caBundle: ""
  # The number of the gate's pods.
  replicas: 2
  # The priority class of the gate's pods. With auto, the chart creates one that ranks above users' pods, and evicts none.
  priorityClassName: auto
  # The node selector of the gate's pods.
  nodeSelector: {kubernetes.io/os: linux}
  # The tolerations of the gate's pods.
  tolerations: []
  # The affinity of the gate's pods.
  affinity: {}
  # The security context of the gate's pods. With openshift, these default ids are omitted.
  podSecurityContext: {runAsUser: 65532, runAsGroup: 65532}
  # No CPU limit: a throttled gate delays every binding.
  resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 256Mi}}

image:
  # If set, it is prepended to the repository, with a slash.
  registry: ""
  # Required: there is no published image yet. The project's README.md shows how to build one.
  repository: ""
  # The chart's appVersion if empty.
  tag: ""
  # sha256:... pins the image; the tag is then informational.
  digest: ""
  # Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
# Secrets for pulling the image, as [{name: NAME}].
imagePullSecrets: []

# Replaces the chart's name in names and labels.
nameOverride: ""
# Replaces the objects' names, which otherwise join the release's and the chart's.
fullnameOverride: ""

# The token is mounted only where config.cluster.enabled is not false.
serviceAccount:
  # Create the daemons' ServiceAccount.
  create: true
  # The full name if empty ("default" when none is created).
  name: ""
  # Annotations of that ServiceAccount.
  annotations: {}

# Roles and their bindings, with the permissions that the configuration needs, and the ServiceAccount whose token goes to
# kubelets with self-signed certificates (docs/security.md).
# Nothing is created when config.cluster.enabled is false.
rbac:
  # Create them. Otherwise, grant these permissions yourself.
  create: true
  # A Role in the release's namespace with the permissions that `kubectl numaplace` needs. It allows running commands
  # in the daemons' containers, so bind it only to administrators of the nodes.
  userRole: false

# The CRD of the NodeResourceTopology objects that config.cluster.nodeResourceTopology writes, for topology-aware
# schedulers. Their own charts usually install it. It is kept when the release is removed.
nodeResourceTopologyCRD:
  # Install the CRD.
  create: false

# Labels of all objects that the chart creates.
commonLabels: {}
# Annotations of the DaemonSets.
annotations: {}
# Annotations of the daemons' and the gate's pods.
podAnnotations: {}
# Labels of the daemons' and the gate's pods.
podLabels: {}

# Additional arguments of `numaplace run`, such as --deadline=100ms.
extraArgs: []
# Additional environment variables of the daemon's container.
extraEnv: []

# The priority class of the daemons' pods. auto is system-node-critical, and allows no request in resources. Before you
# name a class, read docs/install.md#priority.
priorityClassName: auto
# Labels that every node with a daemon must have, besides nodeLabel.
nodeSelector:
  kubernetes.io/os: linux
# Tolerate all taints, including those of GPU nodes and of nodes that are not ready.
tolerations:
  - operator: Exists
# The affinity of the daemons' pods.
affinity: {}

# Without maxSurge and maxUnavailable, a quarter of the nodes at a time start a new daemon, which takes over from the old
# one (maxSurge: 25%). A daemon that only observes is stopped first (maxUnavailable: 1). If you set that for others,
# attached plugins serve alone for some seconds. Before kubelet 1.37, and in other setups, first read
# docs/upgrade.md#the-handover.
updateStrategy:
  type: RollingUpdate
  rollingUpdate: {}
# The number of old revisions that each DaemonSet keeps.
revisionHistoryLimit: 10
# The time that a daemon has to hand over and exit.
terminationGracePeriodSeconds: 15
# The RuntimeClass of the daemons' pods; the default runtime if empty.
runtimeClassName: ""

# Patient, because killing a daemon that only waits for a CPU fails pods. Its watchdog kills a frozen one in seconds.
livenessProbe: {periodSeconds: 10, timeoutSeconds: 3, failureThreshold: 60}
# The timing of the probe of /readyz.
readinessProbe: {periodSeconds: 5, timeoutSeconds: 3}

# Added to the pod's security context. The daemon runs as user 0, because root owns the kubelet's sockets.
podSecurityContext: {}

# The daemon's resources. It requests nothing, so that it fits on a full node. No CPU limit: throttling while the kubelet
# waits for a response delays every pod of the node.
resources:
  requests:
    cpu: "0"
    memory: "0"
  limits:
    memory: 256Mi

# For nodes with SELinux enforcing: {type: spc_t}, which SELinux does not confine. If empty, openshift chooses that or
# the narrower container_device_plugin_t, which cannot reach the kubelet of RKE2.
seLinuxOptions: {}

# Additional volumes, for example a host directory with the file of a `declared` resource.
extraVolumes: []
# Mounts of extraVolumes in the daemon's container, outside /etc/numaplace. Each replaces the chart's mount with
# the same mountPath (docs/security.md#host-paths).
extraVolumeMounts: []

# Needs the Prometheus operator's CRDs. Enable at most one of the two monitors, or each daemon is scraped twice.
podMonitor:
  # Create the PodMonitor.
  enabled: false
  # The PodMonitor's namespace; the release's if empty.
  namespace: ""
  # Labels by which Prometheus selects it.
  labels: {}
  # The scrape interval.
  interval: 30s

# With a headless Service, for a Prometheus that does not use PodMonitors. A PodMonitor costs the API server less:
# every daemon that starts or stops changes the Service's EndpointSlices.
serviceMonitor:
  # Create the ServiceMonitor and its Service.
  enabled: false
  # Labels by which Prometheus selects it.
  labels: {}
  # The scrape interval.
  interval: 30s

# A ConfigMap with the dashboard, for the sidecar of Grafana's chart, which finds it by the label. Dashboard and alerts
# use the label `node`, which the monitors above set. Without the sidecar: import dashboards/numaplace.json.
grafanaDashboard:
  # Create the ConfigMap.
  enabled: false
  # The namespace that the sidecar watches; the release's if empty.
  namespace: ""
  # Labels by which the sidecar finds it.
  labels: {grafana_dashboard: "1"}
  # For example {grafana_folder: Nodes}, where the sidecar's folderAnnotation is grafana_folder.
  annotations: {}

# Needs the Prometheus operator's CRDs. docs/metrics.md describes the alerts.
prometheusRule:
  # Create the PrometheusRule with the alerts.
  enabled: false
  # Labels by which Prometheus selects it.
  labels: {}
  # Labels for every alert, for example {team: nodes}. They can also override `severity`.
  alertLabels: {}
  # Alerts to disable, by name.
  disabled: []
  # The URL of docs/troubleshooting.md. Each alert's runbook_url is this URL with the alert's anchor; empty: none.
  runbookUrl: ""
  # Alert when the 99th percentile of the decision latency is above this.
  decisionSeconds: 0.1
  # Alert when the allocation state is older. Keep it at several times config.pollInterval.
  snapshotAgeSeconds: 60
  # Alert when that many devices are free on a node, but not on one NUMA node.
  #   - {resource: nvidia.com/gpu, size: 4}
  fragmentation: []

# Allows ingress only to the HTTP port, for scrapes and probes, and egress only to the API server and kubelets.
networkPolicy:
  # Create the NetworkPolicies.
  enabled: false
  # The API server's ports, of its Service and of its endpoints. They are open to all addresses, because the chart
  # does not know the server's.
  apiServerPorts: [443, 6443]
  # The kubelets' port, at which each daemon reads its kubelet's configuration.
  kubeletPort: 10250
  # NetworkPolicy peers that may scrape; anyone if empty.
  from: []
  # Let the daemons read each other's /state endpoint. Without it, `kubectl numaplace nodes` must query each node
  # separately, which is slower.
  betweenDaemons: false
