//! A repository cannot reach outside itself. In these trees it is `repo`, and the rest stands for the machine.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::symlink,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use integration_tests::{Answer, Webhook};

use super::tree::{Tree, said, web};

const SETTINGS: &str = "repo/.kube-apiserver-validate.yaml";
const CHART: &str = "{apiVersion: v2, name: web, version: 1.0.0}";
/// Leaves out Landlock, which would hide a missing check.
const CHECKS_ALONE: &str = "validate --render repo/app --confine-renderers=false";
/// A number of replicas that a report quotes.
const MARK: &str = "-424242";

fn repository() -> Tree {
    let tree = Tree::new("\n== repo/.git/HEAD\n");
    tree.write("repo/app/web.yaml", &web("1", ""));
    for place in ["outer", "repo/inner", "repo/.git"] {
        tree.write(&format!("{place}/web.yaml"), &web(MARK, ""));
        tree.write(&format!("{place}/kustomization.yaml"), "resources: [web.yaml]");
        tree.write(&format!("{place}/values.yaml"), &format!("size: {MARK}"));
        tree.write(&format!("{place}/chart/Chart.yaml"), CHART);
        tree.write(&format!("{place}/chart/values.yaml"), "{}");
        tree.write(&format!("{place}/chart/templates/web.yaml"), &web(MARK, ""));
    }
    tree
}

fn link(tree: &Tree, name: &str, target: &str) {
    symlink(tree.0.path().join(target), tree.0.path().join(name)).expect("a link");
}

fn shell(tree: &Tree, script: &str) {
    let (status, said) = said(Command::new("sh").args(["-ec", script]).current_dir(&tree.0));
    assert_eq!(status, 0, "{said}");
}

#[track_caller]
fn expect((status, said): (i32, String), expected: i32, words: &str) {
    assert!(status == expected && said.contains(words) && said.contains(MARK) == (words == MARK), "{status}: {said}");
}

