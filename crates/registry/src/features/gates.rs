//! The feature gates, with their stage and default in each Kubernetes version. Gates that this server never
//! checks belong to other components or to upstream's internals.

/// The maturity of a feature. `AllAlpha` and `AllBeta` apply to all features at that stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Disabled, and may be removed.
    Alpha,
    /// Enabled or disabled, and may change.
    Beta,
    /// Generally available.
    Stable,
    /// To be removed.
    Deprecated,
}

impl Stage {
    /// Returns the label for help text and metrics; empty for stable features.
    pub const fn label(self) -> &'static str {
        match self {
            Stage::Alpha => "ALPHA",
            Stage::Beta => "BETA",
            Stage::Stable => "",
            Stage::Deprecated => "DEPRECATED",
        }
    }
}

/// A gate's default, and whether it is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Off.
    Off,
    /// On.
    On,
    /// Locked off.
    LockedOff,
    /// Locked on.
    LockedOn,
}

/// A phase in a feature's lifecycle: the Kubernetes 1.x minor version where it starts, and the stage and preset from
/// then on.
pub type Phase = (u32, Stage, Preset);

/// A feature gate.
#[derive(Debug)]
pub struct Gate {
    /// The gate's name.
    pub name: &'static str,
    /// Its lifecycle, oldest phase first.
    pub phases: &'static [Phase],
}

/// The stage, default and lock state of a gate in one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spec {
    /// The feature's maturity.
    pub stage: Stage,
    /// Whether it is enabled by default.
    pub default: bool,
    /// Whether it is locked to its default.
    pub locked: bool,
}

impl Gate {
    /// Returns the gate's spec in a minor version, or none if it does not exist there yet.
    pub fn at(&self, minor: u32) -> Option<Spec> {
        let (_, stage, preset) = *self.phases.iter().rev().find(|(since, ..)| *since <= minor)?;
        let (default, locked) = match preset {
            Off => (false, false),
            On => (true, false),
            LockedOff => (false, true),
            LockedOn => (true, true),
        };
        Some(Spec { stage, default, locked })
    }

    /// Returns whether a release's server recognizes the gate.
    pub fn is_in(&self, release: u32) -> bool {
        self.at(release).is_some() && !REMOVED.iter().any(|(name, since)| *since <= release && *name == self.name)
    }
}

/// Looks up a gate by name.
pub fn find(name: &str) -> Option<&'static Gate> {
    GATES.iter().find(|gate| gate.name == name)
}

const fn row(name: &'static str, phases: &'static [Phase]) -> Gate {
    Gate { name, phases }
}

use Preset::*;
use Stage::*;

