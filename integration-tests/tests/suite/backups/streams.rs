//! `backup -` and `restore -`.

use std::{
    io::Write as _,
    process::{Output, Stdio},
};

use integration_tests::isolated;

use super::*;
use crate::continuous::{IDENTITY, recipient_flag};

fn command(name: &str, server: &Server, more: &[&str]) -> Command {
    let mut command = isolated(binary());
    command.args([name, "-", "--data-dir"]).arg(server.data()).args(more).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn restore(server: &Server, input: &[u8], more: &[&str]) -> Output {
    let mut child = command("restore", server, more).arg("--force").stdin(Stdio::piped()).spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(input).expect("written");
    child.wait_with_output().expect("it ends")
}

#[test]
fn backup_goes_out_and_back() {
    let mut server = Server::start();
    create_map(&server, "kept");
    let plain = command("backup", &server, &[]).output().unwrap().stdout;
    server.terminate();
    let encrypted = command("backup", &server, &[&recipient_flag()]).output().unwrap().stdout;
    assert!(encrypted.starts_with(b"age-encryption.org/") && plain.ends_with(&[0; 1024]));
    for (input, flags) in [(plain, &[][..]), (encrypted, &["--identity", IDENTITY])] {
        let before = tree(&server.data());
        for length in [0, input.len() / 2, input.len() - 1600] {
            assert_eq!(restore(&server, &input[..length], flags).status.code(), Some(1));
        }
        assert!(tree(&server.data()) == before);
        let mut new = Server::prepare();
        let output = restore(&new, &input, flags);
        assert!(output.status.success() && output.stdout.starts_with(b"Verified standard input"), "{output:?}");
        new.run();
        assert!(has_map(&new, "kept"));
    }
}

#[test]
fn failed_stream_is_an_error() {
    let mut server = Server::prepare();
    let output = command("backup", &server, &[]).output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty());
    server.run();
    for flags in [&[][..], &[&*recipient_flag()]] {
        let (_, closed) = std::io::pipe().unwrap();
        let output = command("backup", &server, flags).stdout(closed).output().unwrap();
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("Broken pipe"),
            "{output:?}"
        );
    }
}
