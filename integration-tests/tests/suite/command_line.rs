//! Help, the version, suggestions, shell completion and the generated reference.

use std::{
    io::Write as _,
    process::{Command, Output, Stdio},
};

use integration_tests::{Server, binary, isolated};
use serde_json::Value;

const COMMANDS: [&str; 17] = [
    "validate",
    "run-as",
    "status",
    "check",
    "kubeconfig",
    "certificate",
    "revoke",
    "backup",
    "restore",
    "undelete",
    "prune",
    "repair",
    "migrate",
    "health",
    "version",
    "completion",
    "reference",
];

fn run(arguments: &[&str]) -> Output {
    isolated(binary()).args(arguments).env_remove("COLUMNS").output().expect("it runs")
}

fn printed(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn mistakes_get_suggestions() {
    for (arguments, expect) in [
        (&["--secure-prot=1"][..], "unknown flag: --secure-prot; did you mean --secure-port?"),
        (&["-data-dir", "x"], "unknown shorthand flag: 'd' in -d; did you mean --data-dir?"),
        (&["--zzz"], "unknown flag: --zzz"),
        (&["chekc"], r#""kube-apiserver" does not take any arguments, got ["chekc"]; did you mean "check"?"#),
        (&["verison"], r#"did you mean "version"?"#),
        (&["version", "-o", "yaml"], r#"--output: "yaml" is not text or json"#),
        (&["version", "--data-dir=x"], "--data-dir does not apply to version, which describes only this program"),
        (&["help"], "did you mean --help?"),
        (&["--data-dir=x", "check"], r#"the command "check" must be the first argument"#),
        (&["completion"], "missing bash|zsh|fish; see kube-apiserver completion --help"),
        (&["completion", "csh"], r#"unknown shell "csh"; use bash, zsh or fish"#),
        (&["reference", "man", "x"], r#"unexpected argument "x"; usage: kube-apiserver reference man|markdown"#),
    ] {
        let output = run(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && error.trim_end().ends_with(expect), "{arguments:?}: {error}");
    }
}

#[test]
fn help_wraps_and_lists_commands() {
    let longest = |text: &str| text.lines().map(|line| line.chars().count()).max().unwrap_or(0);
    let help = printed(&["--help"]);
    assert!(longest(&help) <= 80, "{help}");
    for command in COMMANDS {
        assert!(help.contains(&format!("\n  {command} ")), "{command}");
        let own = printed(&[command, "--help"]);
        assert!(own.contains(&format!("Usage:\n  kube-apiserver {command} ")) && longest(&own) <= 80, "{own}");
    }
    let wide = isolated(binary()).arg("--help").env("COLUMNS", "100").output().expect("it runs");
    assert_eq!(longest(&String::from_utf8_lossy(&wide.stdout)), 100);
}

#[test]
fn short_help_fits_a_screen() {
    let fits = |text: &str| text.lines().count() < 24 && text.lines().all(|line| line.chars().count() <= 80);
    let help = printed(&["-h"]);
    assert!(fits(&help), "{help}");
    let listed: Vec<_> = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(COMMANDS.iter().all(|command| listed.contains(command)), "{help}");
    for command in listed {
        let (short, full) = (printed(&[command, "-h"]), printed(&[command, "--help"]));
        assert!(fits(&short) && short.starts_with(&format!("Usage: kube-apiserver {command} ")), "{short}");
        let flags = full.split_once("\nFlags:\n").map_or("", |(_, flags)| flags);
        for flag in flags.lines().filter_map(|line| line.strip_prefix("      --")?.split(' ').next()) {
            assert!(short.contains(&format!(" --{flag}")), "{flag}: {short}");
        }
    }
    assert_eq!(printed(&["-h", "--help"]), printed(&["--help"]));
    assert_eq!(printed(&["run-as", "-h", "--", "program", "--help"]), printed(&["run-as", "-h"]));
}

#[test]
fn version_matches_written_formats() {
    let report: Value = serde_json::from_str(&printed(&["version", "-o", "json"])).expect("JSON");
    let text = printed(&["version"]);
    let mut server = Server::prepare();
    server.use_default_version();
    server.run();
    let page = server.request("GET", "/version", None).json();
    for (ours, theirs) in [("commit", "gitCommit"), ("treeState", "gitTreeState"), ("kubernetesVersion", "gitVersion")]
    {
        assert_eq!(page[theirs], report[ours].as_str().unwrap_or(""), "{ours}");
        assert!(text.contains(report[ours].as_str().unwrap_or("unknown")), "{text}");
    }

    let writes = |name: &str| {
        let formats = report["formats"].as_array().expect("a list");
        let number = formats.iter().find(|format| format["name"] == name).expect("listed")["writes"].clone();
        assert!(text.contains(&format!("  {name:<19}writes {number},")), "{text}");
        number
    };
    let store = std::fs::read_to_string(server.data().join("store/FORMAT")).expect("read");
    assert_eq!(store, format!("kube-apiserver store, format {}\n", writes("store")));
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    assert!(String::from_utf8_lossy(&snapshot).contains(&format!("snapshot, form {}\n", writes("snapshot"))));
    let backup = server.dir().join("backup.tar");
    let saved = run(&["backup", &backup.to_string_lossy(), &format!("--data-dir={}", server.data().display())]);
    assert!(saved.status.success(), "{saved:?}");
    let manifest = Command::new("tar").arg("-xOf").arg(&backup).arg("manifest.json").output().expect("tar runs");
    assert_eq!(serde_json::from_slice::<Value>(&manifest.stdout).expect("JSON")["format"], writes("backup"));
}

#[test]
fn closed_pipe_is_no_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let status = |arguments: &[&str]| {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = isolated(binary());
        command.args(arguments).current_dir(dir.path()).stdout(writer.try_clone().expect("a handle")).stderr(writer);
        command.status().expect("it runs").code()
    };
    for arguments in ["--help", "--version", "--version=raw", "check -h", "check", "completion zsh", "reference man"] {
        assert_eq!(status(&arguments.split(' ').collect::<Vec<_>>()), Some(0), "{arguments}");
    }
    assert_eq!([status(&["--nosuch"]), status(&["check", "--nosuch"])], [Some(1); 2]);
}

#[test]
fn bash_completes_commands_and_flags() {
    let script = printed(&["completion", "bash"]);
    for (line, expect) in [
        ("che", "check"),
        ("--secure-p", "--secure-port"),
        ("check --etcd-ca", "--etcd-cafile"),
        ("completion ''", "bash zsh fish"),
        ("reference mar", "markdown"),
        ("--data-dir ''", ""),
        ("--data-dir = che", ""),
    ] {
        let mut bash = Command::new("bash").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash runs");
        let call = "COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _kube_apiserver; echo \"${COMPREPLY[*]}\"";
        let input = format!("{script}\nCOMP_WORDS=(kube-apiserver {line}); {call}\n");
        bash.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("written");
        let output = bash.wait_with_output().expect("it ends");
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("{expect}\n"), "{line}");
    }
}

#[test]
fn generated_files_name_every_flag() {
    let help = printed(&["--help"]);
    let flags: Vec<_> =
        help.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next()).collect();
    assert!(flags.len() > 180, "{flags:?}");
    let man = printed(&["reference", "man"]).replace("\\-", "-");
    let (zsh, fish) = (printed(&["completion", "zsh"]), printed(&["completion", "fish"]));
    for flag in flags {
        assert!(man.contains(&format!("\n.B \\&--{flag}")), "{flag}");
        assert!(zsh.contains(&format!("'*--{flag}")) && fish.contains(&format!(" -l {flag} ")), "{flag}");
    }
}

#[test]
fn flag_reference_is_current() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md")).expect("the page");
    let advice =
        "docs/reference/flags.md is outdated; run: cargo run -q -- reference markdown > docs/reference/flags.md";
    assert!(page == printed(&["reference", "markdown"]), "{advice}");
}
