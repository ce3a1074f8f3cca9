//! A directory of files to run the command in.

use std::{
    fs,
    process::{Command, Output},
};

use integration_tests::{binary, isolated};
use serde_json::Value;
use tempfile::TempDir;

pub(super) struct Tree(pub(super) TempDir);

impl Tree {
    /// Writes the files of a text in which each follows a line `== NAME`.
    pub(super) fn new(files: &str) -> Tree {
        let tree = Tree(tempfile::tempdir().expect("a directory"));
        for (name, text) in files.split("\n== ").skip(1).filter_map(|file| file.split_once('\n')) {
            tree.write(name, text);
        }
        tree
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| fs::write(path, text)).expect("written");
    }

    /// Returns the command with these words.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = isolated(binary());
        command.args(line.split(' ')).current_dir(&self.0);
        command
    }

    /// Returns the status, and all that was printed.
    pub(super) fn run(&self, line: &str) -> (i32, String) {
        said(&mut self.command(line))
    }

    /// Asserts that `validate` has exactly these findings, each as `file:line severity: some words`.
    #[track_caller]
    pub(super) fn finds(&self, arguments: &str, expected: &[&str]) -> Value {
        let (status, said) = self.run(&format!("validate -o json {arguments}"));
        let report: Value = serde_json::from_str(&said).unwrap_or_else(|_| panic!("{said}"));
        let line = |at: &Value| {
            format!("{}:{} {}: {}", at["file"], at["line"], at["severity"], at["message"]).replace(['"', '\\'], "")
        };
        let mut found: Vec<_> = report["findings"].as_array().expect("findings").iter().map(line).collect();
        for (start, words) in expected.iter().map(|line| line.split_once(": ").expect("a place")) {
            let at = found.iter().position(|line| line.starts_with(start) && line.contains(words));
            found.remove(at.unwrap_or_else(|| panic!("no {start}: {words} in {found:#?}")));
        }
        assert!(found.is_empty(), "unexpected: {found:#?}");
        assert_eq!(status, i32::from(expected.iter().any(|line| line.contains(" error: "))));
        report
    }
}

pub(super) fn said(command: &mut Command) -> (i32, String) {
    let Output { status, stdout, stderr } = command.output().expect("it runs");
    (status.code().expect("a status"), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

/// Returns a Deployment whose replicas are on line 5, and whose container is on line 9.
pub(super) fn web(replicas: &str, container: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: {replicas}
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec: {{containers: [{{name: web, image: web, {container}}}]}}"
    )
}

/// Returns a Job on one line.
pub(super) fn job(image: &str, annotations: &str) -> String {
    let spec = format!("{{template: {{spec: {{restartPolicy: Never, containers: [{{name: a, image: {image}}}]}}}}}}");
    format!("{{apiVersion: batch/v1, kind: Job, metadata: {{name: a, annotations: {{{annotations}}}}}, spec: {spec}}}")
}

/// Gives a namespace to one of these objects, as Flux demands.
pub(super) fn placed(object: &str) -> String {
    object.replacen("metadata: {", "metadata: {namespace: default, ", 1)
}
