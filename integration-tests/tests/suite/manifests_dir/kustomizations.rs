//! Kustomizations, which the server does not render.

use std::{fs, os::unix::fs::symlink};

use super::{becomes, directory, map, prepare, problems, value, write};
use crate::check::check;

const ADVICE: &str = "render it into an empty directory";

#[test]
fn kustomization_fails_start_and_check() {
    let mut server = prepare(&[]);
    let flag = format!("--manifests-dir={}", directory(&server).display());
    write(&server, "a.yaml", &map("a", "a"));
    for (name, text) in [
        ("kustomization.yaml", "resources: [a.yaml]"),
        ("kustomization.yml", ""),
        ("Kustomization.yaml", "resources: [a.yaml]"),
        ("Kustomization", "resources: [a.yaml"),
        (
            "b/c/kustomization.yaml",
            "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, metadata: {name: a}}",
        ),
    ] {
        write(&server, name, text);
        for output in [server.run_in_vain(), check(server.dir(), &[&flag])] {
            assert!(output.contains(&format!("{name}: nothing is applied")) && output.contains(ADVICE), "{output}");
        }
        fs::remove_file(directory(&server).join(name)).expect("removed");
    }
    symlink("absent", directory(&server).join("Kustomization")).expect("linked");
    assert!(server.run_in_vain().contains(ADVICE));
}

#[test]
fn manifest_may_have_the_name() {
    let mut server = prepare(&[]);
    write(&server, "kustomization.yaml", &map("a", "a"));
    write(&server, ".hidden/kustomization.yaml", "resources: []");
    server.run();
    assert_eq!(value(&server, "a"), "a");
}

#[test]
#[ignore = "needs kubectl"]
fn nothing_is_applied_until_rendered() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &map("a", "old"));
    server.run();
    write(&server, "app/Kustomization", "resources:\n- listed.yaml\n# - unlisted.yaml\n");
    for name in ["listed", "unlisted"] {
        write(&server, &format!("app/{name}.yaml"), &map(name, "new"));
    }
    write(&server, "a.yaml", &map("a", "new"));
    write(&server, "last/kustomization.yaml", "");
    server.in_the_end("both are reported", || problems(&server).contains("last/kustomization.yaml"));
    assert!(problems(&server).contains(ADVICE));
    assert!(value(&server, "a") == "old" && value(&server, "listed").is_null());

    let rendered = server.dir().join("rendered");
    fs::create_dir(&rendered).expect("created");
    let output = server.kubectl(&["kustomize", &directory(&server).join("app").display().to_string()]);
    fs::write(rendered.join("all.yaml"), output).expect("written");
    fs::rename(directory(&server), server.dir().join("source")).expect("moved");
    fs::rename(rendered, directory(&server)).expect("moved");
    becomes(&server, "listed", "new");
    assert!(value(&server, "unlisted").is_null());
    assert_eq!(problems(&server), "");
}
