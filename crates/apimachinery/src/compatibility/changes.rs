//! What releases changed without a feature gate.

/// Changes, with the release that made them. Code asks for one as for a gate, but users can neither set nor see it.
#[rustfmt::skip]
pub static CHANGES: &[(&str, u32)] = &[
    // Types, discovery and OpenAPI.
    ("CSINodeStatus", 37), // CSINodes have a status

    // Defaults, validation, strategies and columns.

    // Custom resources, aggregation and CEL.
    ("ApplyLeavesNull", 37), // in place of an object or list that it empties
    ("BackendDiscoveryV2Only", 37), // the aggregator no longer asks for v2beta1
    ("CELCheckedArguments", 37), // of lists.range, indexOf, lastIndexOf, or and orValue
    ("CELIncludes", 37), // in every expression, for lists of any length
    ("CELQuotedFields", 37), // a.`b-c`
    ("CELSetsByValue", 37), // and a repeated item stands for no other
    ("CELStringCosts", 37), // of startsWith, endsWith and the global matches
    ("CELTypedOptionals", 37), // an optional oldSelf keeps its schema
    ("CRDColumns", 37), // scope, versions and more
    ("CRDPreconditionInLowerCase", 37), // in the conflict of a delete
    ("CRDSetWarnings", 37), // about sets of objects or lists

    // The generic server, admission, roles and controllers.
];
