"""The names of Kubernetes' own fields.

numaplace reads only some of these fields. It uses the names to distinguish a misspelt field from a valid
field that it ignores.

The names are the fields of ``KubeletConfiguration`` (kubelet/config/v1beta1), ``PodSpec`` and ``Container``
(core/v1) in Kubernetes 1.37 and 1.38. ``make e2e`` compares the kubelet's fields with the kubelet's own code.
"""

from collections.abc import Mapping


def names(text: str) -> frozenset[str]:
    return frozenset(text.split())


KUBELET_KEYS: Mapping[str, frozenset[str]] = {
    "bool": names("""
        cgroupsPerQOS cpuCFSQuota enableContentionProfiling enableControllerAttachDetach
        enableDebugFlagsHandler enableDebuggingHandlers enableProfilingHandler enableServer
        enableSystemLogHandler enableSystemLogQuery failCgroupV1 failSwapOn kernelMemcgNotification
        localStorageCapacityIsolation makeIPTablesUtilChains mergeDefaultEvictionSettings
        protectKernelDefaults registerNode rotateCertificates runOnce seccompDefault serializeImagePulls
        serverTLSBootstrap singleProcessOOMKill
    """),
    "int": names("""
        containerLogMaxFiles containerLogMaxWorkers eventBurst eventRecordQPS evictionMaxPodGracePeriod
        healthzPort imageGCHighThresholdPercent imageGCLowThresholdPercent iptablesDropBit
        iptablesMasqueradeBit kubeAPIBurst kubeAPIQPS maxOpenFiles maxParallelImagePulls maxPods
        nodeLeaseDurationSeconds nodeStatusMaxImages oomScoreAdj podPidsLimit podsPerCore port
        readOnlyPort registryBurst registryPullQPS
    """),
    "float": names("""
        memoryThrottlingFactor
    """),
    "str": names("""
        address apiVersion cgroupDriver cgroupRoot clusterDomain configMapAndSecretChangeDetectionStrategy
        containerLogMaxSize containerRuntimeEndpoint contentType cpuManagerPolicy hairpinMode
        healthzBindAddress imagePullCredentialsVerificationPolicy imageServiceEndpoint kind
        kubeReservedCgroup kubeletCgroups memoryManagerPolicy memoryReservationPolicy podCIDR podLogsDir
        providerID reservedSystemCPUs resolvConf showHiddenMetricsForVersion staticPodPath staticPodURL
        systemCgroups systemReservedCgroup tlsCertFile tlsMinVersion tlsPrivateKeyFile
        topologyManagerPolicy topologyManagerScope volumePluginDir
    """),
    "duration": names("""
        containerLogMonitorInterval cpuCFSQuotaPeriod cpuManagerReconcilePeriod
        evictionPressureTransitionPeriod fileCheckFrequency httpCheckFrequency imageMaximumGCAge
        imageMinimumGCAge nodeStatusReportFrequency nodeStatusUpdateFrequency runtimeRequestTimeout
        shutdownGracePeriod shutdownGracePeriodCriticalPods streamingConnectionIdleTimeout syncFrequency
        volumeStatsAggPeriod
    """),
    "list": names("""
        allowedUnsafeSysctls clusterDNS enforceNodeAllocatable preloadedImagesVerificationAllowlist
        registerWithTaints reservedMemory shutdownGracePeriodByPodPriority tlsCipherSuites
        tlsCurvePreferences
    """),
    "map": names("""
        authentication authorization cpuManagerPolicyOptions crashLoopBackOff defaultPodSysctls
        evictionHard evictionMinimumReclaim evictionSoft evictionSoftGracePeriod featureGates kubeReserved
        logging memorySwap qosReserved staticPodURLHeader systemReserved topologyManagerPolicyOptions
        tracing userNamespaces
    """),
}
"""The keys of a kubelet's configuration file, by the kind of their values."""

KUBELET_KEYS_OF_1_38 = names("clientCertificateKeyAlgorithm serverCertificateKeyAlgorithm")

KUBELET_CONFIGURATION = KUBELET_KEYS_OF_1_38.union(*KUBELET_KEYS.values())

POD_SPEC = names("""
    activeDeadlineSeconds affinity automountServiceAccountToken containers dnsConfig dnsPolicy
    enableServiceLinks ephemeralContainers evictionResponders hostAliases hostIPC hostNetwork hostPID
    hostUsers hostname hostnameOverride imagePullSecrets initContainers nodeName nodeSelector os overhead
    podNetwork preemptionPolicy priority priorityClassName readinessGates resourceClaims resources
    restartPolicy runtimeClassName schedulerName schedulingGates schedulingGroup securityContext
    serviceAccount serviceAccountName setHostnameAsFQDN shareProcessNamespace subdomain
    terminationGracePeriodSeconds tolerations topologySpreadConstraints volumes workloadRef
""")
"""The keys of a pod's ``spec``."""

CONTAINER = names("""
    args command env envFrom hostCgroupNamespace image imagePullPolicy lifecycle livenessProbe name ports
    readinessProbe resizePolicy resources restartPolicy restartPolicyRules securityContext startupProbe stdin
    stdinOnce terminationMessagePath terminationMessagePolicy tty volumeDevices volumeMounts workingDir
""")
"""The keys of a container."""
