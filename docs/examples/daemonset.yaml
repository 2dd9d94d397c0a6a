# numaplace as a DaemonSet, by hand. Before `kubectl apply`:
# 1. build an image (README.md) and put its name below,
# 2. write your resources into the ConfigMap,
# 3. adapt the volumes to your sources (see "Host paths" in docs/security.md),
# 4. on nodes with SELinux, give the container a type (see "SELinux" there),
# 5. for kubelets before 1.31, remove recursiveReadOnly.
# The daemon has no access to the API server, so it sends no Events. Restart its pods after you change the ConfigMap.
apiVersion: v1
kind: Namespace
metadata:
  name: numaplace
  labels:
    pod-security.kubernetes.io/enforce: privileged # hostPath volumes; the container itself is restricted
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: numaplace
  namespace: numaplace
data:
  config.yaml: |
    strategy: most-allocated
    resources:
      - name: intel.com/sriov_vf
        sriov:
          pfNames: [ens1f0, ens2f0]
          wholeCards: false # otherwise a port is offered itself while it has no VFs
      - name: nvidia.com/gpu
        gpu: {vendor: nvidia}
    host:
      sysfs: /host/sys
      devfs: /host/dev
      procfs: /host/proc
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: numaplace
  namespace: numaplace
  labels: {app.kubernetes.io/name: numaplace}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: numaplace}
  # The new daemon starts first, and takes over from the old one.
  updateStrategy: {rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: numaplace}
    spec:
      automountServiceAccountToken: false # it does not talk to the API server
      priorityClassName: system-node-critical # on GKE, also apply namespace.yaml
      tolerations:
        - operator: Exists
      securityContext:
        runAsUser: 0 # the kubelet's sockets belong to root
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: numaplace
          image: registry.example.com/numaplace:0.17.0
          args: [run, --config, /etc/numaplace/config.yaml]
          ports:
            - {name: http, containerPort: 9477}
          # While jobs use every core, the start takes a minute or more.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: {cpu: "0", memory: "0"} # with a request, it would evict pods on full nodes
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/numaplace, readOnly: true}
            - {name: device-plugins, mountPath: /var/lib/kubelet/device-plugins}
            - {name: pod-resources, mountPath: /var/lib/kubelet/pod-resources, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: pods-api, mountPath: /var/lib/kubelet/pods-api, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: sys, mountPath: /host/sys, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: dev, mountPath: /host/dev, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: proc, mountPath: /host/proc, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: device-info, mountPath: /var/run/k8s.cni.cncf.io/devinfo/dp}
            - {name: cdi-etc, mountPath: /etc/cdi, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: cdi-run, mountPath: /var/run/cdi, readOnly: true, recursiveReadOnly: IfPossible}
      volumes:
        - name: config
          configMap: {name: numaplace}
        # Folders, not the sockets in them: a restarted kubelet makes new sockets.
        - name: device-plugins
          hostPath: {path: /var/lib/kubelet/device-plugins, type: Directory}
        - name: pod-resources
          hostPath: {path: /var/lib/kubelet/pod-resources, type: Directory}
        # Kubelets before 1.37 have none.
        - name: pods-api
          hostPath: {path: /var/lib/kubelet/pods-api, type: DirectoryOrCreate}
        - name: sys
          hostPath: {path: /sys, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        # For /proc/driver and /proc/1/net. With SELinux enforcing, the latter cannot be mounted by itself.
        - name: proc
          hostPath: {path: /proc, type: Directory}
        - name: device-info
          hostPath: {path: /var/run/k8s.cni.cncf.io/devinfo/dp, type: DirectoryOrCreate}
        - name: cdi-etc
          hostPath: {path: /etc/cdi, type: DirectoryOrCreate}
        - name: cdi-run
          hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}
