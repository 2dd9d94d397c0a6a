"""The feature gates that each minor version of the kubelet accepts.

``minor`` is the kubelet's minor version, such as 37 for 1.37, or 0 if the version is unknown.

A *locked* gate accepts only one value. The locked values are known only for 1.37 and 1.38. The differential
tests check those values against the kubelet's own code. ``make e2e-kubelets`` checks the gates' names against
each tested version of the kubelet.
"""

from collections.abc import Mapping, Set

from numaplace.config.yamlfile.kubernetes_fields import names
from numaplace.config.yamlfile.readers import did_you_mean

_OPEN = names("""
    APIResponseCompression APIServerIdentity APIServerWebhookAuthenticationToken APIServingWithRoutine
    AllAlpha AllBeta AllowDNSOnlyNodeCSR AllowInsecureKubeletCertificateSigningRequests
    AllowParsingUserUIDFromCertAuth AllowServiceExternalIPs AllowUnsafeMalformedObjectDeletion AtomicFIFO
    AtomicWriteVolumeUserFields AuthorizePodWebsocketUpgradeCreatePermission CBORServingAndStorage
    CPUManagerPolicyAlphaOptions CPUManagerPolicyBetaOptions CRDObservedGenerationTracking CRIListStreaming
    CSIVolumeHealth ChangeContainerStatusOnKubeletRestart ClearingNominatedNodeNameAfterBinding
    ClientsAllowCARotation ClientsAllowCBOR ClientsAllowTLSCacheGC ClientsPreferCBOR
    CloudControllerManagerWatchBasedRoutesReconciliation CloudControllerManagerWebhook ClusterTrustBundle
    ClusterTrustBundleProjection ComponentFlagz ComponentStatusz CompositePodGroup
    ConcurrentWatchObjectDecode ConsistentListFromCacheSkipTimeoutFallback ConstrainedImpersonation
    ContainerCheckpoint ContainerRestartRules ContainerStopSignals ContextualLogging
    ControllerManagerReleaseLeaderElectionLockOnExit CoordinatedLeaderElection
    CrossNamespaceVolumeDataSource CustomCPUCFSQuotaPeriod DRAConsumableCapacity DRADerivedAttributes
    DRADeviceBindingConditions DRADeviceCompatibilityGroups DRADeviceTaintRules DRADeviceTaints
    DRAFractionalCapacityRange DRAListTypeAttributes DRANodeAllocatableResources DRAOptionalNodeOperations
    DRAPartitionableDevices DRAPartitionableDevicesType DRAResourceClaimGranularStatusAuthorization
    DRAResourcePoolStatus DRASchedulerFilterTimeout DRAWorkloadResourceClaims DeclarativeValidationBeta
    DefaultPodSysctls DeploymentReplicaSetTerminatingReplicas DetectCacheInconsistency EmptyDirVolumeMode
    EnvFiles EtcdRangeStream EventedPLEG EvictionRequestAPI ExcludeAdmissionWebhookVirtualResources
    ExtendWebSocketsToKubelet GRPCContainerProbeTLS GenericWorkload GracefulNodeShutdown
    GracefulNodeShutdownBasedOnPodPriority H2CContainerProbe HPAGeneration HPAOptimizedSelectorStore
    HPAScaleToZero HugepageAwareEviction ImageVolumeWithDigest InOrderInformersBatchProcess
    InPlacePodLevelResourcesVerticalScaling InPlacePodVerticalScalingExclusiveCPUs
    InPlacePodVerticalScalingExclusiveMemory InPlacePodVerticalScalingMemoryBackedVolumes
    InPlacePodVerticalScalingSchedulerPreemption InformerResourceVersion InterPodAffinityHostnameFastPath
    KMSv1 KubeProxyIPVS KubeProxyNFTablesLocalhostNodePorts KubeletAllocatedPodsEndpoint
    KubeletCrashLoopBackOffMax KubeletEnsureSecretPulledImages KubeletInUserNamespace
    KubeletPodResourcesListUseActivePods KubeletRegistrationGetOnExistsOnly KubeletSeparateDiskGC
    KubeletServiceAccountTokenForCredentialProviders ListFromCacheSnapshot
    LocalStorageCapacityIsolationFSQuotaMonitoring LoggingAlphaOptions LoggingBetaOptions
    ManifestBasedAdmissionControlConfig MatchLabelKeysInPodTopologySpread
    MatchLabelKeysInPodTopologySpreadSelectorMerge MaxUnavailableStatefulSet MemoryQoS MutablePVNodeAffinity
    MutablePodResourcesForSuspendedJobs MutableSchedulingDirectivesForSuspendedJobs MutatingAdmissionPolicy
    NFTablesNetlink NativeHistograms NodeControllerLeaseCircuitBreaker NodeLifecycleConditions
    NominatedNodeNameForExpectation OpenAPIEnums OpportunisticBatching PersistentVolumeClaimUnusedSinceTime
    PodAndContainerStatsFromCRI PodCertificateRequest PodDeletionCost PodGroupPreemptionPolicy
    PodLevelResourceManagers PodLevelResources PodLevelResourcesFixDefaulting
    PodLevelResourcesFixKubeletQOSClass PodLogsQuerySplitStreams PodTopologyLabelsAdmission PodsAPI
    PortForwardWebsockets QOSReserved ReduceDefaultCrashLoopBackOffDecay ReloadKubeletClientCAFile
    ReloadKubeletServerCertificateFile RemoteRequestHeaderUID ResourceHealthStatus
    ResourceHealthStatusMessage RestartAllContainersOnContainerExits RotateKubeletServerCertificate
    RuntimeClassInImageCriApi SELinuxMount SchedulerAsyncAPICalls SchedulerAsyncPreemption
    SchedulerPopFromBackoffQ SchedulerPreQueueingHints ServiceAccountNodeAudienceRestriction
    ServiceCIDRStatusFieldWiping ShardedListAndWatch SizeBasedListCostEstimate
    StaleControllerConsistencyDaemonSet StaleControllerConsistencyHPA StaleControllerConsistencyJob
    StaleControllerConsistencyReplicaSet StaleControllerConsistencyStatefulSet StatefulSetRecreateStrategy
    StatefulSetSemanticRevisionComparison StorageCapacityScoring StorageNamespaceIndex StorageVersionAPI
    StorageVersionHash StorageVersionMigrator StrictIPCIDRValidation
    StructuredAuthenticationConfigurationEgressSelector StructuredAuthenticationConfigurationJWKSMetrics
    TaintTolerationComparisonOperators TokenRequestServiceAccountUIDValidation
    TopologyAwareWorkloadScheduling TopologyManagerPolicyAlphaOptions TopologyManagerPolicyBetaOptions
    TranslateStreamCloseWebsocketRequests UnauthenticatedHTTP2DOSMitigation
    UnknownVersionInteroperabilityProxy UnlockWhileProcessingFIFO UserNamespacesHostNetworkSupport
    VolumeBindMountOptions VolumeLimitScaling WatchList WatchListClient WatchListCompression
    WebhookRoundTripLoadBalancing WindowsCPUAndMemoryAffinity WindowsGracefulNodeShutdown WindowsHostNetwork
    WorkloadWithJob
""")
_LOCKED_ON = names("""
    AggregatedDiscoveryRemoveBetaType CPUManagerPolicyOptions CRDValidationRatcheting
    CSIServiceAccountTokenSecrets CustomResourceFieldSelectors DRAAdminAccess DRAExtendedResource
    DRAPrioritizedList DRAResourceClaimDeviceStatus DeclarativeValidation DisableAllocatorDualWrite
    DisableCPUQuotaWithExclusiveCPUs DisableNodeKubeProxyVersion DynamicResourceAllocation ExecProbeTimeout
    ExternalServiceAccountTokenSigner HPAConfigurableTolerance HostnameOverride ImageMaximumGCAge
    ImageVolume InOrderInformers InPlacePodVerticalScaling InPlacePodVerticalScalingInitContainers
    JobManagedBy KubeletCgroupDriverFromCRI KubeletFineGrainedAuthz KubeletPSI
    KubeletPodResourcesDynamicResources KubeletPodResourcesGet KubeletTracing MatchLabelKeysInPodAffinity
    MultiCIDRServiceAllocator MutableCSINodeAllocatableCount NFTablesProxyMode NodeDeclaredFeatures
    NodeInclusionPolicyInPodTopologySpread NodeLogQuery NodeSwap PLEGOnDemandRelist
    PodObservedGenerationTracking PodReadyToStartContainersCondition PodSchedulingReadiness
    PreferSameTrafficDistribution ProcMountType RecoverVolumeExpansionFailure RecursiveReadOnlyMounts
    RelaxedEnvironmentVariableValidation RelaxedServiceNameValidation SELinuxChangePolicy
    SELinuxMountReadWriteOncePod SeparateTaintEvictionController ServiceAccountTokenJTI
    ServiceAccountTokenNodeBinding ServiceAccountTokenNodeBindingValidation ServiceAccountTokenPodNodeInfo
    SupplementalGroupsPolicy SystemdWatchdog TopologyManagerPolicyOptions UserNamespacesSupport
    VolumeAttributesClass WatchCacheInitializationPostStartHook WinDSR WinOverlay
""")
_LOCKED_OFF = names("""
    AllowOverwriteTerminationGracePeriodSeconds DeclarativeValidationTakeover GitRepoVolumeDriver
    SeparateCacheWatchRPC
""")
_ADDED_IN_1_38 = names("""
    AllocatorPoolBufferCap CSIControllerGetNodeInfo CSIGlobalMountReconstruction
    CertificateSigningRequestMLDSA CgroupNamespacesSupport CgroupOptions ClientsAllowConnectionPool
    ClientsAllowConnectionPoolFailureAvoidance CloudNodeAdditionalLabelsReconciliation
    ConditionalAuthorization ConsistentGetFromCache ContainerScopedProbes DRAExtendedResourceCapacity
    DRAPreemption DRASharedConsumableCapacity DynamicContainers DynamicNodeLocalEphemeralVolumes
    InPlaceNodeResourceResize KubeAPIServerWorkloadsTrust KubeServingCertificatesSigner ManagedFieldsOptOut
    ManagedFieldsOptOutClient NetworkIsolatedPods NodeMemoryReservationPolicy OpenAPIV2LazyBuild
    PerPodPIDLimit PodCertificateMLDSA PodFailurePolicyName PodLevelResourcesFixInitContainerLimits
    RequestCostAggregation SecurityProfileOCI ServiceAccountTokenMLDSA WatchCacheStallResume
    WatchFromStorageWithoutPrevKV WatchListClientConcurrentDecoding WorkloadControlledSwap
    WorkloadWithDeployment
""")
_LOCKED_ON_IN_1_38 = names("""
    AuthorizePodWebsocketUpgradeCreatePermission DRADeviceBindingConditions DRADeviceTaintRules
    DRADeviceTaints DRAPartitionableDevices ExtendWebSocketsToKubelet HPAGeneration
    InPlacePodLevelResourcesVerticalScaling PodCertificateRequest PodLevelResources
    PodLevelResourcesFixDefaulting PodLevelResourcesFixKubeletQOSClass PortForwardWebsockets
    StrictIPCIDRValidation TranslateStreamCloseWebsocketRequests WatchList WatchListClient
""")
_REMOVED_IN_1_38 = names("""
    AggregatedDiscoveryRemoveBetaType AllowOverwriteTerminationGracePeriodSeconds CRDValidationRatcheting
    ControllerManagerReleaseLeaderElectionLockOnExit CustomResourceFieldSelectors DisableAllocatorDualWrite
    DynamicResourceAllocation ExecProbeTimeout InPlacePodVerticalScaling JobManagedBy KubeletTracing
    MatchLabelKeysInPodAffinity MultiCIDRServiceAllocator NFTablesProxyMode NodeSwap
    PodGroupPreemptionPolicy PodSchedulingReadiness PreferSameTrafficDistribution
    RecoverVolumeExpansionFailure RecursiveReadOnlyMounts RelaxedEnvironmentVariableValidation
    SeparateTaintEvictionController ServiceAccountTokenJTI ServiceAccountTokenNodeBinding
    ServiceAccountTokenNodeBindingValidation ServiceAccountTokenPodNodeInfo SupplementalGroupsPolicy
    SystemdWatchdog WinDSR WinOverlay WindowsHostNetwork
""")
_ADDED_IN = {
    32: names("""
        AllowOverwriteTerminationGracePeriodSeconds AllowUnsafeMalformedObjectDeletion BtreeWatchCache
        CBORServingAndStorage ClientsAllowCBOR ClientsPreferCBOR ComponentFlagz ComponentStatusz
        DRAAdminAccess DRAResourceClaimDeviceStatus ExternalServiceAccountTokenSigner
        InPlacePodVerticalScalingAllocatedStatus InPlacePodVerticalScalingExclusiveCPUs
        KubeletCrashLoopBackOffMax KubeletFineGrainedAuthz KubeletRegistrationGetOnExistsOnly
        OrderedNamespaceDeletion PodLevelResources PodLifecycleSleepActionAllowZero PodLogsQuerySplitStreams
        RelaxedDNSSearchValidation RemoteRequestHeaderUID SELinuxChangePolicy SchedulerAsyncPreemption
        ServiceAccountNodeAudienceRestriction SystemdWatchdog WindowsCPUAndMemoryAffinity
        WindowsGracefulNodeShutdown
    """),
    33: names("""
        AggregatedDiscoveryRemoveBetaType AllowParsingUserUIDFromCertAuth ContainerStopSignals DRADeviceTaints
        DRAPartitionableDevices DRAPrioritizedList DeclarativeValidation DeclarativeValidationTakeover
        DeploymentReplicaSetTerminatingReplicas DisableCPUQuotaWithExclusiveCPUs GitRepoVolumeDriver
        HPAConfigurableTolerance InOrderInformers KubeletEnsureSecretPulledImages KubeletPSI
        KubeletServiceAccountTokenForCredentialProviders LegacySidecarContainers ListFromCacheSnapshot
        MutableCSINodeAllocatableCount PodObservedGenerationTracking PodTopologyLabelsAdmission
        PreferSameTrafficDistribution ReduceDefaultCrashLoopBackOffDecay SchedulerPopFromBackoffQ
        StorageCapacityScoring StreamingCollectionEncodingToJSON StreamingCollectionEncodingToProtobuf
        StrictIPCIDRValidation
    """),
    34: names("""
        ClearingNominatedNodeNameAfterBinding ContainerRestartRules DRAConsumableCapacity
        DRADeviceBindingConditions DRAExtendedResource DRASchedulerFilterTimeout DetectCacheInconsistency
        EnvFiles HostnameOverride InPlacePodVerticalScalingExclusiveMemory
        KubeletPodResourcesListUseActivePods MatchLabelKeysInPodTopologySpreadSelectorMerge
        NominatedNodeNameForExpectation PodCertificateRequest PreventStaticPodAPIReferences
        ProbeHostPodSecurityStandards RelaxedServiceNameValidation SchedulerAsyncAPICalls
        SizeBasedListCostEstimate StatefulSetSemanticRevisionComparison
        StructuredAuthenticationConfigurationEgressSelector TokenRequestServiceAccountUIDValidation
    """),
    35: names("""
        AuthorizePodWebsocketUpgradeCreatePermission CRDObservedGenerationTracking
        CSIServiceAccountTokenSecrets ChangeContainerStatusOnKubeletRestart
        CloudControllerManagerWatchBasedRoutesReconciliation ConstrainedImpersonation DRADeviceTaintRules
        GangScheduling GenericWorkload InOrderInformersBatchProcess InPlacePodLevelResourcesVerticalScaling
        MutablePVNodeAffinity MutablePodResourcesForSuspendedJobs MutableSchedulingDirectivesForSuspendedJobs
        NodeDeclaredFeatures OpportunisticBatching RestartAllContainersOnContainerExits
        StructuredAuthenticationConfigurationJWKSMetrics TaintTolerationComparisonOperators
        UserNamespacesHostNetworkSupport VolumeLimitScaling
    """),
    36: names("""
        AllowServiceExternalIPs AtomicFIFO CRIListStreaming ClientsAllowCARotation ClientsAllowTLSCacheGC
        ControllerManagerReleaseLeaderElectionLockOnExit DRAListTypeAttributes DRANodeAllocatableResources
        DRAResourceClaimGranularStatusAuthorization DRAResourcePoolStatus DRAWorkloadResourceClaims
        DeclarativeValidationBeta ExtendWebSocketsToKubelet ImageVolumeWithDigest
        InPlacePodVerticalScalingInitContainers ManifestBasedAdmissionControlConfig NativeHistograms
        PLEGOnDemandRelist PersistentVolumeClaimUnusedSinceTime PodLevelResourceManagers PodsAPI
        ReloadKubeletClientCAFile ResourceHealthStatusMessage ServiceCIDRStatusFieldWiping ShardedListAndWatch
        StaleControllerConsistencyDaemonSet StaleControllerConsistencyJob StaleControllerConsistencyReplicaSet
        StaleControllerConsistencyStatefulSet TopologyAwareWorkloadScheduling UnlockWhileProcessingFIFO
        WorkloadAwarePreemption WorkloadWithJob
    """),
    37: names("""
        APIServerWebhookAuthenticationToken AtomicWriteVolumeUserFields CompositePodGroup
        ConsistentListFromCacheSkipTimeoutFallback DRADerivedAttributes DRADeviceCompatibilityGroups
        DRAFractionalCapacityRange DRAOptionalNodeOperations DRAPartitionableDevicesType DefaultPodSysctls
        EmptyDirVolumeMode EtcdRangeStream EvictionRequestAPI ExcludeAdmissionWebhookVirtualResources
        GRPCContainerProbeTLS H2CContainerProbe HPAGeneration HPAOptimizedSelectorStore HugepageAwareEviction
        InPlacePodVerticalScalingMemoryBackedVolumes InPlacePodVerticalScalingSchedulerPreemption
        InterPodAffinityHostnameFastPath KubeProxyIPVS KubeProxyNFTablesLocalhostNodePorts
        KubeletAllocatedPodsEndpoint NFTablesNetlink NodeControllerLeaseCircuitBreaker NodeLifecycleConditions
        PodGroupPreemptionPolicy PodLevelResourcesFixDefaulting PodLevelResourcesFixKubeletQOSClass
        SchedulerPreQueueingHints StaleControllerConsistencyHPA StatefulSetRecreateStrategy
        VolumeBindMountOptions WatchListCompression WebhookRoundTripLoadBalancing
    """),
}
_REMOVED_IN = {
    32: names("""
        CloudDualStackNodeIPs DRAControlPlaneController HPAContainerMetrics KMSv2 KMSv2KDF
        LegacyServiceAccountTokenCleanUp MinDomainsInPodTopologySpread NewVolumeManagerReconstruction
        NodeOutOfServiceVolumeDetach PodHostIPs ServerSideApply ServerSideFieldValidation
        StableLoadBalancerNodeSet ValidatingAdmissionPolicy ZeroLimitedNominalConcurrencyShares
    """),
    33: names("""
        APIListChunking AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint AppArmor AppArmorFields
        CPUManager DisableCloudProviders DisableKubeletCloudCredentialProviders EfficientWatchResumption
        JobPodFailurePolicy KubeProxyDrainingTerminatingNodes PDBUnhealthyPodEvictionPolicy
        PersistentVolumeLastPhaseTransitionTime RemainingItemCount VolumeCapacityPriority WatchBookmark
    """),
    34: names("""
        DevicePluginCDIDevices ElasticIndexedJob LegacySidecarContainers PodDisruptionConditions
        StatefulSetStartOrdinal
    """),
    35: names("""
        AllowServiceLBStatusOnNonLB ComponentSLIs CronJobsScheduledAnnotation LoadBalancerIPMode PodIndexLabel
        ProbeHostPodSecurityStandards SizeMemoryBackedVolumes StatefulSetAutoDeletePVC
        StrictCostEnforcementForVAP StrictCostEnforcementForWebhooks UserNamespacesPodSecurityStandards
    """),
    36: names("""
        CSIMigrationPortworx HonorPVReclaimPolicy InPlacePodVerticalScalingAllocatedStatus
        InTreePluginPortworxUnregister MemoryManager ServiceTrafficDistribution
        StructuredAuthorizationConfiguration TopologyAwareHints WatchFromStorageWithoutResourceVersion
    """),
    37: names("""
        APIServerTracing AnonymousAuthConfigurableEndpoints AnyVolumeDataSource AuthorizeNodeWithSelectors
        AuthorizeWithSelectors BtreeWatchCache ConsistentListFromCache GangScheduling JobBackoffLimitPerIndex
        JobPodReplacementPolicy JobSuccessPolicy LogarithmicScaleDown OrderedNamespaceDeletion
        PodLifecycleSleepAction PodLifecycleSleepActionAllowZero PreventStaticPodAPIReferences
        RelaxedDNSSearchValidation ResilientWatchCacheInitialization RetryGenerateName SchedulerQueueingHints
        SidecarContainers StreamingCollectionEncodingToJSON StreamingCollectionEncodingToProtobuf
        StructuredAuthenticationConfiguration WorkloadAwarePreemption
    """),
}

