//! Confinement by Landlock and resource limits.

use std::io;

use landlock::{
    ABI, Access as _, AccessFs, AccessNet, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, Scope, path_beneath_rules,
};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::Sandbox;

/// An older kernel enforces the part of it that it knows.
const VERSION: ABI = ABI::V10;

pub(super) fn has_landlock() -> bool {
    let rules = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    rules.handle_access(AccessFs::from_all(ABI::V1)).and_then(Ruleset::create).is_ok()
}

pub(super) fn restrict_thread(sandbox: &Sandbox) -> Result<(), RulesetError> {
    let mut rules = Ruleset::default().handle_access(AccessFs::from_all(VERSION))?;
    if !sandbox.has_network {
        rules = rules.handle_access(AccessNet::from_all(VERSION))?;
    }
    rules
        .scope(Scope::from_all(VERSION))?
        .create()?
        .add_rules(path_beneath_rules(&sandbox.listable, AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(&sandbox.readable, AccessFs::from_read(VERSION)))?
        .add_rules(path_beneath_rules(&sandbox.writable, AccessFs::from_all(VERSION)))?
        .restrict_self()
        .map(drop)
}

pub(super) fn limit(sandbox: &Sandbox, process: u32) -> io::Result<()> {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    // The limit on data would not do: Go maps its heap over space that it has reserved, which is checked too late.
    for (resource, wanted) in [(Resource::As, sandbox.max_memory), (Resource::Fsize, sandbox.max_file_size)] {
        let Some(wanted) = wanted else { continue };
        let most = Some(getrlimit(resource).current.map_or(wanted, |inherited| inherited.min(wanted)));
        prlimit(Some(process), resource, Rlimit { current: most, maximum: most })?;
    }
    Ok(())
}
