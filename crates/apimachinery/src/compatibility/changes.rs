//! What releases changed without a feature gate.

/// Changes, with the release that made them. Code asks for one as for a gate, but users can neither set nor see it.
#[rustfmt::skip]
pub static CHANGES: &[(&str, u32)] = &[
    // Types, discovery and OpenAPI.
    ("CSINodeStatus", 37), // CSINodes have a status

    // Defaults, validation, strategies and columns.

    // Custom resources, aggregation and CEL.

    // The generic server, admission, roles and controllers.
];
