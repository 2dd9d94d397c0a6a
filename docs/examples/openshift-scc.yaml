# No test runs this, and it has not run on OpenShift. It is checked only against its CRD and the chart's copy.
# What numaplace's pods need on OpenShift, for the service account "numaplace" in the namespace "numaplace".
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: numaplace
users:
  - system:serviceaccount:numaplace:numaplace
allowHostDirVolumePlugin: true
allowHostIPC: false
allowHostNetwork: false
allowHostPID: false
allowHostPorts: false
allowPrivilegedContainer: false
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
requiredDropCapabilities: [ALL]
allowedCapabilities: []
defaultAddCapabilities: []
priority: 0
# The kubelet's sockets are root's.
runAsUser: {type: RunAsAny}
fsGroup: {type: RunAsAny}
supplementalGroups: {type: RunAsAny}
# The chart's seLinuxOptions say which type.
seLinuxContext: {type: RunAsAny}
seccompProfiles: [runtime/default]
volumes: [configMap, hostPath, projected]
