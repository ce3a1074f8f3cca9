use apimachinery::{config::nearest, meta::GoDuration};

use super::{table::Section, *};

/// The flags of kube-apiserver v1.36.2, and those that v1.38.0 added: section, flag, type, default.
const UPSTREAM: &str = include_str!("upstream.tsv");

#[test]
fn the_table_has_every_flag_of_upstream_with_its_type_and_default() {
    let ours: Vec<_> = FLAGS
        .iter()
        .filter(|flag| ![Section::Ours.title(), Section::Deprecated.title()].contains(&flag.section))
        .collect();
    let theirs: Vec<_> = UPSTREAM.lines().skip(1).collect();
    assert_eq!(ours.len(), theirs.len());
    for (flag, line) in ours.iter().zip(theirs) {
        let mut columns = line.split('\t');
        let mut next = || columns.next().unwrap_or_default();
        assert_eq!(flag.section, next(), "{line}");
        assert_eq!(flag.name, next(), "{line}");
        assert_eq!(flag.kind.label(), next(), "{line}");
        let differs = ["cert-dir", "storage-media-type"].contains(&flag.name);
        assert_eq!(flag.default != next().trim_matches('"'), differs, "{line}");
    }
}

#[test]
fn every_default_is_a_value_of_its_kind() {
    for flag in FLAGS {
        assert!(flag.has_valid_default(), "{}", flag.name);
    }
}

fn given(arguments: &[&str]) -> Result<Parsed, FlagError> {
    parse(arguments.iter().map(OsString::from))
}

#[test]
fn values_come_after_a_space_or_an_equals_sign() {
    for arguments in [
        &["--secure-port", "7443"][..],
        &["--secure-port=7443"],
        &["--secure_port=7443"],
        &["--secure-port=1", "--secure-port=7443"],
        &["", "--secure-port=7443"],
    ] {
        assert_eq!(given(arguments).expect("parses").int("secure-port"), 7443, "{arguments:?}");
    }
    let parsed = given(&["--livez-grace-period", "-5s", "--etcd-prefix="]).expect("parses");
    assert_eq!(parsed.duration("livez-grace-period"), GoDuration::from_secs(-5));
    assert_eq!(parsed.text("etcd-prefix"), "");
    assert_eq!(parsed.int("secure-port"), 6443, "the default");
}

#[test]
fn booleans_stand_alone_or_take_a_value() {
    for (argument, expect) in
        [("--profiling", true), ("--profiling=false", false), ("--profiling=T", true), ("--anonymous-auth=0", true)]
    {
        assert_eq!(given(&[argument]).expect("parses").bool("profiling"), expect, "{argument}");
    }
    assert_eq!(
        given(&["--profiling", "false"]).expect_err("false is left over"),
        FlagError::Leftover { program: "kube-apiserver".into(), argument: "false".into() }
    );
}

#[test]
fn lists_and_maps_accumulate_and_the_rest_is_replaced() {
    let parsed = given(&[
        "--etcd-servers=a,b",
        "--etcd-servers",
        "c",
        "--service-account-issuer=x,y",
        "--service-account-issuer=z",
        "--runtime-config=a=1",
        "--runtime-config=b=2",
        "--oidc-signing-algs=ES256",
        "--tls-sni-cert-key=a,b",
        "--tls-sni-cert-key=c,d:e",
    ])
    .expect("parses");
    assert_eq!(parsed.list("etcd-servers"), ["a", "b", "c"]);
    assert_eq!(parsed.list("service-account-issuer"), ["x,y", "z"]);
    assert_eq!(parsed.map("runtime-config").len(), 2);
    assert_eq!(parsed.list("oidc-signing-algs"), ["ES256"], "a given list replaces the default");
    assert_eq!(parsed.pairs("tls-sni-cert-key").len(), 2);
}

#[test]
fn levels_have_a_short_form() {
    for arguments in [&["-v", "4"][..], &["-v4"], &["-v=4"], &["--v=4"]] {
        assert_eq!(given(arguments).expect("parses").int("v"), 4, "{arguments:?}");
    }
    assert!(given(&["-h"]).expect("parses").bool("help"));
    assert_eq!(given(&["--version=raw"]).expect("parses").text("version"), "raw");
    assert_eq!(given(&["--version"]).expect("parses").text("version"), "true");
}

#[test]
fn what_cannot_be_used_is_said_in_one_line() {
    let check = |arguments: &[&str], expect: &str| {
        assert_eq!(given(arguments).expect_err("is refused").to_string(), expect);
    };
    check(&["--foo"], "unknown flag: --foo");
    check(&["--foo=bar"], "unknown flag: --foo");
    check(&["-x"], "unknown shorthand flag: 'x' in -x");
    check(&["--secure-port"], "flag needs an argument: --secure-port");
    check(&["-v"], "flag needs an argument: --v");
    check(&["serve"], "\"kube-apiserver\" does not take any arguments, got [\"serve\"]");
    check(&["--", "x"], "\"kube-apiserver\" does not take any arguments, got [\"x\"]");
    check(
        &["--secure-port=abc"],
        "invalid argument \"abc\" for \"--secure-port\" flag: strconv.ParseInt: parsing \"abc\": invalid syntax",
    );
    check(
        &["--request_timeout", "5"],
        "invalid argument \"5\" for \"--request-timeout\" flag: time: missing unit in duration \"5\"",
    );
    check(&["--bind-address=x"], "invalid argument \"x\" for \"--bind-address\" flag: failed to parse IP: \"x\"");
}

#[test]
fn every_mistake_is_listed() {
    let arguments = ["--secure-prot", "1", "--foo=x", "-data-dir=d", "--history=5", "--profiling=false", "x"];
    let parsed = parse_all(arguments.map(OsString::from), &[], 0);
    assert_eq!(
        parsed.errors.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "unknown flag: --secure-prot; did you mean --secure-port?",
            "unknown flag: --foo",
            "unknown shorthand flag: 'd' in -d; did you mean --data-dir?",
            "invalid argument \"5\" for \"--history\" flag: time: missing unit in duration \"5\"",
            "\"kube-apiserver\" does not take any arguments, got [\"x\"]",
        ]
    );
    assert!(!parsed.bool("profiling"));
}

#[test]
fn flags_without_effect_are_listed_once_when_given() {
    let parsed =
        given(&["--contention-profiling=false", "--contention-profiling=true", "--secure-port=0"]).expect("parses");
    assert_eq!(parsed.without_effect().collect::<Vec<_>>(), ["contention-profiling"]);
    let parsed = given(&["--feature-gates=", "--contention-profiling=false"]).expect("parses");
    assert_eq!(parsed.without_effect().count(), 0, "what says nothing needs no effect");
}

#[test]
fn reported_version_must_be_semantic() {
    let error = parse([OsString::from("--version=v1.35")]).expect_err("no patch");
    assert!(error.to_string().contains("illegal version string"), "{error}");
}

#[test]
fn mistyped_flags_are_matched() {
    for (given, meant) in [
        ("secure-prot", Some("secure-port")),
        ("etcd-server", Some("etcd-servers")),
        ("datadir", Some("data-dir")),
        ("authorisation_mode", Some("authorization-mode")),
        ("etcd-ca-file", Some("etcd-cafile")),
        ("encryption-config", Some("encryption-provider-config")),
        ("tls-key-file", Some("tls-private-key-file")),
        ("nosuch", None),
        ("", None),
    ] {
        assert_eq!(nearest(given, FLAGS.iter().map(|flag| flag.name)), meant, "{given}");
    }
}
