//! The feature gates, with their stage and default in each Kubernetes version. Gates that this server never
//! checks belong to other components or to upstream's internals.

use std::fmt;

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
    pub(crate) const fn label(self) -> &'static str {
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
    pub(crate) fn is_in(&self, release: u32) -> bool {
        self.at(release).is_some() && !REMOVED.iter().any(|(gate, since)| *since <= release && gate.name() == self.name)
    }
}

/// Looks up a gate by name.
pub(crate) fn find(name: &str) -> Option<&'static Gate> {
    GATES.iter().find(|gate| gate.name == name)
}

/// Declares each gate, with its phases.
macro_rules! gates {
    ($($name:ident: $phases:expr,)*) => {
        /// Identifies a feature gate, and displays its name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum FeatureGate {
            $(#[doc = concat!("Upstream's `", stringify!($name), "`.")] $name,)*
        }

        impl FeatureGate {
            /// All feature gates, sorted by name.
            pub const ALL: &[FeatureGate] = &[$(FeatureGate::$name,)*];
        }

        /// The definition of each [`FeatureGate`], in the same order.
        pub(crate) static GATES: &[Gate] = &[$(Gate { name: stringify!($name), phases: &$phases },)*];
    };
}

impl FeatureGate {
    /// Looks up a gate by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|gate| gate.name() == name)
    }

    /// Returns the gate's name.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Returns the gate's name and lifecycle.
    pub fn definition(self) -> &'static Gate {
        &GATES[self as usize]
    }
}

impl fmt::Display for FeatureGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

use Preset::*;
use Stage::*;

