//! Makes a dry run of a start, and reports its errors.

use std::sync::Arc;

use assembly::{chain::Environment, instance::Instance};
use backup::PendingFiles;
use configuration::{config::Config, flags::FLAGS};
use flags::{Flag, Parsed, ValueKind};
use outbound::egress::Egress;
use parking_lot::Mutex;
use storage::encrypt::Encryption;

use super::report::Report;

/// What reading the store needs.
pub(super) struct Opened {
    pub(super) egress: Egress,
    pub(super) encryption: Option<Arc<Encryption>>,
}

/// Checks everything but the store. Returns `None` if the errors leave no way to read it.
pub(super) async fn check(config: &Config, flags: &Parsed, report: &mut Report) -> Option<Opened> {
    let (errors, opened) = dry_run(config).await;
    for error in errors {
        if !is_known(flags, report, &error) {
            report.error(error);
        }
    }
    // A dry run cannot generate them, and so cannot check what depends on them.
    for path in PendingFiles::find(flags).iter().flat_map(PendingFiles::paths) {
        let path = path.display();
        report.warning(format!("{path} is missing; a start generates it anew, and then has no error about it"));
    }
    let Opened { egress, encryption } = opened?;
    for (name, health) in encryption.iter().flat_map(|encryption| encryption.kms_health()) {
        if let Err(error) = health {
            report.error(format!("KMS provider {name} is unavailable; check the plugin: {error}"));
        }
    }
    (encryption.is_some() == config.storage.encryption.is_some()).then_some(Opened { egress, encryption })
}

/// Returns the errors of a start, and what it has opened if it got to its end.
pub(super) async fn dry_run(config: &Config) -> (Vec<String>, Option<Opened>) {
    let environment = Environment { dry_run: Some(Mutex::default()), ..Environment::default() };
    let ended = Instance::dry_run(config, &environment).await;
    let errors = environment.dry_run.unwrap_or_default().into_inner();
    let errors = errors.iter().chain(ended.as_ref().err()).map(|error| format!("{error:#}")).collect();
    (errors, ended.ok().map(|(egress, encryption)| Opened { egress, encryption }))
}

/// Returns whether an earlier error is about the same flag or, if this one names none, about the same file.
fn is_known(flags: &Parsed, report: &Report, error: &str) -> bool {
    if let Some((flag, _)) = error.split_once(": ").filter(|_| error.starts_with("--")) {
        return report.mentions(&format!("{flag}: "));
    }
    FLAGS.iter().any(|flag| {
        let mut paths = texts(flags, flag).into_iter().filter(|path| !path.is_empty());
        paths.any(|path| error.contains(&path) && report.mentions(&format!("--{}: {path}: ", flag.name)))
    })
}

/// Returns the parts of a flag's value that may be paths.
fn texts(flags: &Parsed, flag: &Flag) -> Vec<String> {
    match flag.kind {
        ValueKind::String => vec![flags.text(flag.name)],
        ValueKind::Strings | ValueKind::StringArray => flags.list(flag.name),
        ValueKind::NamedCertKey => {
            flags.pairs(flag.name).into_iter().flat_map(|pair| [pair.certificate, pair.key]).collect()
        }
        _ => Vec::new(),
    }
}
