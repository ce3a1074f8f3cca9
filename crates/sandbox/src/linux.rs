//! Confinement by Landlock.

use landlock::{
    ABI, Access as _, AccessFs, AccessNet, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, Scope, path_beneath_rules,
};

use crate::Sandbox;

/// An older kernel enforces the part of it that it knows.
const VERSION: ABI = ABI::V10;

pub(crate) fn has_landlock() -> bool {
    let rules = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    rules.handle_access(AccessFs::from_all(ABI::V1)).and_then(Ruleset::create).is_ok()
}

pub(crate) fn restrict_thread(sandbox: &Sandbox) -> Result<(), RulesetError> {
    Ruleset::default()
        .handle_access(AccessFs::from_all(VERSION))?
        .handle_access(AccessNet::from_all(VERSION))?
        .scope(Scope::from_all(VERSION))?
        .create()?
        .add_rules(path_beneath_rules(&sandbox.listable, AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(&sandbox.readable, AccessFs::from_read(VERSION)))?
        .add_rules(path_beneath_rules(&sandbox.writable, AccessFs::from_all(VERSION)))?
        .restrict_self()
        .map(drop)
}