gates! {
    AggregatedDiscoveryRemoveBetaType: [(0, Stable, Off), (33, Deprecated, On), (35, Deprecated, LockedOn)],
    AllAlpha: [(0, Alpha, Off)],
    AllBeta: [(0, Beta, Off)],
    AllocatorPoolBufferCap: [(38, Beta, On)],
    AllowDNSOnlyNodeCSR: [(0, Stable, On), (31, Deprecated, Off)],
    AllowInsecureKubeletCertificateSigningRequests: [(0, Stable, On), (31, Deprecated, Off)],
    AllowOverwriteTerminationGracePeriodSeconds: [(0, Stable, On), (32, Deprecated, Off), (35, Deprecated, LockedOff)],
    AllowParsingUserUIDFromCertAuth: [(33, Beta, On)],
    AllowServiceExternalIPs: [(0, Stable, On)],
    AllowUnsafeMalformedObjectDeletion: [(32, Alpha, Off), (37, Beta, On)],
    AnonymousAuthConfigurableEndpoints: [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)],
    AnyVolumeDataSource: [(18, Alpha, Off), (24, Beta, On), (33, Stable, LockedOn)],
    APIResponseCompression: [(8, Alpha, Off), (16, Beta, On)],
    APIServerIdentity: [(20, Alpha, Off), (26, Beta, On)],
    APIServerTracing: [(22, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)],
    APIServerWebhookAuthenticationToken: [(37, Alpha, Off)],
    APIServingWithRoutine: [(30, Alpha, Off)],
    AtomicFIFO: [(36, Beta, On)],
    AtomicWriteVolumeUserFields: [(37, Alpha, Off), (38, Beta, On)],
    AuthorizeNodeWithSelectors: [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)],
    AuthorizePodWebsocketUpgradeCreatePermission: [(35, Beta, On), (38, Stable, LockedOn)],
    AuthorizeWithSelectors: [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)],
    BtreeWatchCache: [(32, Beta, On), (33, Stable, LockedOn)],
    CBORServingAndStorage: [(32, Alpha, Off)],
    CertificateSigningRequestMLDSA: [(38, Beta, On)],
    CgroupNamespacesSupport: [(38, Alpha, Off)],
    CgroupOptions: [(38, Alpha, Off)],
    ChangeContainerStatusOnKubeletRestart: [(0, Stable, On), (35, Deprecated, Off)],
    ClearingNominatedNodeNameAfterBinding: [(34, Alpha, Off), (35, Beta, On)],
    ClientsAllowCARotation: [(36, Beta, On)],
    ClientsAllowCBOR: [(32, Alpha, Off)],
    ClientsAllowConnectionPool: [(38, Beta, On)],
    ClientsAllowConnectionPoolFailureAvoidance: [(38, Beta, On)],
    ClientsAllowTLSCacheGC: [(36, Beta, On)],
    ClientsPreferCBOR: [(32, Alpha, Off)],
    CloudControllerManagerWatchBasedRoutesReconciliation: [(35, Alpha, Off), (38, Beta, Off)],
    CloudControllerManagerWebhook: [(27, Alpha, Off)],
    CloudNodeAdditionalLabelsReconciliation: [(38, Alpha, Off)],
    ClusterTrustBundle: [(27, Alpha, Off), (33, Beta, Off), (37, Stable, On)],
    ClusterTrustBundleProjection: [(29, Alpha, Off), (33, Beta, Off), (37, Stable, On)],
    ComponentFlagz: [(32, Alpha, Off), (36, Beta, On)],
    ComponentStatusz: [(32, Alpha, Off), (36, Beta, On)],
    CompositePodGroup: [(37, Alpha, Off), (38, Beta, Off)],
    ConcurrentWatchObjectDecode: [(31, Beta, Off), (37, Beta, On)],
    ConditionalAuthorization: [(38, Alpha, Off)],
    ConsistentGetFromCache: [(38, Beta, On)],
    ConsistentListFromCache: [(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)],
    ConsistentListFromCacheSkipTimeoutFallback: [(37, Alpha, Off)],
    ConstrainedImpersonation: [(35, Alpha, Off), (36, Beta, On)],
    ContainerCheckpoint: [(25, Alpha, Off), (30, Beta, On)],
    ContainerRestartRules: [(34, Alpha, Off), (35, Beta, On)],
    ContainerScopedProbes: [(38, Alpha, Off)],
    ContainerStopSignals: [(33, Alpha, Off), (38, Beta, On)],
    ContextualLogging: [(24, Alpha, Off), (30, Beta, On)],
    ControllerManagerReleaseLeaderElectionLockOnExit: [(36, Alpha, Off)],
    CoordinatedLeaderElection: [(31, Alpha, Off), (33, Beta, Off)],
    CPUManagerPolicyAlphaOptions: [(23, Alpha, Off)],
    CPUManagerPolicyBetaOptions: [(23, Beta, On)],
    CPUManagerPolicyOptions: [(22, Alpha, Off), (23, Beta, On), (33, Stable, LockedOn)],
    CRDObservedGenerationTracking: [(35, Beta, Off), (36, Beta, On)],
    CRDValidationRatcheting: [(28, Alpha, Off), (30, Beta, On), (33, Stable, LockedOn)],
    CRIListStreaming: [(36, Alpha, Off), (38, Beta, On)],
    CrossNamespaceVolumeDataSource: [(26, Alpha, Off)],
    CSIControllerGetNodeInfo: [(38, Alpha, Off)],
    CSIGlobalMountReconstruction: [(38, Alpha, Off)],
    CSIServiceAccountTokenSecrets: [(35, Beta, On), (36, Stable, LockedOn)],
    CSIVolumeHealth: [(21, Alpha, Off)],
    CustomCPUCFSQuotaPeriod: [(12, Alpha, Off), (36, Stable, On)],
    CustomResourceFieldSelectors: [(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)],
    DeclarativeValidation: [(33, Beta, On), (36, Stable, LockedOn)],
    DeclarativeValidationBeta: [(36, Beta, On)],
    DeclarativeValidationTakeover: [(33, Beta, Off), (36, Deprecated, Off), (37, Deprecated, LockedOff)],
    DefaultPodSysctls: [(37, Alpha, Off), (38, Beta, On)],
    DeploymentReplicaSetTerminatingReplicas: [(33, Alpha, Off), (35, Beta, On)],
    DetectCacheInconsistency: [(34, Beta, On)],
    DisableAllocatorDualWrite: [(31, Alpha, Off), (33, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)],
    DisableCPUQuotaWithExclusiveCPUs: [(33, Beta, On), (36, Deprecated, On), (37, Deprecated, LockedOn)],
    DisableNodeKubeProxyVersion: [(29, Alpha, Off), (31, Deprecated, Off), (33, Deprecated, On), (36, Deprecated, LockedOn)],
    DRAAdminAccess: [(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)],
    DRAConsumableCapacity: [(34, Alpha, Off), (36, Beta, On), (38, Stable, On)],
    DRADerivedAttributes: [(37, Alpha, Off)],
    DRADeviceBindingConditions: [(34, Alpha, Off), (36, Beta, On), (38, Stable, LockedOn)],
    DRADeviceCompatibilityGroups: [(37, Alpha, Off)],
    DRADeviceTaintRules: [(35, Alpha, Off), (36, Beta, Off), (37, Stable, On), (38, Stable, LockedOn)],
    DRADeviceTaints: [(33, Alpha, Off), (36, Beta, On), (37, Stable, On), (38, Stable, LockedOn)],
    DRAExtendedResource: [(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)],
    DRAExtendedResourceCapacity: [(38, Alpha, Off)],
    DRAFractionalCapacityRange: [(37, Beta, On), (38, Stable, On)],
    DRAListTypeAttributes: [(36, Alpha, Off), (38, Beta, On)],
    DRANodeAllocatableResources: [(36, Alpha, Off), (38, Beta, On)],
    DRAOptionalNodeOperations: [(37, Alpha, Off), (38, Beta, On)],
    DRAPartitionableDevices: [(33, Alpha, Off), (36, Beta, On), (38, Stable, LockedOn)],
    DRAPartitionableDevicesType: [(37, Alpha, Off)],
    DRAPreemption: [(38, Alpha, Off)],
    DRAPrioritizedList: [(33, Alpha, Off), (34, Beta, On), (36, Stable, On), (37, Stable, LockedOn)],
    DRAResourceClaimDeviceStatus: [(32, Alpha, Off), (33, Beta, On), (37, Stable, LockedOn)],
    DRAResourceClaimGranularStatusAuthorization: [(36, Beta, On)],
    DRAResourcePoolStatus: [(36, Alpha, Off)],
    DRASchedulerFilterTimeout: [(34, Beta, On)],
    DRASharedConsumableCapacity: [(38, Alpha, Off)],
    DRAWorkloadResourceClaims: [(36, Alpha, Off), (37, Beta, Off)],
    DynamicContainers: [(38, Alpha, Off)],
    DynamicNodeLocalEphemeralVolumes: [(38, Alpha, Off)],
    DynamicResourceAllocation: [(26, Alpha, Off), (32, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)],
    EmptyDirVolumeMode: [(37, Alpha, Off), (38, Beta, On)],
    EnvFiles: [(34, Alpha, Off), (35, Beta, On)],
    EtcdRangeStream: [(37, Beta, On)],
    EventedPLEG: [(26, Alpha, Off)],
    EvictionRequestAPI: [(37, Alpha, Off)],
    ExcludeAdmissionWebhookVirtualResources: [(37, Beta, On)],
    ExecProbeTimeout: [(20, Stable, On), (35, Stable, LockedOn)],
    ExtendWebSocketsToKubelet: [(36, Beta, On), (38, Stable, LockedOn)],
    ExternalServiceAccountTokenSigner: [(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)],
    GangScheduling: [(35, Alpha, Off)],
    GenericWorkload: [(35, Alpha, Off), (37, Beta, Off)],
    GitRepoVolumeDriver: [(0, Stable, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)],
    GracefulNodeShutdown: [(20, Alpha, Off), (21, Beta, On)],
    GracefulNodeShutdownBasedOnPodPriority: [(23, Alpha, Off), (24, Beta, On)],
    GRPCContainerProbeTLS: [(37, Alpha, Off), (38, Beta, On)],
    H2CContainerProbe: [(37, Alpha, Off), (38, Beta, On)],
    HostnameOverride: [(34, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)],
    HPAConfigurableTolerance: [(33, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)],
    HPAGeneration: [(37, Beta, On), (38, Stable, LockedOn)],
    HPAOptimizedSelectorStore: [(37, Beta, On)],
    HPAScaleToZero: [(16, Alpha, Off), (37, Beta, On)],
    HugepageAwareEviction: [(37, Beta, On)],
    ImageMaximumGCAge: [(29, Alpha, Off), (30, Beta, On), (35, Stable, LockedOn)],
    ImageVolume: [(31, Alpha, Off), (33, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)],
    ImageVolumeWithDigest: [(35, Alpha, Off)],
    InformerResourceVersion: [(30, Alpha, Off), (35, Stable, On)],
    InOrderInformers: [(33, Beta, On), (36, Stable, LockedOn)],
    InOrderInformersBatchProcess: [(35, Beta, On)],
    InPlaceNodeResourceResize: [(38, Alpha, Off)],
    InPlacePodLevelResourcesVerticalScaling: [(35, Alpha, Off), (36, Beta, On), (38, Stable, LockedOn)],
    InPlacePodVerticalScaling: [(27, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)],
    InPlacePodVerticalScalingExclusiveCPUs: [(32, Alpha, Off)],
    InPlacePodVerticalScalingExclusiveMemory: [(34, Alpha, Off)],
    InPlacePodVerticalScalingInitContainers: [(36, Beta, On), (37, Stable, LockedOn)],
    InPlacePodVerticalScalingMemoryBackedVolumes: [(37, Alpha, Off), (38, Beta, On)],
    InPlacePodVerticalScalingSchedulerPreemption: [(37, Alpha, Off), (38, Beta, On)],
    InterPodAffinityHostnameFastPath: [(37, Alpha, Off)],
    JobBackoffLimitPerIndex: [(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)],
    JobManagedBy: [(30, Alpha, Off), (32, Beta, On), (35, Stable, LockedOn)],
    JobPodReplacementPolicy: [(28, Alpha, Off), (29, Beta, On), (34, Stable, LockedOn)],
    JobSuccessPolicy: [(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)],
    KMSv1: [(0, Stable, On), (28, Deprecated, On), (29, Deprecated, Off)],
    KubeAPIServerWorkloadsTrust: [(38, Alpha, Off)],
    KubeletAllocatedPodsEndpoint: [(37, Alpha, Off)],
    KubeletCgroupDriverFromCRI: [(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)],
    KubeletCrashLoopBackOffMax: [(32, Alpha, Off), (35, Beta, On)],
    KubeletEnsureSecretPulledImages: [(33, Alpha, Off), (35, Beta, On)],
    KubeletFineGrainedAuthz: [(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)],
    KubeletInUserNamespace: [(22, Alpha, Off), (37, Beta, On)],
    KubeletPodResourcesDynamicResources: [(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)],
    KubeletPodResourcesGet: [(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)],
    KubeletPodResourcesListUseActivePods: [(0, Stable, Off), (34, Deprecated, On)],
    KubeletPSI: [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)],
    KubeletRegistrationGetOnExistsOnly: [(0, Stable, On), (32, Deprecated, Off)],
    KubeletSeparateDiskGC: [(29, Alpha, Off), (31, Beta, On)],
    KubeletServiceAccountTokenForCredentialProviders: [(33, Alpha, Off), (34, Beta, On)],
    KubeletTracing: [(25, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)],
    KubeProxyIPVS: [(37, Deprecated, On)],
    KubeProxyNFTablesLocalhostNodePorts: [(37, Alpha, Off), (38, Beta, On)],
    KubeServingCertificatesSigner: [(38, Alpha, Off)],
    LeaderElectionRecovery: [(38, Alpha, Off)],
    ListFromCacheSnapshot: [(33, Alpha, Off), (34, Beta, On)],
    LocalStorageCapacityIsolationFSQuotaMonitoring: [(15, Alpha, Off), (31, Beta, Off)],
    LogarithmicScaleDown: [(21, Alpha, Off), (22, Beta, On), (31, Stable, LockedOn)],
    LoggingAlphaOptions: [(24, Alpha, Off)],
    LoggingBetaOptions: [(24, Beta, On)],
    ManagedFieldsOptOut: [(38, Alpha, Off)],
    ManagedFieldsOptOutClient: [(38, Alpha, Off)],
    ManifestBasedAdmissionControlConfig: [(36, Alpha, Off), (37, Beta, On)],
    MatchLabelKeysInPodAffinity: [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)],
    MatchLabelKeysInPodTopologySpread: [(25, Alpha, Off), (27, Beta, On)],
    MatchLabelKeysInPodTopologySpreadSelectorMerge: [(34, Beta, On)],
    MaxUnavailableStatefulSet: [(24, Alpha, Off), (35, Beta, Off), (37, Beta, On)],
    MemoryQoS: [(22, Alpha, Off), (37, Beta, On)],
    MultiCIDRServiceAllocator: [(27, Alpha, Off), (31, Beta, Off), (33, Stable, On), (34, Stable, LockedOn)],
    MutableCSINodeAllocatableCount: [(33, Alpha, Off), (34, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)],
    MutablePodResourcesForSuspendedJobs: [(35, Alpha, Off), (36, Beta, On)],
    MutablePVNodeAffinity: [(35, Alpha, Off)],
    MutableSchedulingDirectivesForSuspendedJobs: [(35, Alpha, Off), (36, Beta, On)],
    MutatingAdmissionPolicy: [(32, Alpha, Off), (34, Beta, Off), (36, Stable, On)],
    NativeHistograms: [(36, Alpha, Off), (37, Beta, On)],
    NetworkIsolatedPods: [(38, Alpha, Off)],
    NFTablesNetlink: [(37, Beta, On)],
    NFTablesProxyMode: [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)],
    NodeControllerLeaseCircuitBreaker: [(37, Beta, On)],
    NodeDeclaredFeatures: [(35, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)],
    NodeInclusionPolicyInPodTopologySpread: [(25, Alpha, Off), (26, Beta, On), (33, Stable, LockedOn)],
    NodeLifecycleConditions: [(37, Alpha, Off)],
    NodeLogQuery: [(27, Alpha, Off), (30, Beta, Off), (36, Stable, LockedOn)],
    NodeMemoryReservationPolicy: [(38, Alpha, Off)],
    NodeSwap: [(22, Alpha, Off), (28, Beta, Off), (30, Beta, On), (34, Stable, LockedOn)],
    NominatedNodeNameForExpectation: [(34, Alpha, Off), (35, Beta, On)],
    OpenAPIEnums: [(23, Alpha, Off), (24, Beta, On)],
    OpenAPIV2LazyBuild: [(38, Beta, On)],
    OpportunisticBatching: [(35, Beta, On)],
    OrderedNamespaceDeletion: [(30, Beta, Off), (33, Beta, On), (34, Stable, LockedOn)],
    PerPodPIDLimit: [(38, Alpha, Off)],
    PersistentVolumeClaimUnusedSinceTime: [(36, Alpha, Off), (37, Beta, On)],
    PLEGOnDemandRelist: [(36, Beta, On), (37, Stable, LockedOn)],
    PodAndContainerStatsFromCRI: [(23, Alpha, Off), (37, Beta, Off)],
    PodCertificateMLDSA: [(38, Beta, On)],
    PodCertificateRequest: [(34, Alpha, Off), (35, Beta, Off), (37, Stable, On), (38, Stable, LockedOn)],
    PodDeletionCost: [(21, Alpha, Off), (22, Beta, On)],
    PodFailurePolicyName: [(38, Alpha, Off)],
    PodGroupPreemptionPolicy: [(37, Alpha, Off)],
    PodLevelResourceManagers: [(36, Alpha, Off), (37, Beta, Off)],
    PodLevelResources: [(32, Alpha, Off), (34, Beta, On), (38, Stable, LockedOn)],
    PodLevelResourcesFixDefaulting: [(37, Beta, On), (38, Stable, LockedOn)],
    PodLevelResourcesFixInitContainerLimits: [(38, Beta, On)],
    PodLevelResourcesFixKubeletQOSClass: [(37, Beta, On), (38, Stable, LockedOn)],
    PodLifecycleSleepAction: [(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)],
    PodLifecycleSleepActionAllowZero: [(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)],
    PodLogsQuerySplitStreams: [(32, Alpha, Off)],
    PodObservedGenerationTracking: [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)],
    PodReadyToStartContainersCondition: [(28, Alpha, Off), (29, Beta, On), (37, Stable, LockedOn)],
    PodsAPI: [(36, Alpha, Off), (37, Beta, On)],
    PodSchedulingReadiness: [(26, Alpha, Off), (27, Beta, On), (30, Stable, LockedOn)],
    PodTopologyLabelsAdmission: [(33, Alpha, Off), (35, Beta, On)],
    PortForwardWebsockets: [(30, Alpha, Off), (31, Beta, On), (38, Stable, LockedOn)],
    PreferSameTrafficDistribution: [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)],
    PreventStaticPodAPIReferences: [(34, Beta, On)],
    ProcMountType: [(12, Alpha, Off), (31, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)],
    QOSReserved: [(11, Alpha, Off)],
    RecoverVolumeExpansionFailure: [(23, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)],
    RecursiveReadOnlyMounts: [(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)],
    ReduceDefaultCrashLoopBackOffDecay: [(33, Alpha, Off)],
    RelaxedDNSSearchValidation: [(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)],
    RelaxedEnvironmentVariableValidation: [(30, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)],
    RelaxedServiceNameValidation: [(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)],
    ReloadKubeletClientCAFile: [(36, Beta, On)],
    ReloadKubeletServerCertificateFile: [(31, Beta, On)],
    RemoteRequestHeaderUID: [(32, Alpha, Off), (33, Beta, On)],
    RequestCostAggregation: [(38, Alpha, Off)],
    ResilientWatchCacheInitialization: [(31, Beta, On), (34, Stable, LockedOn)],
    ResourceHealthStatus: [(31, Alpha, Off), (36, Beta, On)],
    ResourceHealthStatusMessage: [(36, Beta, On)],
    RestartAllContainersOnContainerExits: [(35, Alpha, Off), (36, Beta, On)],
    RetryGenerateName: [(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)],
    RotateKubeletServerCertificate: [(7, Alpha, Off), (12, Beta, On)],
    RuntimeClassInImageCriApi: [(29, Alpha, Off)],
    SchedulerAsyncAPICalls: [(34, Beta, Off)],
    SchedulerAsyncPreemption: [(32, Alpha, Off), (33, Beta, On)],
    SchedulerPopFromBackoffQ: [(33, Beta, On)],
    SchedulerPreQueueingHints: [(37, Alpha, Off), (38, Beta, On)],
    SchedulerQueueingHints: [(28, Beta, Off), (32, Beta, On), (34, Stable, LockedOn)],
    SecurityProfileOCI: [(38, Alpha, Off)],
    SELinuxChangePolicy: [(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)],
    SELinuxMount: [(30, Alpha, Off), (33, Beta, Off), (37, Stable, On)],
    SELinuxMountReadWriteOncePod: [(25, Alpha, Off), (27, Beta, Off), (28, Beta, On), (36, Stable, LockedOn)],
    SeparateCacheWatchRPC: [(28, Beta, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)],
    SeparateTaintEvictionController: [(29, Beta, On), (34, Stable, LockedOn)],
    ServiceAccountNodeAudienceRestriction: [(32, Beta, Off), (33, Beta, On)],
    ServiceAccountTokenJTI: [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)],
    ServiceAccountTokenMLDSA: [(38, Beta, On)],
    ServiceAccountTokenNodeBinding: [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)],
    ServiceAccountTokenNodeBindingValidation: [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)],
    ServiceAccountTokenPodNodeInfo: [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)],
    ServiceCIDRStatusFieldWiping: [(0, Stable, Off), (36, Deprecated, On)],
    ShardedListAndWatch: [(36, Alpha, Off), (38, Beta, On)],
    SidecarContainers: [(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)],
    SizeBasedListCostEstimate: [(34, Beta, On)],
    StaleControllerConsistencyDaemonSet: [(36, Beta, On)],
    StaleControllerConsistencyHPA: [(37, Beta, On)],
    StaleControllerConsistencyJob: [(36, Beta, On)],
    StaleControllerConsistencyReplicaSet: [(36, Beta, On)],
    StaleControllerConsistencyStatefulSet: [(36, Beta, On)],
    StatefulSetRecreateStrategy: [(37, Alpha, Off), (38, Beta, On)],
    StatefulSetSemanticRevisionComparison: [(0, Beta, On)],
    StorageCapacityScoring: [(33, Alpha, Off), (37, Beta, On)],
    StorageNamespaceIndex: [(30, Beta, On), (33, Deprecated, On)],
    StorageVersionAPI: [(20, Alpha, Off)],
    StorageVersionHash: [(14, Alpha, Off), (15, Beta, On)],
    StorageVersionMigrator: [(30, Alpha, Off), (35, Beta, Off), (37, Stable, On)],
    StreamingCollectionEncodingToJSON: [(33, Beta, On), (34, Stable, LockedOn)],
    StreamingCollectionEncodingToProtobuf: [(33, Beta, On), (34, Stable, LockedOn)],
    StrictIPCIDRValidation: [(33, Alpha, Off), (36, Beta, On), (38, Stable, LockedOn)],
    StructuredAuthenticationConfiguration: [(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)],
    StructuredAuthenticationConfigurationEgressSelector: [(34, Beta, On)],
    StructuredAuthenticationConfigurationJWKSMetrics: [(35, Beta, On)],
    SupplementalGroupsPolicy: [(31, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)],
    SystemdWatchdog: [(32, Beta, On), (35, Stable, LockedOn)],
    TaintTolerationComparisonOperators: [(35, Alpha, Off)],
    TokenRequestServiceAccountUIDValidation: [(34, Beta, On)],
    TopologyAwareWorkloadScheduling: [(36, Alpha, Off), (38, Beta, Off)],
    TopologyManagerPolicyAlphaOptions: [(26, Alpha, Off)],
    TopologyManagerPolicyBetaOptions: [(26, Beta, Off), (28, Beta, On)],
    TopologyManagerPolicyOptions: [(26, Alpha, Off), (28, Beta, On), (32, Stable, LockedOn)],
    TranslateStreamCloseWebsocketRequests: [(29, Alpha, Off), (30, Beta, On), (38, Stable, LockedOn)],
    UnauthenticatedHTTP2DOSMitigation: [(25, Beta, Off), (29, Beta, On)],
    UnknownVersionInteroperabilityProxy: [(28, Alpha, Off), (36, Beta, On)],
    UnlockWhileProcessingFIFO: [(36, Beta, On)],
    UserNamespacesHostNetworkSupport: [(35, Alpha, Off)],
    UserNamespacesSupport: [(25, Alpha, Off), (30, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)],
    VolumeAttributesClass: [(29, Alpha, Off), (31, Beta, Off), (34, Stable, On), (36, Stable, LockedOn)],
    VolumeBindMountOptions: [(37, Alpha, Off)],
    VolumeLimitScaling: [(35, Alpha, Off), (37, Beta, On)],
    WatchCacheInitializationPostStartHook: [(31, Beta, Off), (36, Beta, On), (37, Stable, LockedOn)],
    WatchCacheStallResume: [(38, Beta, On)],
    WatchFromStorageWithoutPrevKV: [(38, Beta, On)],
    WatchList: [(27, Alpha, Off), (32, Beta, On), (33, Beta, Off), (34, Beta, On), (38, Stable, LockedOn)],
    WatchListClient: [(30, Beta, Off), (35, Beta, On), (38, Stable, LockedOn)],
    WatchListClientConcurrentDecoding: [(38, Beta, On)],
    WatchListCompression: [(37, Beta, On)],
    WebhookRoundTripLoadBalancing: [(37, Beta, On)],
    WindowsCPUAndMemoryAffinity: [(32, Alpha, Off), (38, Beta, On)],
    WindowsGracefulNodeShutdown: [(32, Alpha, Off), (34, Beta, On)],
    WindowsHostNetwork: [(26, Alpha, Off), (33, Deprecated, Off)],
    WinDSR: [(14, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)],
    WinOverlay: [(14, Alpha, Off), (20, Beta, On), (34, Stable, LockedOn)],
    WorkloadAwarePreemption: [(36, Alpha, Off)],
    WorkloadControlledSwap: [(38, Alpha, Off)],
    WorkloadWithDeployment: [(38, Alpha, Off)],
    WorkloadWithJob: [(36, Alpha, Off), (38, Beta, Off)],
}

