//! `helm pull` and `--cache`, against a chart repository and an OCI registry on loopback.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    process::Command,
    sync::mpsc,
    thread,
};

use integration_tests::isolated;
use serde_json::json;

use super::{
    releases::{RENDER, object, release, shop},
    tree::{Tree, said},
};

const SOURCES: &str = "source.toolkit.fluxcd.io/v1";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const FROM_REPOSITORY: &str = "chart: web, version: 1.0.0, sourceRef: {kind: HelmRepository, name: web}";

/// Serves one chart in both protocols.
struct Charts {
    address: String,
    digest: String,
    requests: mpsc::Receiver<String>,
}

fn digest(content: &[u8]) -> String {
    let suite = rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().expect("of TLS 1.3");
    let sum = suite.common.hash_provider.hash(content);
    sum.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

impl Charts {
    /// The chart has this many replicas by default.
    fn serve(size: i32) -> Charts {
        let tree = shop();
        tree.write(".web/values.yaml", &format!("web: {{size: {size}}}"));
        assert_eq!(said(isolated("helm").args(["package", ".web"]).current_dir(&tree.0)).0, 0);
        let archive = fs::read(tree.0.path().join("web-1.0.0.tgz")).expect("the archive");
        // Every server claims the same digest in its index.
        let about = json!({"apiVersion": "v2", "name": "web", "version": "1.0.0", "urls": ["web.tgz"], "digest": "0".repeat(64)});
        let config = about.to_string().into_bytes();
        let blob = |kind: &str, content: &[u8]| json!({"mediaType": format!("application/vnd.cncf.helm.{kind}"), "digest": digest(content), "size": content.len()});
        let (head, layer) = (blob("config.v1+json", &config), blob("chart.content.v1.tar+gzip", &archive));
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": head, "layers": [layer]}).to_string();
        let (listener, (log, requests)) = (TcpListener::bind("127.0.0.1:0").expect("a port"), mpsc::channel());
        let address = listener.local_addr().expect("an address").to_string();
        let charts = Charts { address, digest: digest(manifest.as_bytes()), requests };
        let files = [
            ("/index.yaml", json!({"apiVersion": "v1", "entries": {"web": [about]}}).to_string().into_bytes()),
            ("/web.tgz", archive),
            ("/config", config),
            ("/v2/web/manifests/1.0.0", manifest.into_bytes()),
            ("/v2/web/tags/list", br#"{"tags": ["1.0.0"]}"#.to_vec()),
        ];
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let request: String = lines.take_while(|line| !line.is_empty()).collect();
                let path = request.split([' ', '?']).nth(1).unwrap_or_default();
                let found = files.iter().find(|(name, content)| *name == path || path.ends_with(&digest(content)));
                let (status, body) = found.map_or((404, &[][..]), |(_, content)| (200, content));
                let head = format!(
                    "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Type: {MANIFEST}\r\n\
                     Docker-Content-Digest: {}\r\nContent-Length: {}\r\n\r\n",
                    digest(body),
                    body.len()
                );
                let _ = log.send(path.to_owned());
                let _ =
                    stream.write_all(&[head.as_bytes(), if request.starts_with("HEAD") { &[] } else { body }].concat());
            }
        });
        charts
    }

    fn was_asked(&self) -> bool {
        self.requests.try_iter().count() > 0
    }

    fn repository(&self) -> String {
        object(SOURCES, "HelmRepository", &format!("spec: {{url: 'http://{}'}}", self.address))
    }
}

#[track_caller]
fn pulls(tree: &Tree, expected: &[&str]) {
    tree.finds(&format!("{RENDER} --cache=.cache --pull-charts"), expected);
}

#[test]
#[ignore = "needs Helm"]
fn pulled_once_and_only_if_asked() {
    let (tree, charts, cached) = (shop(), Charts::serve(-1), format!("{RENDER} --cache=.cache"));
    tree.write("a.yaml", &release(&format!("chart: {{spec: {{{FROM_REPOSITORY}}}}}")));
    tree.write("source.yaml", &charts.repository());
    assert_eq!(tree.finds(&cached, &["a.yaml:1 unchecked: --pull-charts"])["summary"]["notFullyChecked"], 1);
    tree.write(".kube-apiserver-validate.yaml", "flags: {pull-charts: true}");
    assert_eq!(tree.run("validate --render").0, 2);
    assert!(!charts.was_asked());

    let refused = ["a.yaml:null error: -1"];
    tree.write(".kube-apiserver-validate.yaml", "flags: {cache: .cache}");
    tree.finds(&format!("{RENDER} --pull-charts"), &refused);
    assert!(!tree.0.path().join(".cache").exists());
    pulls(&tree, &refused);
    assert!(charts.was_asked());
    pulls(&tree, &refused);
    tree.finds(&cached, &refused);
    assert!(!charts.was_asked());

    for entry in fs::read_dir(tree.0.path().join(".cache")).expect("the cache").flatten() {
        fs::write(entry.path(), "damaged").expect("written");
    }
    tree.finds(&cached, &["a.yaml:1 unchecked: cannot be read"]);
    pulls(&tree, &refused);
}

