//! The `check` subcommand: makes a dry run of a start, reads the store, and reports everything that it finds.

mod change;
mod compare;
#[cfg(feature = "continuous-backup")]
mod continuous;
mod differences;
mod next_version;
mod objects;
mod quota;
mod release;
mod report;
mod served_version;
mod start;
mod store;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use configuration::{
    config::{Config, collect_warnings},
    flags::{AddedFlags, VARIABLE},
    pem_files::PemFiles,
    record,
};
use flags::Parsed;

use self::report::Report;
use super::{Command, print};

pub(super) const COMMAND: Command = Command {
    name: "check",
    summary: "Validate flags, files, certificates and stored objects",
    description: "Give it the flags that you would start the server with, and run it as the server's user. With \
        no flag but --data-dir, it uses those of the last start. It reports \
        all errors and warnings at once, and exits with status 1 if there is an error. It also lists the flags and \
        files that differ from the last start's, if the data directory has a record of that start, and the flags \
        that the next Kubernetes version would refuse. It writes \
        nothing and opens no port, so it can run next to a live server. The one exception is a bucket in --backup-url: \
        to test it, the command writes a small object there and deletes it again. It also checks that the destination \
        still has what the server has uploaded.\n\n\
        It reads, decrypts and decodes every stored object, and compiles the CEL expressions of \
        CustomResourceDefinitions, admission policies and webhooks. With the flags of a Go kube-apiserver, it tells \
        whether this server can take over that etcd.\n\n  \
        kube-apiserver check --data-dir /var/lib/kube-apiserver\n\n\
        With --compare, it then starts a read-only server in this process, and compares its answers with those of the \
        running Go server. The exit status is 1 if they differ, or if a part of the comparison fails.\n\n  \
        kube-apiserver check $FLAGS --compare --kubeconfig /etc/kubernetes/admin.conf",
    operands: &[],
    flags: compare::FLAGS,
    run,
};

/// Returns the errors that a start with these flags would meet before it opens the store.
pub(super) fn start_errors(flags: &Parsed) -> Vec<String> {
    let (config, mut errors) = Config::before_store(flags);
    errors.extend(PemFiles::read(flags).errors);
    if let Ok(runtime) = crate::run::runtime() {
        errors.extend(runtime.block_on(start::dry_run(&config)).0);
        assembly::instance::end_runtime(runtime);
    }
    errors
}

fn run(given: &Parsed) -> Result<()> {
    let comparison = compare::Options::from_flags(given)?;
    // With further flags, one that is left out may be the change to be checked.
    let recorded = given.arguments().all(|(flag, _)| flag == "data-dir").then(|| record::complete(given));
    let flags = recorded.as_ref().unwrap_or(given);
    let added: BTreeSet<_> = flags.arguments().map(|(flag, _)| flag).filter(|flag| !given.is_given(flag)).collect();
    let is_last_start = !added.is_empty();
    if is_last_start {
        print(&format!("Using the flags of the last start: --{}.\n", Vec::from_iter(added).join(", --")))?;
    }
    let mut report = Report::default();
    // The last start's flags include what the variable added then.
    let variable = if is_last_start { Ok(None) } else { AddedFlags::from_environment() };
    let variable = variable.map_err(|error| report.error(error)).unwrap_or_default();
    if let Some(variable) = &variable {
        let line = format!("Adding the flags in {VARIABLE}: {variable}");
        if comparison.is_some() { report.warning(line) } else { print(&format!("{line}\n"))? }
    }
    let extended = variable.map(|variable| variable.after(flags));
    let flags = extended.as_ref().unwrap_or(flags);
    flags.errors.iter().for_each(|error| report.error(error));
    let runtime = crate::run::runtime()?;
    let (config, errors) = runtime.block_on(served_version::configure(flags, &mut report));
    errors.into_iter().for_each(|error| report.error(error));
    config.warnings.iter().for_each(|warning| report.warning(warning));
    for flag in &config.without_effect {
        report.warning(format!("--{flag} has no effect in this server"));
    }
    let mut pem_files = PemFiles::read(flags);
    pem_files.errors.iter().chain(&std::mem::take(&mut pem_files.invalid)).for_each(|error| report.error(error));

    let (opened, logged) = collect_warnings(|| {
        pem_files.warn();
        runtime.block_on(start::check(&config, flags, &mut report))
    });
    logged.iter().for_each(|warning| report.warning(warning));
    #[cfg(feature = "continuous-backup")]
    continuous::check(&config, &mut report);
    let is_etcd = config.storage.etcd.is_some();
    // Only the runtime's threads have the stack for the most deeply nested objects.
    let read = runtime.spawn(async move {
        store::check(&config, opened, &mut report).await;
        (config, report)
    });
    let (config, mut report) = runtime.block_on(read)?;
    assembly::instance::end_runtime(runtime);
    served_version::describe(&config, &mut report);
    if let Some(options) = comparison {
        return compare::run(options, config, &report);
    }
    next_version::check(&config, flags, &mut report);
    change::check(&config, &mut report);

    let verdict = match (is_etcd, report.errors(), report.objects) {
        (false, ..) | (true, 0, 0) => "",
        (true, 0, _) => {
            "No webhook or other server was called; --compare does that.\nNothing in etcd stops a switch to this server.\n"
        }
        (true, ..) => "It is not safe to switch to this server.\n",
    };
    print(&format!("{report}{verdict}"))?;
    ensure!(report.errors() == 0, "the check failed");
    Ok(())
}