/// Gates, with the release that removed them. From then on they keep their last default, and take no other value.
static REMOVED: &[(FeatureGate, u32)] = &[
    (FeatureGate::AnonymousAuthConfigurableEndpoints, 37),
    (FeatureGate::AnyVolumeDataSource, 37),
    (FeatureGate::APIServerTracing, 37),
    (FeatureGate::AuthorizeNodeWithSelectors, 37),
    (FeatureGate::AuthorizeWithSelectors, 37),
    (FeatureGate::BtreeWatchCache, 37),
    (FeatureGate::ConsistentListFromCache, 37),
    (FeatureGate::GangScheduling, 37),
    (FeatureGate::JobBackoffLimitPerIndex, 37),
    (FeatureGate::JobPodReplacementPolicy, 37),
    (FeatureGate::JobSuccessPolicy, 37),
    (FeatureGate::LogarithmicScaleDown, 37),
    (FeatureGate::OrderedNamespaceDeletion, 37),
    (FeatureGate::PodLifecycleSleepAction, 37),
    (FeatureGate::PodLifecycleSleepActionAllowZero, 37),
    (FeatureGate::PreventStaticPodAPIReferences, 37),
    (FeatureGate::RelaxedDNSSearchValidation, 37),
    (FeatureGate::ResilientWatchCacheInitialization, 37),
    (FeatureGate::RetryGenerateName, 37),
    (FeatureGate::SchedulerQueueingHints, 37),
    (FeatureGate::SidecarContainers, 37),
    (FeatureGate::StreamingCollectionEncodingToJSON, 37),
    (FeatureGate::StreamingCollectionEncodingToProtobuf, 37),
    (FeatureGate::StructuredAuthenticationConfiguration, 37),
    (FeatureGate::WorkloadAwarePreemption, 37),
    (FeatureGate::AggregatedDiscoveryRemoveBetaType, 38),
    (FeatureGate::AllowOverwriteTerminationGracePeriodSeconds, 38),
    (FeatureGate::CRDValidationRatcheting, 38),
    (FeatureGate::CustomResourceFieldSelectors, 38),
    (FeatureGate::DisableAllocatorDualWrite, 38),
    (FeatureGate::DynamicResourceAllocation, 38),
    (FeatureGate::ExecProbeTimeout, 38),
    (FeatureGate::InPlacePodVerticalScaling, 38),
    (FeatureGate::JobManagedBy, 38),
    (FeatureGate::KubeletTracing, 38),
    (FeatureGate::MatchLabelKeysInPodAffinity, 38),
    (FeatureGate::MultiCIDRServiceAllocator, 38),
    (FeatureGate::NFTablesProxyMode, 38),
    (FeatureGate::NodeSwap, 38),
    (FeatureGate::PodGroupPreemptionPolicy, 38),
    (FeatureGate::PodSchedulingReadiness, 38),
    (FeatureGate::PreferSameTrafficDistribution, 38),
    (FeatureGate::RecoverVolumeExpansionFailure, 38),
    (FeatureGate::RecursiveReadOnlyMounts, 38),
    (FeatureGate::RelaxedEnvironmentVariableValidation, 38),
    (FeatureGate::SeparateTaintEvictionController, 38),
    (FeatureGate::ServiceAccountTokenJTI, 38),
    (FeatureGate::ServiceAccountTokenNodeBinding, 38),
    (FeatureGate::ServiceAccountTokenNodeBindingValidation, 38),
    (FeatureGate::ServiceAccountTokenPodNodeInfo, 38),
    (FeatureGate::SupplementalGroupsPolicy, 38),
    (FeatureGate::SystemdWatchdog, 38),
    (FeatureGate::WindowsHostNetwork, 38),
    (FeatureGate::WinDSR, 38),
    (FeatureGate::WinOverlay, 38),
];

