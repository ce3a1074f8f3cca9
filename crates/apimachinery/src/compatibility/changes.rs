//! What releases changed without a feature gate.

/// Changes, with the release that made them. Code asks for one as for a gate, but users can neither set nor see it.
#[rustfmt::skip]
pub static CHANGES: &[(&str, u32)] = &[
    // Types, discovery and OpenAPI.
    ("CSINodeStatus", 37), // CSINodes have a status

    // Defaults, validation, strategies and columns.

    // Custom resources, aggregation and CEL.

    // The generic server, admission, roles and controllers.
    ("CacheInitializationMetrics", 37), // metrics of the time and failures of filling a watch cache
    ("DeclarativeObjectMeta", 37), // errors in owner references and managed fields are worded anew
    ("ListErrorNamesCause", 37), // a list's error names its first unreadable object
    ("ManagedFieldsAlwaysKept", 37), // also if an object does not fit the schema of a manager
    ("MigrationByMergePatch", 37), // so the migrator need not be allowed to create
    ("MigrationProgress", 37), // a migration's conditions count its objects
    ("MoreWatchListBuckets", 37), // in apiserver_watch_list_duration_seconds
    ("NodeAllocatableClaimRestriction", 37), // a node cannot change its pods' allocatable claims
    ("NodeSignerRestriction", 37), // a node asks only the signers that its pods mount
    ("PatchSyntaxCheckedFirst", 37), // before the object is read, with other messages
    ("ResizeCountedPerPod", 37), // quota takes the largest total, not each container's largest amount
    ("ServiceProxyByEndpointSlices", 37), // instead of Endpoints
    ("ShortAudienceRefusal", 37), // NodeRestriction's message for a token's audience
    ("StatefulSetCompletesAnyUpdate", 37), // currentRevision also advances with OnDelete
    ("StatefulSetReplacesUnavailable", 37), // outdated pods that are down do not wait for maxUnavailable
    ("UnifiedListMetrics", 37), // apiserver_storage_list_* also count lists from a watch cache
    ("UnsafeDeletionInStorage", 37), // it has a dry run, and answers 404 or 409 for other objects
    ("WiderControllerRoles", 37), // for the controllers of nodes, jobs and resource pools
    ("WorkloadPluginsRemoved", 37), // PodGroupWorkloadExists and JobValidation
];
