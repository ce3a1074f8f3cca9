//! What releases changed without a feature gate.

/// Changes, with the release that made them. Code asks for one as for a gate, but users can neither set nor see it.
#[rustfmt::skip]
pub static CHANGES: &[(&str, u32)] = &[
    // Types, discovery and OpenAPI.
    ("CSINodeStatus", 37), // CSINodes have a status

    // Defaults, validation, strategies and columns.
    ("BoundedCapacityRange", 37), // a device capacity's step is positive, and its range fits 64 bits
    ("ComputedQOSClass", 37), // a pod's QoS class is computed for each container, and never taken from the client
    ("DeclarativeWording", 37), // hand-written errors have the paths and types of their declared twins
    ("DisruptionBudgetCauses", 37), // an eviction that a broken budget forbids has a cause
    ("DistinctCauses", 37), // a rule that runs twice gives one cause
    ("EffectiveDefaultClass", 37), // a table marks only the newest default storage class
    ("ExtendedClaimHealth", 37), // a container's device health may name the claim for extended resources
    ("NodeAllocatableOverhead", 37), // a pod's claims list `mapping` and `overhead`, not `resources`
    ("PoolNameSelector", 37), // ResourceSlices can be selected by `spec.pool.name`
    ("PreservedClaimStatuses", 37), // a pod keeps the statuses of claims that an update omits
    ("RequiredImageVolumeReference", 37), // an image volume needs a reference in templates too
    ("ResetPodCertificateStatus", 37), // no manager owns a PodCertificateRequest's status through the main resource
    ("ResizeWithClaims", 37), // pods with resource claims can be resized
    ("ToleratedSysAdmin", 37), // an update may keep CAP_SYS_ADMIN while forbidding privilege escalation
    ("TopLevelHostNamespaces", 37), // a pod's host namespaces are validated outside its security context
    ("UnsignedStatusUID", 37), // a container's status may have any 32-bit user ID
    ("ValidatedBindings", 37), // a binding's node name, labels and annotations are validated
    ("VolumeErrorLimit", 37), // a VolumeAttachment's long error message is reported with its own limit

    // Custom resources, aggregation and CEL.

    // The generic server, admission, roles and controllers.
];
