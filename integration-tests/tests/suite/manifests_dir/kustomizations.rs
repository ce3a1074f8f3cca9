//! Kustomizations, which the server does not render.

use std::{fs, os::unix::fs::symlink};

use super::{WIDGETS_CRD, becomes, directory, get, map, prepare, problems, value, write};

/// The oracle is kubectl's kustomize: a resource is applied if a field leaves its rendered form as it is.
#[test]
#[ignore = "needs kubectl"]
fn changed_resources_are_withheld() {
    let fields = [
        "",
        "namespace: ''\npatches: []\nsortOptions: {order: fifo}",
        "namespace: team",
        "NamePrefix: a-",
        "labels: [{pairs: {a: b}}]",
        "patches: [{target: {kind: ConfigMap}, patch: '[{\"op\": \"remove\", \"path\": \"/data\"}]'}]",
    ];
    let names = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
    let (mut server, mut cases) = (prepare(&[]), Vec::new());
    for (index, field) in fields.iter().enumerate() {
        for depth in 0..3 {
            let (case, name) = (format!("case-{index}-{depth}"), names[(index + depth) % 3]);
            write(&server, &format!("{case}/0/a.yaml"), &map(&case, "a"));
            for level in 0..=depth {
                let resource = if level == 0 { "a.yaml".to_owned() } else { format!("../{}", level - 1) };
                let field = if level == depth { field } else { "" };
                write(&server, &format!("{case}/{level}/{name}"), &format!("resources: [{resource}]\n{field}"));
            }
            cases.push((case, depth));
        }
    }
    server.run();
    let (reported, mut plain) = (problems(&server), None);
    for (case, depth) in cases {
        let overlay = format!("{}/{case}/{depth}", directory(&server).display());
        let rendered = server.kubectl(&["kustomize", &overlay]).replace(&case, "");
        let is_changed = *plain.get_or_insert_with(|| rendered.clone()) != rendered;
        assert_eq!([value(&server, &case).is_null(), reported.contains(&overlay)], [is_changed; 2], "{case}");
    }
}

#[test]
fn broken_overlay_withholds_its_base() {
    let mut server = prepare(&[]);
    write(&server, "base/kustomization.yaml", "resources: [a.yaml]");
    write(&server, "base/a.yaml", &map("listed", "a"));
    write(&server, "base/b.yaml", &map("unlisted", "a"));
    write(&server, "overlay/Kustomization", "namespace: team\nresources: [../base");
    write(&server, "plain.yaml", &map("plain", "a"));
    server.run();
    assert_eq!(["listed", "unlisted", "plain"].map(|name| value(&server, name) == "a"), [false, false, true]);
    assert!(problems(&server).contains("overlay/Kustomization:"));
    write(&server, "overlay/Kustomization", "");
    server.in_the_end("it is reported", || problems(&server).contains("it is empty"));
    write(&server, "overlay/Kustomization", "resources: [../base]");
    becomes(&server, "listed", "a");
    assert_eq!(problems(&server), "");
}

#[test]
fn mounted_kustomization_spares_other_files() {
    let mut server = prepare(&[]);
    let mounted = directory(&server);
    for (name, text) in [
        ("Kustomization", "resources: [a.yaml]\npatches: [{path: b.yaml}]".to_owned()),
        ("a.yaml", map("listed", "a")),
        ("b.yaml", map("listed", "patched")),
        ("c.yaml", map("plain", "a")),
    ] {
        write(&server, &format!("..data/{name}"), &text);
        symlink(format!("..data/{name}"), mounted.join(name)).expect("linked");
    }
    server.run();
    assert!(value(&server, "listed").is_null() && value(&server, "plain") == "a");
    fs::remove_file(mounted.join("Kustomization")).expect("removed");
    becomes(&server, "listed", "patched");
}

#[test]
fn unlisted_objects_get_no_default_namespace() {
    let mut server = prepare(&[]);
    write(&server, "kustomization.yaml", "Namespace: team\nresources:\n# - b.yaml\n# - more/c.yaml\n");
    write(&server, "a.yaml", &map("explicit, namespace: default", "a"));
    write(&server, "b.yaml", &(map("bare", "a") + &map("explicit", "shadow") + WIDGETS_CRD));
    write(&server, "more/c.yaml", &map("nested, namespace: ''", "a"));
    write(&server, "widget.yaml", include_str!("../../../../deploy/examples/widget.yaml"));
    server.run();
    assert_eq!(["explicit", "bare", "nested"].map(|name| value(&server, name) == "a"), [true, false, false]);
    assert_eq!(get(&server, "/apis/example.com/v1/widgets")["items"].as_array().map(Vec::len), Some(0));
    let reported = problems(&server);
    assert!(["b.yaml:", "more/c.yaml:", "widget.yaml:"].iter().all(|file| reported.contains(file)), "{reported}");

    for field in ["components", "transformers"] {
        write(&server, "kustomization.yaml", &format!("{field}: [elsewhere]"));
        write(&server, "new.yaml", &map(field, "a"));
        server.in_the_end(field, || problems(&server).contains(&format!("ConfigMap {field}: it is withheld")));
    }
    fs::remove_file(directory(&server).join("kustomization.yaml")).expect("removed");
    becomes(&server, "bare", "a");
    server.in_the_end("no problems", || problems(&server).is_empty());
}