fn add_chart(tree: &Tree, path: &str) {
    tree.write(&format!("{path}/Chart.yaml"), CHART);
    tree.write(&format!("{path}/values.yaml"), "size: 1");
    tree.write(&format!("{path}/templates/web.yaml"), &web("{{ .Values.size }}", ""));
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn links_stay_inside() {
    for (name, target) in [("a.yaml", "outer/web.yaml"), ("a", "outer"), ("a.yaml", "repo/.git/web.yaml")] {
        let tree = repository();
        link(&tree, &format!("repo/app/{name}"), target);
        for command in ["validate", "validate --render", "kubeconform"] {
            expect(tree.run(&format!("{command} repo/app")), 1, "leads outside");
        }
        expect(tree.run(&format!("validate repo/app/{name}")), 2, "leads outside");
        expect(tree.run(&format!("validate repo/app --cache repo/app/{name}/")), 2, "leads outside");
        expect(tree.run(&format!("validate repo/app --allow-read {target}")), 1, MARK);
    }
}

#[test]
fn found_settings_cannot_widen() {
    let tree = repository();
    tree.write("repo/app/a.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}");
    tree.write("repo/schema.json", r#"{"$ref": "../outer/web.yaml"}"#);
    tree.write("repo/admission.yaml", "plugins: [{name: PodSecurity, path: ../outer/web.yaml}]");
    for text in [
        "flags: {with: ../outer}",
        "flags: {with: .git/web.yaml}",
        "flags: {against: outer}",
        "flags: {schema-location: 'file://outer'}",
        "flags: {schema-location: '.{{.StrictSuffix}}./outer/a.json', strict: false}",
        "flags: {schema-location: schema.json}",
        "flags: {admission-control-config-file: admission.yaml}",
        "units: [{path: app, values: [../outer/values.yaml]}]",
    ] {
        tree.write(SETTINGS, text);
        expect(tree.run("validate repo/app"), 2, "leads outside");
    }
    link(&tree, "repo/app/b.yaml", "outer/web.yaml");
    for text in ["flags: {confine-renderers: false}", "flags: {allow-read: ../outer}"] {
        tree.write(SETTINGS, text);
        expect(tree.run("validate repo/app"), 2, "--config");
    }
    expect(tree.run(&format!("validate repo/app --config {SETTINGS}")), 1, MARK);
}

#[test]
fn found_settings_fetch_no_url() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("it does not block");
    let (tree, address) = (repository(), listener.local_addr().expect("an address"));
    tree.write("repo/app/a.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}");
    tree.write(&format!("http:/{address}/a.json"), r#"{"$ref": "b.json"}"#);
    for (scheme, error) in
        [("http", "--config-revision"), ("https", "--config-revision"), ("http{{.StrictSuffix}}", "")]
    {
        let location = format!("{scheme}://{address}/a.json");
        tree.write(SETTINGS, &format!("flags: {{schema-location: '{location}', strict: false}}"));
        expect(tree.run("validate repo/app --allow-read . --schema-timeout-seconds 1"), 2, error);
        assert!(listener.accept().is_err(), "{location}");
    }
    expect(tree.run("validate repo/app/web.yaml --schema-location repo/inner"), 0, "1 valid");
}

#[test]
#[ignore = "needs git"]
fn committed_settings_download_without_writing() {
    let server = Webhook::serve(&["127.0.0.1"], |_, _| Answer::Raw(200, "{}".to_owned()));
    let (tree, url) = (repository(), format!("https://127.0.0.1:{}", server.port()));
    tree.write("repo/app/a.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}");
    shell(&tree, "rm -r repo/.git; git init repo");
    for cache in ["cache", "../cache"] {
        tree.write(
            SETTINGS,
            &format!("flags: {{schema-location: '{url}', insecure-skip-tls-verify: true, cache: {cache}}}"),
        );
        shell(&tree, "cd repo; git add .; git -c user.name=a -c user.email=a@example.com commit -m a");
        expect(tree.run("validate repo/app --config-revision HEAD"), 0, &url);
        assert!(!tree.0.path().join("repo").join(cache).exists());
        expect(tree.run(&format!("validate repo/app --config {SETTINGS}")), 0, "2 valid");
        assert!(tree.0.path().join("repo").join(cache).exists());
    }
}

#[test]
#[ignore = "needs git"]
fn settings_come_from_the_base() {
    let tree = repository();
    let commit = "cd repo; git add .; git -c user.name=a -c user.email=a@example.com commit -m a";
    shell(&tree, &format!("rm -r repo/.git; git init repo; {commit}"));
    tree.write(SETTINGS, "exceptions: [{rule: validation, reason: a}, {kind: Deployment, reason: b}]");
    expect(tree.run("validate repo/inner/web.yaml"), 0, "; 1 finding removed by exceptions");
    expect(tree.run("validate repo/inner/web.yaml --config-revision HEAD"), 1, MARK);
    expect(tree.run("validate repo/inner/web.yaml --config-revision nothing"), 2, "revision nothing");
    shell(&tree, &format!("({commit}); rm {SETTINGS}"));
    expect(
        tree.run("validate repo/inner/web.yaml --config-revision HEAD -o sarif"),
        0,
        "exceptions[1] removed 1 finding",
    );
    // An ignored link is the user's only while git does not track it.
    shell(&tree, "cd repo; ln -s ../outer result; echo result > .gitignore");
    expect(tree.run("validate repo/result"), 1, MARK);
    shell(&tree, "cd repo; git add -f result");
    expect(tree.run("validate repo/result"), 2, "leads outside");
}

#[test]
#[ignore = "needs git"]
fn tracked_path_cannot_shadow_revision() {
    let tree = repository();
    shell(&tree, "rm -r repo/.git; git init; git add repo; git -c user.name=a -c user.email=a@example.com commit -m a");
    shell(&tree, "git branch origin/base; mkdir origin; cp -r repo/app origin/base");
    expect(tree.run("validate repo/app --against origin/base"), 0, "valid");
    shell(&tree, "git add origin");
    expect(tree.run("validate repo/app --against origin/base"), 2, "both a path and a git revision");
    expect(tree.run("validate repo/app --against ./origin/base"), 0, "valid");
}

/// Each form must work inside the repository, which shows that kustomize does read the path.
#[test]
#[ignore = "needs Helm, kustomize"]
fn kustomizations_stay_inside() {
    let plugin = "apiVersion: builtin\nkind: PatchTransformer\nmetadata: {name: a}\npath: PLACE/web.yaml\n";
    let quote = "replacements: [{source: {name: a, fieldPath: data.a}, targets: [{select: {name: web}, fieldPaths: [metadata.name]}]}]";
    for form in [
        "resources: [PLACE]",
        "Re\u{17f}ources: [PLACE/web.yaml]",
        "resources: [web.yaml]\npatches: [{path: PLACE/web.yaml}]",
        &format!("resources: [web.yaml]\nconfigMapGenerator: [{{name: a, files: [a=PLACE/values.yaml]}}]\n{quote}"),
        "resources: [web.yaml]\ntransformers: [.plugins/a.yaml]",
        "resources: [web.yaml]\ntransformers: [.plugins]",
        &format!("resources: [web.yaml]\ntransformers: [{plugin:?}]"),
        "helmGlobals: {chartHome: PLACE}\nhelmCharts: [{name: chart}]",
        "HelmCharts: [{name: ../PLACE/chart}]",
        "helmCharts: [{name: web, valuesFile: PLACE/values.yaml}]",
        "helmCharts: [{name: web, additionalValuesFiles: [PLACE/values.yaml]}]",
    ] {
        let tree = repository();
        link(&tree, "repo/link", "outer");
        add_chart(&tree, "repo/app/charts/web");
        tree.write(SETTINGS, "units: [{path: app}]");
        tree.write("repo/app/.plugins/kustomization.yaml", "resources: [a.yaml]");
        for place in ["../inner", "../../outer", "../link", "../.git"] {
            tree.write("repo/app/kustomization.yaml", &form.replace("PLACE", place));
            tree.write("repo/app/.plugins/a.yaml", &plugin.replace("PLACE", place));
            println!("{place} in {form}");
            if place == "../inner" {
                expect(tree.run("validate --render repo/app"), 1, MARK);
            } else {
                expect(tree.run(CHECKS_ALONE), 1, "leads outside");
            }
        }
    }
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn text_is_no_flag_or_path() {
    let tree = repository();
    add_chart(&tree, "repo/app/charts/web");
    tree.write(SETTINGS, "units: [{path: app}]");
    for (text, words) in [
        ("helmCharts: [{name: web, RELEASENAME: --output-dir=written}]", "begins with a dash"),
        ("helmCharts: [{name: web, additionalValuesFiles: ['a,outer/values.yaml']}]", "has a comma"),
        (r#"{resources: [web.yaml], patches: [{path: "a\n/../../../outer/web.yaml"}]}"#, "line break"),
    ] {
        tree.write("repo/app/kustomization.yaml", text);
        expect(tree.run(CHECKS_ALONE), 1, words);
    }
    assert!(!tree.0.path().join("written").exists());
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn charts_stay_inside() {
    let tree = repository();
    add_chart(&tree, "repo/app");
    link(&tree, "repo/app/templates/a.yaml", "outer/web.yaml");
    expect(tree.run(CHECKS_ALONE), 0, "this link was left out");
    let dependency = ", dependencies: [{name: web, version: 1.0.0, repository: 'file://../../outer/chart'}]}";
    tree.write("repo/app/Chart.yaml", &CHART.replace('}', dependency));
    expect(tree.run(CHECKS_ALONE), 0, "the dependency web");
    expect(tree.run("validate --render repo/app --allow-read outer/chart"), 1, MARK);
    link(&tree, "repo/app/ci", "repo/inner/chart/templates");
    link(&tree, "repo/app/ci/a.yaml", "outer/values.yaml");
    expect(tree.run(CHECKS_ALONE), 1, "ci/a.yaml leads outside");
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn helm_downloads_no_schema() {
    let remote = TcpListener::bind("127.0.0.1:0").expect("a port");
    for keyword in ["$ref", "$schema", r"\u0024dynamicRef"] {
        let tree = repository();
        add_chart(&tree, "repo/app/charts/web");
        tree.write(SETTINGS, "units: [{path: app}, {path: app/charts/web}]");
        tree.write("repo/app/kustomization.yaml", "helmCharts: [{name: web}]");
        for name in ["a", "b"] {
            tree.write(&format!("{name}/Chart.yaml"), &CHART.replace("web", name));
        }
        tree.write("b/templates/b.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: b}}");
        tree.write(
            "b/values.schema.json",
            &format!(r#"{{"{keyword}": "http://{}/a"}}"#, remote.local_addr().expect("an address")),
        );
        shell(
            &tree,
            "to=repo/app/charts/web/charts; mkdir a/charts $to; tar czf a/charts/b.tgz b; tar czf $to/a.tgz a",
        );
        expect(tree.run(CHECKS_ALONE), 0, "4 valid, 0 invalid, 1 not fully checked");
    }
    assert!(remote.set_nonblocking(true).is_ok() && remote.accept().is_err());
}

/// Returns the command with a script in the place of kustomize.
fn with_renderer(tree: &Tree, line: &str, script: &str) -> Command {
    tree.write("repo/app/kustomization.yaml", "resources: [web.yaml]");
    tree.write("script", &format!("#!/bin/bash\n{script}"));
    // A file that this process has written may still be open in another test's child, and cannot be run then.
    shell(tree, "mkdir -p bin; cp script bin/kustomize; chmod +x bin/kustomize");
    let mut command = tree.command(line);
    command.env("PATH", format!("{}/bin:/usr/bin:/bin", tree.0.path().display()));
    command
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs Landlock, Helm, kustomize"]
fn renderers_are_confined() {
    let (tree, remote) = (repository(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    link(&tree, "repo/link", "outer");
    let script = format!(
        r#"for test in 'cat repo/inner/web.yaml' 'touch $TMPDIR/a' 'test "$TOKEN"' 'cat outer/web.yaml' \
            'cat repo/.git/web.yaml' 'touch repo/app/a' ': <> /dev/tcp/127.0.0.1/{}'
        do (eval "$test") &> /dev/null && name+=Y || name+=N; done
        echo "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: $name}}}}""#,
        remote.local_addr().expect("an address").port()
    );
    println!("this test needs Landlock, on Linux 6.7 or later");
    for (line, expected) in [("validate --render repo/app", "YYNNNNN"), (CHECKS_ALONE, "YYYYYYY")] {
        expect(said(with_renderer(&tree, line, &script).env("TOKEN", "a")), 1, expected);
    }
    expect(
        said(&mut with_renderer(&tree, "validate --render repo/app", "cat outer/web.yaml")),
        1,
        "--confine-renderers=false",
    );
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn children_end_with_the_renderer() {
    let (tree, child) = (repository(), "exec 9> lock; flock 9; sleep 600 & touch started; cat repo/app/web.yaml");
    expect(said(&mut with_renderer(&tree, CHECKS_ALONE, child)), 0, "1 valid");
    shell(&tree, "flock -w 300 lock true");

    let started = tree.0.path().join("started");
    fs::remove_file(&started).expect("it has run");
    let mut command = with_renderer(&tree, CHECKS_ALONE, &format!("{child}; wait"));
    let mut validate = command.env("TMPDIR", tree.0.path()).stdout(Stdio::null()).spawn().expect("started");
    while !started.exists() && validate.try_wait().expect("a status").is_none() {
        thread::sleep(Duration::from_millis(20));
    }
    validate.kill().expect("killed");
    assert_eq!(validate.wait().expect("ended").code(), None);
    shell(&tree, "flock -w 300 lock true");
}

#[test]
#[ignore = "needs Helm, kustomize, kubectl"]
fn kubectl_renders_while_confined() {
    let tree = repository();
    shell(&tree, r#"mkdir bin; ln -s "$(command -v kubectl)" bin"#);
    expect(said(tree.command("validate --render repo/inner").env("PATH", tree.0.path().join("bin"))), 1, MARK);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs kustomize"]
fn downloads_are_confined() {
    let tree = Tree::new("\n== a/kustomization.yaml\nhelmCharts: [{name: a, repo: 'https://example.invalid'}]");
    let script = format!("cat {}/a/kustomization.yaml >&2; exit 1", tree.0.path().display());
    let mut command = with_renderer(&tree, "validate --render a --pull-charts", &script);
    shell(&tree, "mv bin/kustomize bin/helm; printf '#!/bin/sh\n' > bin/kustomize; chmod +x bin/kustomize");
    expect(said(&mut command), 1, "Permission denied");
}
