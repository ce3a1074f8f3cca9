//! Groups of findings, the table of clusters, and `--fail-on-unchecked`.

use super::{
    releases::{RENDER, object, release, shop},
    tree::{Tree, web},
};

#[test]
fn equal_findings_are_grouped() {
    let tree = Tree::new("");
    for index in 0..10 {
        tree.write(
            &format!("{index}.yaml"),
            &web("-1", &format!("typo{index}: 1")).replace("web", &format!("web{index}")),
        );
    }
    let (status, said) = tree.run("validate --render --strict=false");
    assert_eq!((status, said.matches("error[").count(), said.matches("warning[").count()), (1, 1, 1), "{said}");
    assert!((0..10).all(|index| said.contains(&format!("{index}.yaml:5:"))) && said.contains("and 5 more"), "{said}");
    assert_eq!(tree.run("validate --render --strict=false --verbose").1.matches("warning[").count(), 10);
}

#[test]
#[ignore = "needs kustomize"]
fn only_deployed_gaps_fail() {
    let (tree, line) = (shop(), format!("validate {RENDER} --fail-on-unchecked"));
    let spec = "spec: {path: live, sourceRef: {kind: GitRepository, name: flux-system}}";
    tree.write("live/sync.yaml", &object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", spec));
    tree.write("live/old.yaml", &release("chartRef: {kind: OCIRepository, name: web}"));
    let remote = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    for (more, expected, row) in [
        ("", 0, "(not deployed) 1 0 0 1 rendering 1"),
        ("old.yaml", 1, " 1 1 0 1 rendering 1"),
        (&format!("'http://{}/a.yaml'", remote.local_addr().expect("an address")), 1, " 1 1 0 1 rendering 1"),
    ] {
        tree.write("live/kustomization.yaml", &format!("resources: [sync.yaml, {more}]"));
        let (status, said) = tree.run(&line);
        assert!(status == expected && said.split_whitespace().collect::<Vec<_>>().join(" ").contains(row), "{said}");
    }
    assert_eq!(tree.run(&format!("validate {RENDER}")).0, 0);
}