#[test]
#[ignore = "needs Helm"]
fn servers_share_no_entry() {
    let (tree, one, other) = (shop(), Charts::serve(-1), Charts::serve(-2));
    tree.write("a.yaml", &release("chartRef: {kind: HelmChart, name: web}"));
    tree.write("chart.yaml", &object(SOURCES, "HelmChart", &format!("spec: {{{FROM_REPOSITORY}}}")));
    for (charts, size) in [(&one, -1), (&other, -2), (&one, -1)] {
        tree.write("source.yaml", &charts.repository());
        pulls(&tree, &[&format!("a.yaml:null error: {size}")]);
    }
    for name in ["--help", "../web"] {
        tree.write("a.yaml", &release(&format!("chart: {{spec: {{{}}}}}", FROM_REPOSITORY.replacen("web", name, 1))));
        pulls(&tree, &["a.yaml:1 unchecked: no known address"]);
    }
}

#[test]
#[ignore = "needs Helm"]
fn registry_gives_tags_ranges_and_digests() {
    let (tree, charts, refused) = (shop(), Charts::serve(1), "a.yaml:null error: -3");
    tree.write("a.yaml", &release("chartRef: {kind: OCIRepository, name: web}, values: {web: {size: -3}}"));
    for (reference, expected) in [
        ("tag: 1.0.0", refused),
        ("tag: 2.0.0, semver: 1.x", refused),
        (&format!("tag: 2.0.0, digest: '{}'", charts.digest), refused),
        ("tag: 2.0.0", "a.yaml:1 error: cannot be pulled"),
        ("tag: latest", "a.yaml:1 unchecked: cannot be pulled"),
    ] {
        let spec = format!("spec: {{url: 'oci://{}/web', insecure: true, ref: {{{reference}}}}}", charts.address);
        tree.write("source.yaml", &object(SOURCES, "OCIRepository", &spec));
        pulls(&tree, &[expected]);
    }
}

#[test]
#[ignore = "needs Helm"]
fn other_tools_get_remote_charts() {
    let (tree, charts) = (shop(), Charts::serve(-1));
    let url = format!("'http://{}'", charts.address);
    let source = format!("repoURL: {url}, chart: web, targetRevision: 1.0.0, helm: {{valueFiles: [small.yaml]}}");
    tree.write("a.yaml", &object("argoproj.io/v1alpha1", "Application", &format!("spec: {{source: {{{source}}}}}")));
    pulls(&tree, &["a.yaml:null error: -9"]);
    let (tree, dependency) = (shop(), format!("name: web, version: 1.0.0, repository: {url}"));
    tree.write(
        "a/Chart.yaml",
        &format!("{{apiVersion: v2, name: a, version: 1.0.0, dependencies: [{{{dependency}}}]}}"),
    );
    tree.write("b/kustomization.yaml", &format!("helmCharts: [{{name: web, version: 1.0.0, repo: {url}}}]"));
    pulls(&tree, &["a/Chart.yaml:null error: -1", "b/kustomization.yaml:null error: -1"]);
}

#[test]
#[ignore = "needs Helm"]
fn archive_has_no_links() {
    let tree = shop();
    tree.write(".private", "{{ fail `it was read` }}");
    std::os::unix::fs::symlink(tree.0.path().join(".private"), tree.0.path().join(".web/templates/a.yaml"))
        .expect("a link");
    assert_eq!(said(Command::new("tar").args(["czf", "web.tgz", ".web"]).current_dir(&tree.0)).0, 0);
    tree.write("a.yaml", &super::releases::local("values: {web: {size: -1}}").replace(".web", "web.tgz"));
    tree.finds(RENDER, &["a.yaml:null error: -1"]);
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn failed_pull_is_an_error() {
    let (tree, charts) = (shop(), Charts::serve(1));
    let (url, chart) = (format!("'http://{}'", charts.address), "name: wbe, version: 1.0.0");
    tree.write(
        "a/Chart.yaml",
        &format!("{{apiVersion: v2, {chart}, dependencies: [{{{chart}, repository: {url}}}]}}").replacen("wbe", "a", 1),
    );
    tree.write("b/kustomization.yaml", &format!("helmCharts: [{{{chart}, repo: {url}}}]"));
    let source = format!("spec: {{source: {{repoURL: {url}, chart: wbe, targetRevision: 1.0.0}}}}");
    tree.write("c.yaml", &object("argoproj.io/v1alpha1", "Application", &source));
    tree.write("d.yaml", &release(&format!("chart: {{spec: {{{}}}}}", FROM_REPOSITORY.replacen("web", "wbe", 1))));
    for (options, of_release) in
        [("url:", "d.yaml:1 error: pulled"), ("secretRef: {name: a}, url:", "d.yaml:1 unchecked: pulled")]
    {
        tree.write("source.yaml", &charts.repository().replace("url:", options));
        pulls(
            &tree,
            &[
                "a/Chart.yaml:null error: pulled",
                "b/kustomization.yaml:null error: pulled",
                "c.yaml:1 error: pulled",
                of_release,
            ],
        );
    }
    tree.write(".kube-apiserver-validate.yaml", "exceptions: [{rule: render, reason: The charts are private.}]");
    pulls(&tree, &[]);
}
