"""The feature gates that kubelets accept, by minor version; 0 stands for a version that is not known.

Those of 1.37 and 1.38 are complete, and compared with the kubelets' own code by the differential tests.
"""

from __future__ import annotations

from collections.abc import Mapping

from numaplace.reading.kubernetes_fields import names
from numaplace.reading.readers import did_you_mean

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
_REMOVED_EARLIER = names("""
    APIListChunking APIServerTracing AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint
    AllowServiceLBStatusOnNonLB AnonymousAuthConfigurableEndpoints AnyVolumeDataSource AppArmor
    AppArmorFields AuthorizeNodeWithSelectors AuthorizeWithSelectors BtreeWatchCache CPUCFSQuotaPeriod
    CPUManager CSIMigrationPortworx CloudDualStackNodeIPs ComponentSLIs ConsistentListFromCache
    CronJobsScheduledAnnotation DRAControlPlaneController DevicePluginCDIDevices DisableCloudProviders
    DisableKubeletCloudCredentialProviders EfficientWatchResumption ElasticIndexedJob GangScheduling
    HPAContainerMetrics HonorPVReclaimPolicy InPlacePodVerticalScalingAllocatedStatus
    InTreePluginPortworxUnregister JobBackoffLimitPerIndex JobPodFailurePolicy JobPodReplacementPolicy
    JobSuccessPolicy KMSv2 KMSv2KDF KubeProxyDrainingTerminatingNodes LegacyServiceAccountTokenCleanUp
    LegacySidecarContainers LoadBalancerIPMode LogarithmicScaleDown MemoryManager
    MinDomainsInPodTopologySpread MyFeature NewVolumeManagerReconstruction NodeOutOfServiceVolumeDetach
    OrderedNamespaceDeletion PDBUnhealthyPodEvictionPolicy PersistentVolumeLastPhaseTransitionTime
    PodDisruptionConditions PodHostIPs PodIndexLabel PodLifecycleSleepAction
    PodLifecycleSleepActionAllowZero PreventStaticPodAPIReferences ProbeHostPodSecurityStandards
    RelaxedDNSSearchValidation RemainingItemCount ResilientWatchCacheInitialization RetryGenerateName
    RuntimeClassInImageCriAPI SchedulerQueueingHints ServerSideApply ServerSideFieldValidation
    ServiceTrafficDistribution SidecarContainers SizeMemoryBackedVolumes StableLoadBalancerNodeSet
    StatefulSetAutoDeletePVC StatefulSetStartOrdinal StreamingCollectionEncodingToJSON
    StreamingCollectionEncodingToProtobuf StrictCostEnforcementForVAP StrictCostEnforcementForWebhooks
    StructuredAuthenticationConfiguration StructuredAuthorizationConfiguration TopologyAwareHints
    UserNamespacesPodSecurityStandards ValidatingAdmissionPolicy VolumeCapacityPriority WatchBookmark
    WatchFromStorageWithoutResourceVersion WorkloadAwarePreemption ZeroLimitedNominalConcurrencyShares
""")
"""In some kubelet from 1.31 to 1.36, and not in 1.37."""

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
"""Each gate, with the value that it is locked to, if any."""

KNOWN_GATES = frozenset[str]().union(_REMOVED_EARLIER, *GATES.values())
OLDEST_MINOR = 31


def is_unknown(name: str, minor: int) -> bool:
    """Return whether an upstream kubelet has no such gate. False where that cannot be told."""
    if minor in GATES:
        return name not in GATES[minor]
    return (not minor or OLDEST_MINOR <= minor < max(GATES)) and name not in KNOWN_GATES


def unknown_text(name: str, minor: int) -> str:
    if name in KNOWN_GATES:
        return f"no such feature gate in kubelet 1.{minor}"
    return f"no such feature gate{did_you_mean(name, KNOWN_GATES)}"


def is_openshift(gates: Mapping[str, object]) -> bool:
    """Return whether the gates are OpenShift's. Its kubelet only warns of gates that it does not know."""
    return not _OF_OPENSHIFT.isdisjoint(gates)