/// All feature gates, sorted by name.
#[rustfmt::skip]
pub static GATES: &[Gate] = &[
    row("AggregatedDiscoveryRemoveBetaType", &[(0, Stable, Off), (33, Deprecated, On), (35, Deprecated, LockedOn)]),
    row("AllAlpha", &[(0, Alpha, Off)]),
    row("AllBeta", &[(0, Beta, Off)]),
    row("AllowDNSOnlyNodeCSR", &[(0, Stable, On), (31, Deprecated, Off)]),
    row("AllowInsecureKubeletCertificateSigningRequests", &[(0, Stable, On), (31, Deprecated, Off)]),
    row("AllowOverwriteTerminationGracePeriodSeconds", &[(0, Stable, On), (32, Deprecated, Off), (35, Deprecated, LockedOff)]),
    row("AllowParsingUserUIDFromCertAuth", &[(33, Beta, On)]),
    row("AllowServiceExternalIPs", &[(0, Stable, On)]),
    row("AllowUnsafeMalformedObjectDeletion", &[(32, Alpha, Off), (37, Beta, On)]),
    row("AnonymousAuthConfigurableEndpoints", &[(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("AnyVolumeDataSource", &[(18, Alpha, Off), (24, Beta, On), (33, Stable, LockedOn)]),
    row("APIResponseCompression", &[(8, Alpha, Off), (16, Beta, On)]),
    row("APIServerIdentity", &[(20, Alpha, Off), (26, Beta, On)]),
    row("APIServerTracing", &[(22, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)]),
    row("APIServerWebhookAuthenticationToken", &[(37, Alpha, Off)]),
    row("APIServingWithRoutine", &[(30, Alpha, Off)]),
    row("AtomicFIFO", &[(36, Beta, On)]),
    row("AtomicWriteVolumeUserFields", &[(37, Alpha, Off)]),
    row("AuthorizeNodeWithSelectors", &[(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("AuthorizePodWebsocketUpgradeCreatePermission", &[(35, Beta, On)]),
    row("AuthorizeWithSelectors", &[(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("BtreeWatchCache", &[(32, Beta, On), (33, Stable, LockedOn)]),
    row("CBORServingAndStorage", &[(32, Alpha, Off)]),
    row("ChangeContainerStatusOnKubeletRestart", &[(0, Stable, On), (35, Deprecated, Off)]),
    row("ClearingNominatedNodeNameAfterBinding", &[(34, Alpha, Off), (35, Beta, On)]),
    row("ClientsAllowCARotation", &[(36, Beta, On)]),
    row("ClientsAllowCBOR", &[(32, Alpha, Off)]),
    row("ClientsAllowTLSCacheGC", &[(36, Beta, On)]),
    row("ClientsPreferCBOR", &[(32, Alpha, Off)]),
    row("CloudControllerManagerWatchBasedRoutesReconciliation", &[(35, Alpha, Off)]),
    row("CloudControllerManagerWebhook", &[(27, Alpha, Off)]),
    row("ClusterTrustBundle", &[(27, Alpha, Off), (33, Beta, Off), (37, Stable, On)]),
    row("ClusterTrustBundleProjection", &[(29, Alpha, Off), (33, Beta, Off), (37, Stable, On)]),
    row("ComponentFlagz", &[(32, Alpha, Off), (36, Beta, On)]),
    row("ComponentStatusz", &[(32, Alpha, Off), (36, Beta, On)]),
    row("CompositePodGroup", &[(37, Alpha, Off)]),
    row("ConcurrentWatchObjectDecode", &[(31, Beta, Off), (37, Beta, On)]),
    row("ConsistentListFromCache", &[(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)]),
    row("ConsistentListFromCacheSkipTimeoutFallback", &[(37, Alpha, Off)]),
    row("ConstrainedImpersonation", &[(35, Alpha, Off), (36, Beta, On)]),
    row("ContainerCheckpoint", &[(25, Alpha, Off), (30, Beta, On)]),
    row("ContainerRestartRules", &[(34, Alpha, Off), (35, Beta, On)]),
    row("ContainerStopSignals", &[(33, Alpha, Off)]),
    row("ContextualLogging", &[(24, Alpha, Off), (30, Beta, On)]),
    row("ControllerManagerReleaseLeaderElectionLockOnExit", &[(36, Alpha, Off)]),
    row("CoordinatedLeaderElection", &[(31, Alpha, Off), (33, Beta, Off)]),
    row("CPUManagerPolicyAlphaOptions", &[(23, Alpha, Off)]),
    row("CPUManagerPolicyBetaOptions", &[(23, Beta, On)]),
    row("CPUManagerPolicyOptions", &[(22, Alpha, Off), (23, Beta, On), (33, Stable, LockedOn)]),
    row("CRDObservedGenerationTracking", &[(35, Beta, Off), (36, Beta, On)]),
    row("CRDValidationRatcheting", &[(28, Alpha, Off), (30, Beta, On), (33, Stable, LockedOn)]),
    row("CRIListStreaming", &[(36, Alpha, Off)]),
    row("CrossNamespaceVolumeDataSource", &[(26, Alpha, Off)]),
    row("CSIServiceAccountTokenSecrets", &[(35, Beta, On), (36, Stable, LockedOn)]),
    row("CSIVolumeHealth", &[(21, Alpha, Off)]),
    row("CustomCPUCFSQuotaPeriod", &[(12, Alpha, Off), (36, Stable, On)]),
    row("CustomResourceFieldSelectors", &[(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)]),
    row("DeclarativeValidation", &[(33, Beta, On), (36, Stable, LockedOn)]),
    row("DeclarativeValidationBeta", &[(36, Beta, On)]),
    row("DeclarativeValidationTakeover", &[(33, Beta, Off), (36, Deprecated, Off), (37, Deprecated, LockedOff)]),
    row("DefaultPodSysctls", &[(37, Alpha, Off)]),
    row("DeploymentReplicaSetTerminatingReplicas", &[(33, Alpha, Off), (35, Beta, On)]),
    row("DetectCacheInconsistency", &[(34, Beta, On)]),
    row("DisableAllocatorDualWrite", &[(31, Alpha, Off), (33, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)]),
    row("DisableCPUQuotaWithExclusiveCPUs", &[(33, Beta, On), (36, Deprecated, On), (37, Deprecated, LockedOn)]),
    row("DisableNodeKubeProxyVersion", &[(29, Alpha, Off), (31, Deprecated, Off), (33, Deprecated, On), (36, Deprecated, LockedOn)]),
    row("DRAAdminAccess", &[(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]),
    row("DRAConsumableCapacity", &[(34, Alpha, Off), (36, Beta, On)]),
    row("DRADerivedAttributes", &[(37, Alpha, Off)]),
    row("DRADeviceBindingConditions", &[(34, Alpha, Off), (36, Beta, On)]),
    row("DRADeviceCompatibilityGroups", &[(37, Alpha, Off)]),
    row("DRADeviceTaintRules", &[(35, Alpha, Off), (36, Beta, Off), (37, Stable, On)]),
    row("DRADeviceTaints", &[(33, Alpha, Off), (36, Beta, On), (37, Stable, On)]),
    row("DRAExtendedResource", &[(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)]),
    row("DRAFractionalCapacityRange", &[(37, Beta, On)]),
    row("DRAListTypeAttributes", &[(36, Alpha, Off)]),
    row("DRANodeAllocatableResources", &[(36, Alpha, Off)]),
    row("DRAOptionalNodeOperations", &[(37, Alpha, Off)]),
    row("DRAPartitionableDevices", &[(33, Alpha, Off), (36, Beta, On)]),
    row("DRAPartitionableDevicesType", &[(37, Alpha, Off)]),
    row("DRAPrioritizedList", &[(33, Alpha, Off), (34, Beta, On), (36, Stable, On), (37, Stable, LockedOn)]),
    row("DRAResourceClaimDeviceStatus", &[(32, Alpha, Off), (33, Beta, On), (37, Stable, LockedOn)]),
    row("DRAResourceClaimGranularStatusAuthorization", &[(36, Beta, On)]),
    row("DRAResourcePoolStatus", &[(36, Alpha, Off)]),
    row("DRASchedulerFilterTimeout", &[(34, Beta, On)]),
    row("DRAWorkloadResourceClaims", &[(36, Alpha, Off), (37, Beta, Off)]),
    row("DynamicResourceAllocation", &[(26, Alpha, Off), (32, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)]),
    row("EmptyDirVolumeMode", &[(37, Alpha, Off)]),
    row("EnvFiles", &[(34, Alpha, Off), (35, Beta, On)]),
    row("EtcdRangeStream", &[(37, Beta, On)]),
    row("EventedPLEG", &[(26, Alpha, Off)]),
    row("EvictionRequestAPI", &[(37, Alpha, Off)]),
    row("ExcludeAdmissionWebhookVirtualResources", &[(37, Beta, On)]),
    row("ExecProbeTimeout", &[(20, Stable, On), (35, Stable, LockedOn)]),
    row("ExtendWebSocketsToKubelet", &[(36, Beta, On)]),
    row("ExternalServiceAccountTokenSigner", &[(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]),
    row("GangScheduling", &[(35, Alpha, Off)]),
    row("GenericWorkload", &[(35, Alpha, Off), (37, Beta, Off)]),
    row("GitRepoVolumeDriver", &[(0, Stable, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)]),
    row("GracefulNodeShutdown", &[(20, Alpha, Off), (21, Beta, On)]),
    row("GracefulNodeShutdownBasedOnPodPriority", &[(23, Alpha, Off), (24, Beta, On)]),
    row("GRPCContainerProbeTLS", &[(37, Alpha, Off)]),
    row("H2CContainerProbe", &[(37, Alpha, Off)]),
    row("HostnameOverride", &[(34, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)]),
    row("HPAConfigurableTolerance", &[(33, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)]),
    row("HPAGeneration", &[(37, Beta, On)]),
    row("HPAOptimizedSelectorStore", &[(37, Beta, On)]),
    row("HPAScaleToZero", &[(16, Alpha, Off), (37, Beta, On)]),
    row("HugepageAwareEviction", &[(37, Beta, On)]),
    row("ImageMaximumGCAge", &[(29, Alpha, Off), (30, Beta, On), (35, Stable, LockedOn)]),
    row("ImageVolume", &[(31, Alpha, Off), (33, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)]),
    row("ImageVolumeWithDigest", &[(35, Alpha, Off)]),
    row("InformerResourceVersion", &[(30, Alpha, Off), (35, Stable, On)]),
    row("InOrderInformers", &[(33, Beta, On), (36, Stable, LockedOn)]),
    row("InOrderInformersBatchProcess", &[(35, Beta, On)]),
    row("InPlacePodLevelResourcesVerticalScaling", &[(35, Alpha, Off), (36, Beta, On)]),
    row("InPlacePodVerticalScaling", &[(27, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)]),
    row("InPlacePodVerticalScalingExclusiveCPUs", &[(32, Alpha, Off)]),
    row("InPlacePodVerticalScalingExclusiveMemory", &[(34, Alpha, Off)]),
    row("InPlacePodVerticalScalingInitContainers", &[(36, Beta, On), (37, Stable, LockedOn)]),
    row("InPlacePodVerticalScalingMemoryBackedVolumes", &[(37, Alpha, Off)]),
    row("InPlacePodVerticalScalingSchedulerPreemption", &[(37, Alpha, Off)]),
    row("InterPodAffinityHostnameFastPath", &[(37, Alpha, Off)]),
    row("JobBackoffLimitPerIndex", &[(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)]),
    row("JobManagedBy", &[(30, Alpha, Off), (32, Beta, On), (35, Stable, LockedOn)]),
    row("JobPodReplacementPolicy", &[(28, Alpha, Off), (29, Beta, On), (34, Stable, LockedOn)]),
    row("JobSuccessPolicy", &[(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]),
    row("KMSv1", &[(0, Stable, On), (28, Deprecated, On), (29, Deprecated, Off)]),
    row("KubeletAllocatedPodsEndpoint", &[(37, Alpha, Off)]),
    row("KubeletCgroupDriverFromCRI", &[(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)]),
    row("KubeletCrashLoopBackOffMax", &[(32, Alpha, Off), (35, Beta, On)]),
    row("KubeletEnsureSecretPulledImages", &[(33, Alpha, Off), (35, Beta, On)]),
    row("KubeletFineGrainedAuthz", &[(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)]),
    row("KubeletInUserNamespace", &[(22, Alpha, Off), (37, Beta, On)]),
    row("KubeletPodResourcesDynamicResources", &[(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]),
    row("KubeletPodResourcesGet", &[(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]),
    row("KubeletPodResourcesListUseActivePods", &[(0, Stable, Off), (34, Deprecated, On)]),
    row("KubeletPSI", &[(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]),
    row("KubeletRegistrationGetOnExistsOnly", &[(0, Stable, On), (32, Deprecated, Off)]),
    row("KubeletSeparateDiskGC", &[(29, Alpha, Off), (31, Beta, On)]),
    row("KubeletServiceAccountTokenForCredentialProviders", &[(33, Alpha, Off), (34, Beta, On)]),
    row("KubeletTracing", &[(25, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)]),
    row("KubeProxyIPVS", &[(37, Deprecated, On)]),
    row("KubeProxyNFTablesLocalhostNodePorts", &[(37, Alpha, Off)]),
    row("ListFromCacheSnapshot", &[(33, Alpha, Off), (34, Beta, On)]),
    row("LocalStorageCapacityIsolationFSQuotaMonitoring", &[(15, Alpha, Off), (31, Beta, Off)]),
    row("LogarithmicScaleDown", &[(21, Alpha, Off), (22, Beta, On), (31, Stable, LockedOn)]),
    row("LoggingAlphaOptions", &[(24, Alpha, Off)]),
    row("LoggingBetaOptions", &[(24, Beta, On)]),
    row("ManifestBasedAdmissionControlConfig", &[(36, Alpha, Off), (37, Beta, On)]),
    row("MatchLabelKeysInPodAffinity", &[(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]),
    row("MatchLabelKeysInPodTopologySpread", &[(25, Alpha, Off), (27, Beta, On)]),
    row("MatchLabelKeysInPodTopologySpreadSelectorMerge", &[(34, Beta, On)]),
    row("MaxUnavailableStatefulSet", &[(24, Alpha, Off), (35, Beta, Off), (37, Beta, On)]),
    row("MemoryQoS", &[(22, Alpha, Off), (37, Beta, On)]),
    row("MultiCIDRServiceAllocator", &[(27, Alpha, Off), (31, Beta, Off), (33, Stable, On), (34, Stable, LockedOn)]),
    row("MutableCSINodeAllocatableCount", &[(33, Alpha, Off), (34, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)]),
    row("MutablePodResourcesForSuspendedJobs", &[(35, Alpha, Off), (36, Beta, On)]),
    row("MutablePVNodeAffinity", &[(35, Alpha, Off)]),
    row("MutableSchedulingDirectivesForSuspendedJobs", &[(35, Alpha, Off), (36, Beta, On)]),
    row("MutatingAdmissionPolicy", &[(32, Alpha, Off), (34, Beta, Off), (36, Stable, On)]),
    row("NativeHistograms", &[(36, Alpha, Off), (37, Beta, On)]),
    row("NFTablesNetlink", &[(37, Beta, On)]),
    row("NFTablesProxyMode", &[(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]),
    row("NodeControllerLeaseCircuitBreaker", &[(37, Beta, On)]),
    row("NodeDeclaredFeatures", &[(35, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)]),
    row("NodeInclusionPolicyInPodTopologySpread", &[(25, Alpha, Off), (26, Beta, On), (33, Stable, LockedOn)]),
    row("NodeLifecycleConditions", &[(37, Alpha, Off)]),
    row("NodeLogQuery", &[(27, Alpha, Off), (30, Beta, Off), (36, Stable, LockedOn)]),
    row("NodeSwap", &[(22, Alpha, Off), (28, Beta, Off), (30, Beta, On), (34, Stable, LockedOn)]),
    row("NominatedNodeNameForExpectation", &[(34, Alpha, Off), (35, Beta, On)]),
    row("OpenAPIEnums", &[(23, Alpha, Off), (24, Beta, On)]),
    row("OpportunisticBatching", &[(35, Beta, On)]),
    row("OrderedNamespaceDeletion", &[(30, Beta, Off), (33, Beta, On), (34, Stable, LockedOn)]),
    row("PersistentVolumeClaimUnusedSinceTime", &[(36, Alpha, Off), (37, Beta, On)]),
    row("PLEGOnDemandRelist", &[(36, Beta, On), (37, Stable, LockedOn)]),
    row("PodAndContainerStatsFromCRI", &[(23, Alpha, Off), (37, Beta, Off)]),
    row("PodCertificateRequest", &[(34, Alpha, Off), (35, Beta, Off), (37, Stable, On)]),
    row("PodDeletionCost", &[(21, Alpha, Off), (22, Beta, On)]),
    row("PodGroupPreemptionPolicy", &[(37, Alpha, Off)]),
    row("PodLevelResourceManagers", &[(36, Alpha, Off), (37, Beta, Off)]),
    row("PodLevelResources", &[(32, Alpha, Off), (34, Beta, On)]),
    row("PodLevelResourcesFixDefaulting", &[(37, Beta, On)]),
    row("PodLevelResourcesFixKubeletQOSClass", &[(37, Beta, On)]),
    row("PodLifecycleSleepAction", &[(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)]),
    row("PodLifecycleSleepActionAllowZero", &[(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)]),
    row("PodLogsQuerySplitStreams", &[(32, Alpha, Off)]),
    row("PodObservedGenerationTracking", &[(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)]),
    row("PodReadyToStartContainersCondition", &[(28, Alpha, Off), (29, Beta, On), (37, Stable, LockedOn)]),
    row("PodsAPI", &[(36, Alpha, Off), (37, Beta, On)]),
    row("PodSchedulingReadiness", &[(26, Alpha, Off), (27, Beta, On), (30, Stable, LockedOn)]),
    row("PodTopologyLabelsAdmission", &[(33, Alpha, Off), (35, Beta, On)]),
    row("PortForwardWebsockets", &[(30, Alpha, Off), (31, Beta, On)]),
    row("PreferSameTrafficDistribution", &[(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)]),
    row("PreventStaticPodAPIReferences", &[(34, Beta, On)]),
    row("ProcMountType", &[(12, Alpha, Off), (31, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)]),
    row("QOSReserved", &[(11, Alpha, Off)]),
    row("RecoverVolumeExpansionFailure", &[(23, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("RecursiveReadOnlyMounts", &[(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]),
    row("ReduceDefaultCrashLoopBackOffDecay", &[(33, Alpha, Off)]),
    row("RelaxedDNSSearchValidation", &[(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)]),
    row("RelaxedEnvironmentVariableValidation", &[(30, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("RelaxedServiceNameValidation", &[(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)]),
    row("ReloadKubeletClientCAFile", &[(36, Beta, On)]),
    row("ReloadKubeletServerCertificateFile", &[(31, Beta, On)]),
    row("RemoteRequestHeaderUID", &[(32, Alpha, Off), (33, Beta, On)]),
    row("ResilientWatchCacheInitialization", &[(31, Beta, On), (34, Stable, LockedOn)]),
    row("ResourceHealthStatus", &[(31, Alpha, Off), (36, Beta, On)]),
    row("ResourceHealthStatusMessage", &[(36, Beta, On)]),
    row("RestartAllContainersOnContainerExits", &[(35, Alpha, Off), (36, Beta, On)]),
    row("RetryGenerateName", &[(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)]),
    row("RotateKubeletServerCertificate", &[(7, Alpha, Off), (12, Beta, On)]),
    row("RuntimeClassInImageCriApi", &[(29, Alpha, Off)]),
    row("SchedulerAsyncAPICalls", &[(34, Beta, Off)]),
    row("SchedulerAsyncPreemption", &[(32, Alpha, Off), (33, Beta, On)]),
    row("SchedulerPopFromBackoffQ", &[(33, Beta, On)]),
    row("SchedulerPreQueueingHints", &[(37, Alpha, Off)]),
    row("SchedulerQueueingHints", &[(28, Beta, Off), (32, Beta, On), (34, Stable, LockedOn)]),
    row("SELinuxChangePolicy", &[(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)]),
    row("SELinuxMount", &[(30, Alpha, Off), (33, Beta, Off), (37, Stable, On)]),
    row("SELinuxMountReadWriteOncePod", &[(25, Alpha, Off), (27, Beta, Off), (28, Beta, On), (36, Stable, LockedOn)]),
    row("SeparateCacheWatchRPC", &[(28, Beta, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)]),
    row("SeparateTaintEvictionController", &[(29, Beta, On), (34, Stable, LockedOn)]),
    row("ServiceAccountNodeAudienceRestriction", &[(32, Beta, Off), (33, Beta, On)]),
    row("ServiceAccountTokenJTI", &[(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)]),
    row("ServiceAccountTokenNodeBinding", &[(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]),
    row("ServiceAccountTokenNodeBindingValidation", &[(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)]),
    row("ServiceAccountTokenPodNodeInfo", &[(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)]),
    row("ServiceCIDRStatusFieldWiping", &[(0, Stable, Off), (36, Deprecated, On)]),
    row("ShardedListAndWatch", &[(36, Alpha, Off)]),
    row("SidecarContainers", &[(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)]),
    row("SizeBasedListCostEstimate", &[(34, Beta, On)]),
    row("StaleControllerConsistencyDaemonSet", &[(36, Beta, On)]),
    row("StaleControllerConsistencyHPA", &[(37, Beta, On)]),
    row("StaleControllerConsistencyJob", &[(36, Beta, On)]),
    row("StaleControllerConsistencyReplicaSet", &[(36, Beta, On)]),
    row("StaleControllerConsistencyStatefulSet", &[(36, Beta, On)]),
    row("StatefulSetRecreateStrategy", &[(37, Alpha, Off)]),
    row("StatefulSetSemanticRevisionComparison", &[(0, Beta, On)]),
    row("StorageCapacityScoring", &[(33, Alpha, Off), (37, Beta, On)]),
    row("StorageNamespaceIndex", &[(30, Beta, On), (33, Deprecated, On)]),
    row("StorageVersionAPI", &[(20, Alpha, Off)]),
    row("StorageVersionHash", &[(14, Alpha, Off), (15, Beta, On)]),
    row("StorageVersionMigrator", &[(30, Alpha, Off), (35, Beta, Off), (37, Stable, On)]),
    row("StreamingCollectionEncodingToJSON", &[(33, Beta, On), (34, Stable, LockedOn)]),
    row("StreamingCollectionEncodingToProtobuf", &[(33, Beta, On), (34, Stable, LockedOn)]),
    row("StrictIPCIDRValidation", &[(33, Alpha, Off), (36, Beta, On)]),
    row("StructuredAuthenticationConfiguration", &[(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)]),
    row("StructuredAuthenticationConfigurationEgressSelector", &[(34, Beta, On)]),
    row("StructuredAuthenticationConfigurationJWKSMetrics", &[(35, Beta, On)]),
    row("SupplementalGroupsPolicy", &[(31, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)]),
    row("SystemdWatchdog", &[(32, Beta, On), (35, Stable, LockedOn)]),
    row("TaintTolerationComparisonOperators", &[(35, Alpha, Off)]),
    row("TokenRequestServiceAccountUIDValidation", &[(34, Beta, On)]),
    row("TopologyAwareWorkloadScheduling", &[(36, Alpha, Off)]),
    row("TopologyManagerPolicyAlphaOptions", &[(26, Alpha, Off)]),
    row("TopologyManagerPolicyBetaOptions", &[(26, Beta, Off), (28, Beta, On)]),
    row("TopologyManagerPolicyOptions", &[(26, Alpha, Off), (28, Beta, On), (32, Stable, LockedOn)]),
    row("TranslateStreamCloseWebsocketRequests", &[(29, Alpha, Off), (30, Beta, On)]),
    row("UnauthenticatedHTTP2DOSMitigation", &[(25, Beta, Off), (29, Beta, On)]),
    row("UnknownVersionInteroperabilityProxy", &[(28, Alpha, Off), (36, Beta, On)]),
    row("UnlockWhileProcessingFIFO", &[(36, Beta, On)]),
    row("UserNamespacesHostNetworkSupport", &[(35, Alpha, Off)]),
    row("UserNamespacesSupport", &[(25, Alpha, Off), (30, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)]),
    row("VolumeAttributesClass", &[(29, Alpha, Off), (31, Beta, Off), (34, Stable, On), (36, Stable, LockedOn)]),
    row("VolumeBindMountOptions", &[(37, Alpha, Off)]),
    row("VolumeLimitScaling", &[(35, Alpha, Off), (37, Beta, On)]),
    row("WatchCacheInitializationPostStartHook", &[(31, Beta, Off), (36, Beta, On), (37, Stable, LockedOn)]),
    row("WatchList", &[(27, Alpha, Off), (32, Beta, On), (33, Beta, Off), (34, Beta, On)]),
    row("WatchListClient", &[(30, Beta, Off), (35, Beta, On)]),
    row("WatchListCompression", &[(37, Beta, On)]),
    row("WebhookRoundTripLoadBalancing", &[(37, Beta, On)]),
    row("WindowsCPUAndMemoryAffinity", &[(32, Alpha, Off)]),
    row("WindowsGracefulNodeShutdown", &[(32, Alpha, Off), (34, Beta, On)]),
    row("WindowsHostNetwork", &[(26, Alpha, Off), (33, Deprecated, Off)]),
    row("WinDSR", &[(14, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)]),
    row("WinOverlay", &[(14, Alpha, Off), (20, Beta, On), (34, Stable, LockedOn)]),
    row("WorkloadAwarePreemption", &[(36, Alpha, Off)]),
    row("WorkloadWithJob", &[(36, Alpha, Off)]),
];

/// Gates, with the release that removed them. From then on they cannot be set, and keep their last default.
static REMOVED: &[(&str, u32)] = &[
    ("AnonymousAuthConfigurableEndpoints", 37),
    ("AnyVolumeDataSource", 37),
    ("APIServerTracing", 37),
    ("AuthorizeNodeWithSelectors", 37),
    ("AuthorizeWithSelectors", 37),
    ("BtreeWatchCache", 37),
    ("ConsistentListFromCache", 37),
    ("GangScheduling", 37),
    ("JobBackoffLimitPerIndex", 37),
    ("JobPodReplacementPolicy", 37),
    ("JobSuccessPolicy", 37),
    ("LogarithmicScaleDown", 37),
    ("OrderedNamespaceDeletion", 37),
    ("PodLifecycleSleepAction", 37),
    ("PodLifecycleSleepActionAllowZero", 37),
    ("PreventStaticPodAPIReferences", 37),
    ("RelaxedDNSSearchValidation", 37),
    ("ResilientWatchCacheInitialization", 37),
    ("RetryGenerateName", 37),
    ("SchedulerQueueingHints", 37),
    ("SidecarContainers", 37),
    ("StreamingCollectionEncodingToJSON", 37),
    ("StreamingCollectionEncodingToProtobuf", 37),
    ("StructuredAuthenticationConfiguration", 37),
    ("WorkloadAwarePreemption", 37),
];

/// Removed gates whose features became part of another gate's.
pub(super) static MERGED: &[(&str, &str)] =
    &[("GangScheduling", "GenericWorkload"), ("WorkloadAwarePreemption", "GenericWorkload")];

/// Gates that are off by default while the minimum compatibility version is below this one.
pub(super) static HELD_BACK: &[(&str, u32)] = &[("DRAFractionalCapacityRange", 37)];

/// Gates whose features are missing here, from the given release on. Enabling one by name fails startup, and `AllAlpha`
/// and `AllBeta` leave it off.
#[rustfmt::skip]
pub(super) static UNIMPLEMENTED: &[(&str, u32)] = &[
    // Built-in kinds.

    // The generic server and admission.
    ("APIServerWebhookAuthenticationToken", 37),
];
