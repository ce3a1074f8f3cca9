//! Every flag of the table, through the record and back.

use std::ffi::OsString;

use ::flags::{Flag, ValueKind};

use super::*;

/// Returns awkward values of a flag. The first is valid for a legacy record too.
pub(crate) fn samples(flag: &Flag) -> Vec<&'static str> {
    use ValueKind::*;
    let mut samples = match flag.kind {
        Bool | Help => vec![if flag.default == "true" { "false" } else { "true" }, "T", "0"],
        String | StringArray => vec!["/a", "", "/[a, b]", "/it's \"$x\" \\ `y` é", "/a=b\n\tc", "/u:password@h"],
        Int | Level => vec!["7", "0x10", "0"],
        Float | Float32 => vec!["0.01", "1e-3"],
        Duration => vec!["1m7s", "90s", "0"],
        Ip => vec!["10.0.0.1", "::1"],
        Strings => vec!["a,b", "", "\"a,b\",c", "*", "[a]", "https://u:password@h"],
        PortRange => vec!["1-2", "5+5", ""],
        Map | Claims => vec!["a=b", "c=d,e", "a="],
        StringToString => vec!["m,l=a", "\"m,l=a,b\",\"n,l=c\""],
        FeatureGates => vec!["A=true,B=false", "kube:A=false", ""],
        Int32Slice => vec!["23,24", "29"],
        NamedCertKey => vec!["/a,/b:x,y", "/c d,/e"],
        Quantity => vec!["64Ki", "0"],
        Pattern => vec!["a=1,b=2", ""],
        Version => vec!["false"],
    };
    let default = flag.default.trim_matches(['[', ']']);
    samples.extend(Some(default).filter(|default| !default.is_empty() && *default != "/var/run/kubernetes"));
    samples
}

fn recorded_flags() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| !UNRECORDED.contains(&flag.name))
}

fn parse(dir: &Path, arguments: &[impl AsRef<str>]) -> Parsed {
    let arguments = arguments.iter().map(|argument| OsString::from(argument.as_ref()));
    flags::parse(arguments.chain(["--data-dir".into(), dir.into()])).unwrap()
}

fn words(flags: &Parsed) -> Vec<String> {
    let given = flags.arguments().filter(|(flag, _)| *flag != "data-dir");
    given.map(|(flag, value)| format!("--{flag}={value}")).collect()
}

/// Returns the flags of a command in a directory whose server had others.
fn completed(recorded: &[impl AsRef<str>], given: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    Record::of(&parse(dir.path(), recorded)).save(dir.path()).unwrap();
    words(&complete(&parse(dir.path(), given)))
}

impl Record {
    /// Returns a record with every flag, several times each.
    pub(super) fn of_every_flag(data_dir: &Path) -> Self {
        let each = |flag: &'static Flag| samples(flag).into_iter().map(|value| format!("--{}={value}", flag.name));
        Record::of(&parse(data_dir, &recorded_flags().flat_map(each).collect::<Vec<_>>()))
    }
}

#[test]
fn every_flag_is_used_and_can_be_replaced() {
    for flag in recorded_flags() {
        let all: Vec<_> = samples(flag).iter().map(|value| format!("--{}={value}", flag.name)).collect();
        assert_eq!(completed(&all, &[]), all);
        assert_eq!(completed(&all, &[&all[0]]), all[..1]);
    }
}

#[test]
fn legacy_records_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = recorded_flags().map(|flag| format!("--{}={}", flag.name, samples(flag)[0]));
    let server = parse(dir.path(), &arguments.collect::<Vec<_>>());
    Record::of(&server).save(dir.path()).unwrap();
    let mut stored: serde_json::Value = serde_json::from_slice(&fs::read(dir.path().join(RECORD)).unwrap()).unwrap();
    stored.as_object_mut().unwrap().retain(|field, _| ["flags", "files"].contains(&field.as_str()));
    stored["flags"]["token-auth-file"] = "relative".into();
    stored["flags"]["of-a-later-release"] = "x".into();
    fs::write(dir.path().join(RECORD), stored.to_string()).unwrap();
    assert_eq!(complete(&parse(dir.path(), &[""])).all(), server.all());
}

#[test]
fn changed_flags_discard_their_rivals() {
    let webhook = ["--authorization-mode=Webhook", "--authorization-webhook-config-file=/w"];
    assert_eq!(completed(&webhook, &["--authorization-config=/c"]), ["--authorization-config=/c"]);
    assert_eq!(completed(&webhook, &["--authorization-mode=RBAC"]), ["--authorization-mode=RBAC"]);
    assert_eq!(completed(&webhook, &webhook[..1]), [webhook[1], webhook[0]]);
    let embedded = ["--history=1h", "--backup-dir=/b", "--etcd-prefix=/p"];
    assert_eq!(completed(&embedded, &["--etcd-servers=a:1"]), ["--etcd-prefix=/p", "--etcd-servers=a:1"]);
    for pattern in DISCARDS.iter().flat_map(|(flag, others)| others.iter().chain([flag])) {
        assert!(FLAGS.iter().any(|flag| matches(pattern, flag.name)), "{pattern}");
    }
}

#[test]
fn paths_follow_the_directories() {
    let given = [
        ("--token-auth-file=./tokens", "--token-auth-file=/work/tokens"),
        ("--client-ca-file=/old/ca", "--client-ca-file=/new/ca"),
        ("--root-ca-file=/old/../ca", "--root-ca-file=/old/../ca"),
        ("--tls-sni-cert-key=a,/old/b:x,y", "--tls-sni-cert-key=/work/a,/new/b:x,y"),
        ("--backup-dir=backups", "--backup-dir=/work/backups"),
        ("--audit-log-path=-", "--audit-log-path=-"),
        ("--service-account-signing-endpoint=@a", "--service-account-signing-endpoint=@a"),
        ("--etcd-prefix=relative", "--etcd-prefix=relative"),
    ];
    let record = Record::of(&parse(Path::new("/old"), &given.map(|(before, _)| before)));
    let moved = Record { working_dir: "/work".to_owned(), ..record }.moved(Path::new("/new"), |_, _| None);
    assert_eq!(moved.arguments, given.map(|(_, after)| after));
}

#[test]
fn flags_with_paths_are_known() {
    for flag in recorded_flags().filter(|flag| matches!(flag.kind, ValueKind::String | ValueKind::StringArray)) {
        let start: Vec<_> = flag.help.split(' ').take(3).map(str::to_lowercase).collect();
        let has_path = start.iter().any(|word| ["file", "directory", "socket"].contains(&word.as_str()));
        assert_eq!(paths::replace(flag.name, "a", |_| "b".into()) == "b", has_path, "--{}", flag.name);
    }
}
