//! What releases changed without a feature gate.

/// Declares each change, with the release that made it.
macro_rules! changes {
    ($($name:ident: $since:literal,)*) => {
        /// A change without a gate. Code asks for one as for a gate, but users can neither set nor see it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Change {
            $(#[doc = concat!("A change in 1.", $since, ".")] $name,)*
        }

        impl Change {
            /// All changes.
            pub const ALL: &[Change] = &[$(Change::$name,)*];
        }

        /// The name and release of each [`Change`], in the same order.
        pub static CHANGES: &[(&str, u32)] = &[$((stringify!($name), $since),)*];
    };
}

impl Change {
    /// Looks up a change by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|change| change.name() == name)
    }

    /// Returns the change's name.
    pub fn name(self) -> &'static str {
        CHANGES[self as usize].0
    }

    /// Returns the minor version of the release that made the change.
    pub fn since(self) -> u32 {
        CHANGES[self as usize].1
    }

    /// Returns whether the server's release has the change. Code that has the server's features asks those.
    pub fn applies(self) -> bool {
        self.since() <= super::release()
    }
}

changes! {
    // Types, discovery and OpenAPI.
    CBOROutsideResources: 37, // discovery, and errors before a handler
    CSINodeStatus: 37, // CSINodes have a status
    PodStatusResultRemoved: 37, // a kind without a resource

    // Defaults, validation, strategies and columns.
    BoundedCapacityRange: 37, // a device capacity's step is positive, and its range fits 64 bits
    ComputedQOSClass: 37, // a pod's QoS class is computed for each container, and never taken from the client
    DeclarativeWording: 37, // hand-written errors have the paths and types of their declared twins
    DisruptionBudgetCauses: 37, // an eviction that a broken budget forbids has a cause
    DistinctCauses: 37, // a rule that runs twice gives one cause
    EffectiveDefaultClass: 37, // a table marks only the newest default storage class
    EndpointsLeftToController: 37, // the deletion of a Service no longer deletes its Endpoints
    ExtendedClaimHealth: 37, // a container's device health may name the claim for extended resources
    NodeAllocatableOverhead: 37, // a pod's claims list `mapping` and `overhead`, not `resources`
    PoolNameSelector: 37, // ResourceSlices can be selected by `spec.pool.name`
    PreservedClaimStatuses: 37, // a pod keeps the statuses of claims that an update omits
    RequiredImageVolumeReference: 37, // an image volume needs a reference in templates too
    ResetPodCertificateStatus: 37, // no manager owns a PodCertificateRequest's status through the main resource
    ResizeWithClaims: 37, // pods with resource claims can be resized
    ToleratedSysAdmin: 37, // an update may keep CAP_SYS_ADMIN while forbidding privilege escalation
    TopLevelHostNamespaces: 37, // a pod's host namespaces are validated outside its security context
    UnsignedStatusUID: 37, // a container's status may have any 32-bit user ID
    ValidatedBindingTarget: 37, // a binding's node name is validated
    VolumeErrorLimit: 37, // a VolumeAttachment's long error message is reported with its own limit

    // Custom resources, aggregation and CEL.
    BackendDiscoveryV2Only: 37, // the aggregator no longer asks for v2beta1
    CELCheckedArguments: 37, // of lists.range, indexOf, lastIndexOf, or and orValue
    CELIncludes: 37, // in every expression, for lists of any length
    CELQuotedFields: 37, // a.`b-c`
    CELSetsByValue: 37,
    CELStringCosts: 37, // of startsWith, endsWith and the global matches
    CELTypedOptionals: 37, // an optional oldSelf keeps its schema
    CRDColumns: 37, // scope, versions and more
    CRDPreconditionInLowerCase: 37, // in the conflict of a delete
    CRDSchemeMoved: 37, // errors name another line of upstream's source
    CRDSetWarnings: 37, // about sets of objects or lists

    // The generic server, admission, roles and controllers.
    CacheInitializationMetrics: 37, // metrics of the time and failures of filling a watch cache
    DeclarativeObjectMeta: 37, // errors in owner references and managed fields are worded anew
    LatencyMetrics: 37, // of lists from the store, and of watch events
    ListErrorNamesCause: 37, // a list's error names its first unreadable object
    ManagedFieldsAlwaysKept: 37, // also if a client sends an entry of an unknown version
    MigrationByMergePatch: 37, // so the migrator need not be allowed to create
    MigrationProgress: 37, // a migration's conditions count its objects
    MoreHeaderLines: 37, // 16,384, for users in many groups
    MoreWatchListBuckets: 37, // in apiserver_watch_list_duration_seconds
    NodeAllocatableClaimRestriction: 37, // a node cannot change its pods' allocatable claims
    NodeSignerRestriction: 37, // a node asks only the signers that its pods mount
    PatchSyntaxCheckedFirst: 37, // before the object is read, with other messages
    ResizeCountedPerPod: 37, // quota takes the largest total, not each container's largest amount
    ServiceProxyByEndpointSlices: 37, // instead of Endpoints
    ShortAudienceRefusal: 37, // NodeRestriction's message for a token's audience
    StatefulSetCompletesAnyUpdate: 37, // currentRevision also advances with OnDelete
    StatefulSetReplacesUnavailable: 37, // outdated pods that are down do not wait for maxUnavailable
    UnifiedListMetrics: 37, // apiserver_storage_list_* also count lists from a watch cache
    UnsafeDeletionInStorage: 37, // it has a dry run, and answers 404 or 409 for other objects
    WiderControllerRoles: 37, // for the controllers of nodes, jobs and resource pools
    WorkloadPluginsRemoved: 37, // PodGroupWorkloadExists and JobValidation

    // Pods, nodes and replication controllers.
    ClearedPodCIDRs: 38, // clearing a node's `podCIDRs` has an error of its own
    DatedMasterLabelWarning: 38, // the warning names the release that deprecated the label
    DeclaredControllerCounts: 38, // only declared rules check a ReplicationController's `replicas` and `minReadySeconds`
    EphemeralNameReuse: 38, // a new ephemeral container may not take the name of a container's status
    LimitOnlyResources: 38, // `swap` and `pids` have limits but no requests
    NewControllerTemplateWarnings: 38, // a ReplicationController's update warns of the new template
    OCIProfileHasNoAnnotation: 38, // a seccomp profile of that type contradicts any seccomp annotation
    QOSFromComputeResources: 38, // pod-level resources decide the QoS class only if they name CPU or memory
    SchedulingFieldsNamedMutable: 38, // the refusal of a pod update lists what a gated pod may change
    StagedResizeChecks: 38, // a resize's amounts are checked first, and the node's support not at all
    ToleratedPodLevelHugePages: 38, // an update may keep a pod-level amount that is no multiple of the page size
    ZeroLimitIsUnset: 38, // when pod-level limits are defaulted

    // Devices and pod groups.
    BoundedDeviceVersions: 38, // a number in a device's version has at most 18 digits
    CanonicalCapacityDuplicates: 38, // a repeated value of a request policy is shown as a decimal quantity
    CompositeGroupProtection: 38, // a new CompositePodGroup gets a finalizer
    ConsistentWorkloads: 38, // a group's policies fit each other and those of its parent
    DeviceIncludesFromBase: 38, // device selectors get `includes` only as other expressions do
    EmptyTaintSelectorWarning: 38, // about a DeviceTaintRule that selects all devices without saying so
    ExtraNodeAllocatableResources: 38, // claims can add ephemeral storage, and only on nodes that declare the feature
    FiveLevelWorkloads: 38, // instead of four
    GroupPreemptionPolicy: 38, // a pod group's preemptionPolicy needs no gate of its own, and has no default
    ImmutablePriorityValue: 38, // a change of a PriorityClass's value is invalid, not forbidden
    JobSchedulingExcludesGroup: 38, // a Job cannot have both `scheduling` and a `schedulingGroup`
    ReformattedOpaqueParameters: 38, // another notation is no change of a claim's spec
    SingleDeviceNodeTerm: 38, // a device's node selector has exactly one term
    SingleSlashDeviceNames: 38, // the name of an attribute or capacity has at most one slash
    ToleratedDeviceCapacity: 37, // a device's unchanged capacity is not validated again
    ToleratedDeviceLists: 38, // a slice's devices and counters are validated as a whole, and only if they change
    ValidatedCapacityNames: 38, // in requests, allocations and mappings
    ValidatedResultTolerations: 37, // the tolerations in a claim's allocation
    WaitingForPools: 38, // a ResourcePoolStatusRequest's status can be provisional

    // The rules of other groups, and their controllers.
    AttachRequiredNamed: 38, // a CSIDriver's errors no longer say `attachedRequired`
    CertificateGenerations: 38, // ClusterTrustBundles and PodCertificateRequests have a generation
    DeclaredMetadataErrors: 38, // custom resources, CRDs and APIServices get those of the declared rules
    DeclaredRulesAlone: 38, // rules whose declared twins are stable are no longer written by hand
    DelegationAnnotations: 38, // the annotations that name a Workload are validated, immutable and not inherited
    DeploymentStatusAfterFailure: 38, // the counts are reported although a ReplicaSet could not be scaled
    EndPortInItsError: 37, // a NetworkPolicy's reversed port range shows `endPort`, not `port`
    IndexedPodCertificateConditions: 38, // errors say `conditions[0]`, not `conditions.[0]`
    JobUpdateValidatedOnce: 37, // so its generated labels and selector are no longer checked
    MLDSAInKeyTypeError: 38, // among the key types of a PodCertificateRequest's stub
    MoreStorageHealthStates: 38, // a CSINode's storage may be healthy or unknown, and must say which
    NamedFailureRules: 38, // an error that shows a Job's failure policy has each rule's name
    OwnedPlaceholderSlice: 38, // a recreated Service does not keep its predecessor's empty EndpointSlice
    PlainSigningRequestUpdate: 38, // an update of a CSR itself checks only its metadata
    RequiredCapacityClass: 38, // a CSIStorageCapacity's empty class name is required, not invalid
    StatefulSetBudgetFromPartition: 38, // maxUnavailable ignores the pods below the partition
    TokenAttestations: 37, // a TokenRequest's attestations are validated, and need a webhook configuration
    VersionedAccessReviews: 38, // their status is cleared, and they are validated as v1, with its declared rules

    // Quantities, CEL and admission plugins.
    AllMountedSecretsListed: 38, // ServiceAccount checks every kind of volume, and names all unlisted Secrets
    AudienceGrantedDespiteVolumes: 38, // NodeRestriction asks the authorizer even if a volume cannot be resolved
    AuthorizationConditionsPlugin: 38, // AuthorizationConditionsEnforcer is known
    CELIsMask: 38, // on a CIDR
    CELNaNIsUnordered: 38, // `<` and the like are false for NaN, and no error
    CELNameSuggestions: 38, // an undeclared reference names similar declarations, and not its container
    CELSelectionCosts: 38, // of fields of dynamic and computed values
    CELTypeAndURLSizes: 38, // the estimate bounds types and the parts of a URL
    CRDTooFewAndTooShort: 38, // the errors of minLength, minItems and minProperties
    EmptyRuntimeClassAdmitted: 38, // the plugin takes an empty name or overhead for none
    ExactLimitRanges: 38, // amounts are not rounded to thousandths
    ExactQuantities: 38, // they saturate instead of wrapping, keep 29 digits, and are checked for sign and fractions exactly
    ImageReviewInitContainersFirst: 38, // in ImagePolicyWebhook's request
    LimitRangerSparesUnchanged: 38, // an update keeps the amounts that it does not change, and the plugin's annotation
    PodLevelQuotaUsage: 38, // quota counts the pod's own status, and no CPU or memory limit that a container lacks
    QuotaNeedsEachResource: 38, // a pod-level amount stands only for its own resource
    ResizeFitsIfRequestsKept: 38, // PodResizeValidator checks the node's capacity only for changed requests
    ToleratedQuotaAmounts: 38, // a quota's update may keep an invalid amount

    // The protocol, roles and metrics.
    AdmissionSchemesMoved: 38, // errors in admission files name other lines of upstream's source
    InvalidVersionInGet: 38, // a malformed resourceVersion gets a 422, not a 500
    NamedRefusalReasons: 37, // each reason starts with the name of its authorizer
    PartialStrategicPatch: 38, // it rewrites only the top-level fields that it names
    RevisedDefaultRoles: 38, // for kube-proxy, and for the controllers of jobs, pod groups and evictions
    RevisedMetrics: 38, // webhook counters end in `_total`, storage errors have a reason, and more families are beta
    ScaleMetadataIgnored: 37, // a Scale's labels, annotations, finalizers and owners are not validated
    ScaleSchemeMoved: 38, // errors name another line of upstream's source
    ShardSelectorBadRequest: 38, // an invalid one gets a 400, not a 500
    StaticWebhookOrder: 38, // `staticOrder` in a webhook plugin's configuration
    StatusForUnknownPaths: 38, // instead of plain text
    UndatedAlphaRemoval: 38, // the deprecation of an alpha version names no release that removes it
    VersionsInOutcomes: 38, // a deletion, eviction or binding reports its resourceVersion
}
