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
    ValidatedBindings: 37, // a binding's node name, labels and annotations are validated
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
    ValidatedPublicAddress: 37, // one that Endpoints cannot hold fails startup
    WiderControllerRoles: 37, // for the controllers of nodes, jobs and resource pools
    WorkloadPluginsRemoved: 37, // PodGroupWorkloadExists and JobValidation
}