/// Removed gates whose features became part of another gate's.
pub(super) static MERGED: &[(FeatureGate, FeatureGate)] = &[
    (FeatureGate::GangScheduling, FeatureGate::GenericWorkload),
    (FeatureGate::PodGroupPreemptionPolicy, FeatureGate::GenericWorkload),
    (FeatureGate::WorkloadAwarePreemption, FeatureGate::GenericWorkload),
];

/// Gates that are off by default while the minimum compatibility version is below this one.
pub(super) static HELD_BACK: &[(FeatureGate, u32)] = &[
    (FeatureGate::DRAFractionalCapacityRange, 37),
    (FeatureGate::CertificateSigningRequestMLDSA, 38),
    (FeatureGate::DRANodeAllocatableResources, 38),
    (FeatureGate::PodCertificateMLDSA, 38),
    (FeatureGate::ServiceAccountTokenMLDSA, 38),
];

/// Gates whose features are missing here, from the given release on. Enabling one by name fails startup. Otherwise it
/// is off, whatever its default, `AllAlpha` and `AllBeta` say.
#[rustfmt::skip]
pub(super) static UNIMPLEMENTED: &[(FeatureGate, u32)] = &[
    // Built-in kinds.
    (FeatureGate::CgroupNamespacesSupport, 38),
    (FeatureGate::CgroupOptions, 38),
    (FeatureGate::CSIControllerGetNodeInfo, 38),
    (FeatureGate::DRAExtendedResourceCapacity, 38),
    (FeatureGate::DRASharedConsumableCapacity, 38),
    (FeatureGate::DynamicContainers, 38),
    (FeatureGate::DynamicNodeLocalEphemeralVolumes, 38),
    (FeatureGate::NetworkIsolatedPods, 38),
    (FeatureGate::PerPodPIDLimit, 38),
    (FeatureGate::PodFailurePolicyName, 38),
    (FeatureGate::SecurityProfileOCI, 38),
    (FeatureGate::WorkloadControlledSwap, 38),
    (FeatureGate::WorkloadWithDeployment, 38),

    // Keys and certificates.
    (FeatureGate::CertificateSigningRequestMLDSA, 38),
    (FeatureGate::KubeAPIServerWorkloadsTrust, 38),
    (FeatureGate::KubeServingCertificatesSigner, 38),
    (FeatureGate::PodCertificateMLDSA, 38),
    (FeatureGate::ServiceAccountTokenMLDSA, 38),

    // The generic server and admission.
    (FeatureGate::APIServerWebhookAuthenticationToken, 37),
    (FeatureGate::ConditionalAuthorization, 38),
    (FeatureGate::ManagedFieldsOptOut, 38),
    (FeatureGate::RequestCostAggregation, 38),
];
