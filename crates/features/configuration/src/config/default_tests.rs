//! Checks that the defaults in the help are true: passing one changes nothing.

use ::flags::{Flag, ValueKind};

use super::Config;
use crate::flags::{self, FLAGS};

/// Flags that make the server read those that depend on them.
const ENABLING: &[&str] = &[
    "--audit-log-path=-",
    "--audit-webhook-config-file=/dev/null",
    "--authorization-mode=Webhook",
    "--authorization-webhook-config-file=/dev/null",
    "--oidc-issuer-url=https://issuer.test",
    "--oidc-client-id=client",
];

/// The defaults that help texts state in words, and those words.
const IN_WORDS: [(&str, &str, &str); 7] = [
    ("authorization-mode", "Node,RBAC", "If unset, Node,RBAC"),
    ("http2-max-streams-per-connection", "100", "0 means 100"),
    ("min-compatibility-version", "1.35", "one minor version below"),
    ("requestheader-extra-headers-prefix", "X-Remote-Extra-", "If empty, X-Remote-Extra-."),
    ("requestheader-group-headers", "X-Remote-Group", "If empty, X-Remote-Group."),
    ("requestheader-username-headers", "X-Remote-User", "If empty, X-Remote-User."),
    ("service-cluster-ip-range", "10.0.0.0/24", "If unset, 10.0.0.0/24."),
];

/// Returns the configuration without its copy of the command line.
fn settings(context: &[&str], more: &[&str]) -> String {
    let flags = flags::parse(context.iter().chain(more).map(Into::into)).expect("valid flags");
    let (mut config, _) = Config::with_errors(&flags);
    config.is_data_dir_given = false;
    format!(
        "{:?}",
        Config { shown_flags: Default::default(), record: Default::default(), warnings: Vec::new(), ..config }
    )
}

#[test]
fn passing_a_default_changes_nothing() {
    let unset = settings(ENABLING, &[]);
    let stated = |flag: &Flag| match flag.default.trim_matches(['[', ']']) {
        "" => (flag.kind == ValueKind::Bool).then(|| format!("--{}=false", flag.name)),
        value => Some(format!("--{}={value}", flag.name)),
    };
    let stated: Vec<_> = FLAGS.iter().filter_map(stated).collect();
    let stated: Vec<_> = stated.iter().map(String::as_str).collect();
    let differs = |arguments: &[&str]| settings(ENABLING, arguments) != unset;
    assert!(!differs(&stated), "{:?}", stated.chunks(1).filter(|one| differs(one)).collect::<Vec<_>>());
}

#[test]
fn defaults_in_words_are_true() {
    let unset = settings(&[], &[]);
    for (name, value, words) in IN_WORDS {
        assert!(FLAGS.iter().any(|flag| flag.name == name && flag.help.contains(words)), "--{name}");
        assert!(settings(&[], &[&format!("--{name}={value}")]) == unset, "--{name}");
    }
}