_OF_OPENSHIFT = names("""
    AdminNetworkPolicy AlibabaPlatform BuildCSIVolumes GatewayAPI MachineConfigNodes ManagedBootImages NewOLM
    OpenShiftPodSecurityAdmission PinnedImages
""")
"""A few of the gates that OpenShift writes into every kubelet's configuration."""

_1_37 = dict.fromkeys(_OPEN) | dict.fromkeys(_LOCKED_ON, True) | dict.fromkeys(_LOCKED_OFF, False)
GATES: Mapping[int, Mapping[str, bool | None]] = {
    37: _1_37,
    38: {name: locked for name, locked in _1_37.items() if name not in _REMOVED_IN_1_38}
    | dict.fromkeys(_ADDED_IN_1_38)
    | dict.fromkeys(_LOCKED_ON_IN_1_38, True),
}
"""The gates of each minor version, with the value that each is locked to, or ``None`` if it is not locked."""

KNOWN_GATES = frozenset[str]().union(*_REMOVED_IN.values(), *GATES.values())


def gates_of(minor: int) -> Set[str] | None:
    """Return the gates of a tested kubelet; ``None`` for other versions."""
    if minor in GATES:
        return GATES[minor].keys()
    if minor + 1 not in _ADDED_IN:
        return None
    later = range(minor + 1, min(GATES) + 1)
    removed, added = ({*table[one] for one in later} for table in (_REMOVED_IN, _ADDED_IN))
    return (_1_37.keys() | removed) - added


def is_unknown(name: str, minor: int) -> bool:
    """Return whether an upstream kubelet of this version lacks the gate; False for an untested version."""
    gates = gates_of(minor) if minor else KNOWN_GATES
    return gates is not None and name not in gates


def may_be_backported(name: str, minor: int) -> bool:
    """Return whether a kubelet before 1.37 might know this gate, although it belongs to a later version.

    A patch release or a distributor may have backported the gate.
    """
    gone = any(name in gates for since, gates in _REMOVED_IN.items() if since <= minor)
    return minor not in GATES and name in KNOWN_GATES and not gone


def unknown_text(name: str, minor: int) -> str:
    if name in KNOWN_GATES:
        return f"no such feature gate in kubelet 1.{minor}"
    return f"no such feature gate{did_you_mean(name, KNOWN_GATES)}"


def is_openshift(gates: Mapping[str, object]) -> bool:
    """Return whether the gates come from the configuration of an OpenShift kubelet.

    That kubelet only warns of an unknown gate, while an upstream kubelet does not start.
    """
    return not _OF_OPENSHIFT.isdisjoint(gates)
