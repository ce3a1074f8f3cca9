//! Encryption at rest: on-disk data, which keys decrypt it, and KMS plugin outages.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Server, crd};
use serde_json::{Value, json};

use crate::reloads::{reloads, replace};

#[path = "../../../crates/io/storage/tests/integration/encrypt/plugin.rs"]
#[allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "made for the storage's own tests")]
pub(crate) mod plugin;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";
const WIDGETS: &str = "/apis/crypt.example.dev/v1/namespaces/default/widgets";
/// `plain as day` in base64, as it appears in a Secret's JSON.
const MARK: &str = "cGxhaW4gYXMgZGF5";

/// A server and its encryption configuration file.
struct Encrypted {
    server: Server,
    file: PathBuf,
}

impl Encrypted {
    fn start(rules: &[(&str, &str)]) -> Encrypted {
        Self::start_with(&[], rules)
    }

    fn start_with(arguments: &[&str], rules: &[(&str, &str)]) -> Encrypted {
        let mut server = Server::prepare();
        server.set_version("1.36"); // later releases word the errors of unreadable objects differently
        let file = server.dir().join("encryption.yaml");
        let own = format!("--encryption-provider-config={}", file.display());
        server.set_arguments(&[&[own.as_str()], arguments].concat());
        let mut encrypted = Encrypted { server, file };
        encrypted.configure(rules);
        encrypted.server.run();
        encrypted
    }

    fn configure(&mut self, rules: &[(&str, &str)]) {
        let mut text = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n".to_owned();
        for (resources, providers) in rules {
            text += &format!("- resources: [{resources}]\n  providers: [{providers}]\n");
        }
        replace(&self.file, &text);
    }

    fn restart(&mut self, rules: &[(&str, &str)]) {
        self.server.kill();
        self.configure(rules);
        self.server.run();
    }

    fn create(&self, path: &str, object: &Value) -> Value {
        let reply = self.server.request("POST", path, Some(object));
        assert_eq!(reply.status, 201, "{}", reply.text());
        reply.json()
    }

    fn read(&self, path: &str) -> (u16, Value) {
        let reply = self.server.request("GET", path, None);
        (reply.status, reply.json())
    }

    /// Returns whether these bytes appear anywhere in the data directory.
    fn on_disk(&self, text: &str) -> bool {
        found_below(&self.server.data(), text.as_bytes())
    }
}

fn found_below(folder: &Path, text: &[u8]) -> bool {
    fs::read_dir(folder).expect("a folder").any(|entry| {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            return found_below(&path, text);
        }
        fs::read(&path).expect("a file").windows(text.len()).any(|part| part == text)
    })
}

/// Builds a provider whose 32-byte keys each repeat their one-letter name.
fn key(provider: &str, letters: &[char]) -> String {
    let secret = |letter: &char| STANDARD.encode(letter.to_string().repeat(32));
    let keys: Vec<String> = letters.iter().map(|l| format!("{{name: {l}, secret: {}}}", secret(l))).collect();
    format!("{{{provider}: {{keys: [{}]}}}}", keys.join(", "))
}

fn secret(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"k": MARK}})
}

fn widget(name: &str, text: &str) -> Value {
    json!({"apiVersion": "crypt.example.dev/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {"text": text}})
}

fn definition() -> Value {
    let schema = crd::spec_schema(json!({"text": {"type": "string"}}));
    crd::definition("widgets.crypt.example.dev", "Widget", "Namespaced", &[crd::version("v1", true, schema)])
}

#[test]
fn what_the_rules_name_is_not_on_the_disk_in_the_clear() {
    let (a, b) = (key("aescbc", &['a']), key("secretbox", &['b']));
    let encrypted = Encrypted::start(&[("secrets", &a), ("'*.crypt.example.dev'", &b)]);
    encrypted.create(SECRETS, &secret("one"));
    encrypted.create(CONFIGMAPS, &json!({"metadata": {"name": "open"}, "data": {"k": "for all to see"}}));
    encrypted.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition());
    encrypted.create(WIDGETS, &widget("w", "a trade secret"));
    assert!(encrypted.on_disk("for all to see"), "the search finds what is there");
    assert!(encrypted.on_disk("k8s:enc:aescbc:v1:a:") && encrypted.on_disk("k8s:enc:secretbox:v1:b:"));
    assert!(!encrypted.on_disk(MARK) && !encrypted.on_disk("a trade secret"));
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")).1["data"]["k"], MARK);
    assert_eq!(encrypted.read(&format!("{WIDGETS}/w")).1["spec"]["text"], "a trade secret");
}

#[test]
fn keys_rotate_over_restarts_and_a_write_without_a_change_takes_the_new_one() {
    let mut encrypted = Encrypted::start(&[("secrets", "{identity: {}}")]);
    let first = encrypted.create(SECRETS, &secret("one"));
    encrypted.create(SECRETS, &secret("two"));
    assert!(encrypted.on_disk(MARK), "identity writes in the clear");
    let put = |encrypted: &Encrypted, object: &Value| {
        let reply = encrypted.server.request("PUT", &format!("{SECRETS}/one"), Some(object));
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.json()
    };
    assert_eq!(put(&encrypted, &first), first, "nothing to write");
    // Add a key, with plaintext still readable: a no-op update encrypts the object.
    encrypted.restart(&[("secrets", &format!("{}, {{identity: {{}}}}", key("aesgcm", &['a'])))]);
    let second = put(&encrypted, &first);
    assert_ne!(second["metadata"]["resourceVersion"], first["metadata"]["resourceVersion"]);
    assert_eq!(put(&encrypted, &second), second, "written once");
    // A new key before the old one, and then alone.
    encrypted.restart(&[("secrets", &format!("{}, {{identity: {{}}}}", key("aesgcm", &['b', 'a'])))]);
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")), (200, second.clone()));
    let third = put(&encrypted, &second);
    assert_ne!(third, second);
    encrypted.restart(&[("secrets", &key("aesgcm", &['b']))]);
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")), (200, third));
    // The other secret was never rewritten: only it is unreadable, and a list identifies it.
    let (status, error) = encrypted.read(&format!("{SECRETS}/two"));
    let starts = |error: &Value, text: &str| error["message"].as_str().is_some_and(|found| found.starts_with(text));
    assert!(status == 500 && starts(&error, "Internal error occurred: no matching prefix found: "), "{error}");
    let (status, error) = encrypted.read(SECRETS);
    let text =
        "Internal error occurred: unable to transform key \"/registry/secrets/default/two\": no matching prefix found";
    assert!(status == 500 && starts(&error, text), "{error}");
    assert_eq!(encrypted.read("/api/v1/namespaces/kube-system/secrets").0, 200, "others are not harmed");
}

#[test]
fn name_with_a_final_dot_encrypts_and_still_reads_plaintext() {
    let mut encrypted = Encrypted::start(&[("secrets", "{identity: {}}")]);
    encrypted.create(SECRETS, &secret("one"));
    encrypted.restart(&[("secrets.", &key("aesgcm", &['a']))]);
    encrypted.create(SECRETS, &secret("two"));
    assert!(encrypted.on_disk("k8s:enc:aesgcm:v1:a:"));
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")).1["data"]["k"], MARK);
}

#[test]
fn key_removed_too_early_is_noticed_at_once() {
    let following = ["--encryption-provider-config-automatic-reload=true"];
    let mut encrypted = Encrypted::start_with(&following, &[("secrets", &key("aesgcm", &['a']))]);
    encrypted.create(SECRETS, &secret("one"));
    for (letters, status) in [(&['b'][..], 500), (&['b', 'a'], 200)] {
        encrypted.configure(&[("secrets", &key("aesgcm", letters))]);
        encrypted.server.in_the_end("the new keys", || encrypted.read(&format!("{SECRETS}/one")).0 == status);
    }
}

#[test]
#[ignore = "slow"]
fn keys_rotate_while_the_server_runs_and_a_wrong_file_changes_nothing() {
    let following = ["--encryption-provider-config-automatic-reload=true"];
    let mut encrypted = Encrypted::start_with(&following, &[("secrets", &key("aesgcm", &['a']))]);
    encrypted.create(SECRETS, &secret("one"));
    let (short, unknown) = ("{aesgcm: {keys: [{name: s, secret: c2hvcnQ=}]}}", "{rot13: {}}");
    for (number, wrong) in [short, unknown].iter().enumerate() {
        encrypted.configure(&[("secrets", wrong)]);
        let server = &encrypted.server;
        server.in_the_end(wrong, || reloads(server, "encryption", "failure") > number as f64);
        encrypted.create(SECRETS, &secret(&format!("wrong-{number}")));
        assert_eq!(encrypted.read(&format!("{SECRETS}/one")).1["data"]["k"], MARK, "the old one counts");
    }
    assert_eq!(reloads(&encrypted.server, "encryption", "success"), 0.0);
    let names = ["one", "wrong-0", "wrong-1"];
    let rewrite = |encrypted: &Encrypted| {
        for path in names.map(|name| format!("{SECRETS}/{name}")) {
            let reply = encrypted.server.request("PUT", &path, Some(&encrypted.read(&path).1));
            assert_eq!(reply.status, 200, "{}", reply.text());
        }
    };
    // The new key goes after the old one, then before it, then alone. The process may die at any point.
    for (number, pair) in ['a', 'b', 'c', 'd'].windows(2).enumerate() {
        let [old, new] = [pair[0], pair[1]];
        for (step, letters) in [vec![old, new], vec![new, old], vec![new]].iter().enumerate() {
            if step == 2 {
                rewrite(&encrypted);
            }
            let before = reloads(&encrypted.server, "encryption", "success");
            encrypted.configure(&[("secrets", &key("aesgcm", letters))]);
            if (number, step) == (1, 1) {
                encrypted.server.kill();
                encrypted.server.run();
            } else {
                let server = &encrypted.server;
                server.in_the_end("the new keys", || reloads(server, "encryption", "success") > before);
            }
            for name in names {
                assert_eq!(encrypted.read(&format!("{SECRETS}/{name}")).1["data"]["k"], MARK, "{name} {letters:?}");
            }
        }
        assert!(encrypted.on_disk(&format!("k8s:enc:aesgcm:v1:{new}:")));
    }
    encrypted.server.kill();
    encrypted.server.run();
    assert_eq!(encrypted.read(SECRETS).0, 200);
}

#[test]
fn a_file_that_is_wrong_is_refused() {
    let mut server = Server::prepare();
    let file = server.dir().join("encryption.yaml");
    fs::write(&file, "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n").expect("written");
    server.set_arguments(&[&format!("--encryption-provider-config={}", file.display())]);
    let said = server.run_in_vain();
    assert!(said.contains("resources: Required value: at least one resources is required"), "{said}");
}

#[test]
#[ignore = "slow"]
fn reloads_move_from_kms_v1_to_v2() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("kms.sock");
    let plugin = runtime.block_on(async { plugin::Plugin::start(&socket) });
    let [v1, v2] = ["v1", "v2"].map(|version| {
        format!(
            "{{kms: {{apiVersion: {version}, name: {version}, endpoint: 'unix://{}', timeout: 10s}}}}",
            socket.display()
        )
    });
    let flags = ["--encryption-provider-config-automatic-reload=true", "--feature-gates=KMSv1=true"];
    let mut encrypted = Encrypted::start_with(&flags, &[("secrets", &v1)]);
    encrypted.create(SECRETS, &secret("one"));
    let is_ready = |encrypted: &Encrypted| encrypted.server.request("GET", "/readyz/kms-providers", None).status == 200;
    plugin.set(plugin::Mood::Refusing);
    encrypted.server.in_the_end("the failure is noticed", || !is_ready(&encrypted));
    plugin.set(plugin::Mood::Well);
    encrypted.server.in_the_end("the recovery is noticed", || is_ready(&encrypted));

    let one = format!("{SECRETS}/one");
    for (done, providers) in [format!("{v2}, {v1}"), v2].iter().enumerate() {
        encrypted.configure(&[("secrets", providers)]);
        encrypted.server.in_the_end("the reload", || reloads(&encrypted.server, "encryption", "success") > done as f64);
        assert_eq!(encrypted.server.request("PUT", &one, Some(&encrypted.read(&one).1)).status, 200);
    }
    let seeds = "apiserver_envelope_encryption_kms_operations_latency_seconds_count{grpc_status_code=\"OK\",\
                 method_name=\"/v2.KeyManagementService/Encrypt\",provider_name=\"v2\"}";
    assert_eq!(encrypted.server.metric(seeds), 1.0, "an unchanged provider keeps its client");
    encrypted.server.kill();
    encrypted.server.run();
    assert_eq!(encrypted.read(&one).1["data"]["k"], MARK);
}

#[test]
#[ignore = "slow"]
fn a_kms_plugin_sees_no_value_and_may_be_away() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("kms.sock");
    let start = || {
        let _in_runtime = runtime.enter();
        plugin::Plugin::start(&socket)
    };
    let plugin = start();
    let provider =
        format!("{{kms: {{apiVersion: v2, name: vault, endpoint: 'unix://{}', timeout: 10s}}}}", socket.display());
    let rules = [("secrets", provider.as_str())];
    let mut encrypted = Encrypted::start(&rules);
    encrypted.create(SECRETS, &secret("one"));
    assert!(encrypted.on_disk("k8s:enc:kms:v2:vault:") && !encrypted.on_disk(MARK));
    let series = "apiserver_storage_transformation_operations_total{resource=\"secrets\",status=\"OK\",\
                  transformation_type=\"to_storage\",transformer_prefix=\"k8s:enc:kms:v2:vault:\"}";
    assert_eq!(encrypted.server.metric(series) as u64, 1);
    let series = "apiserver_envelope_encryption_kms_operations_latency_seconds_count{grpc_status_code=\"OK\",\
                  method_name=\"/v2.KeyManagementService/Encrypt\",provider_name=\"vault\"}";
    assert_eq!(encrypted.server.metric(series) as u64, 1);
    assert!(plugin.state().seen.iter().all(|seen| seen.len() == 32), "seeds alone");
    assert_eq!(encrypted.server.request("GET", "/readyz/kms-providers", None).text(), "ok");
    assert_eq!(encrypted.server.request("GET", "/livez/kms-providers", None).status, 404, "no reason to restart");
    // Without the plugin, the server starts but is not ready, and reports what it cannot read.
    drop(plugin);
    fs::remove_file(&socket).expect("removed");
    encrypted.server.kill();
    encrypted.server.run_until(|line| line.contains("serving"));
    let readyz = encrypted.server.request("GET", "/readyz", None);
    assert!(readyz.status == 500 && readyz.text().contains("[-]kms-providers failed"), "{}", readyz.text());
    let cause = encrypted.server.request("GET", "/readyz/kms-providers", None).text();
    assert!(cause.contains("error: kms-provider-0: ") && cause.contains("rpc error: code = Unavailable"), "{cause}");
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")).0, 500);
    assert_eq!(encrypted.read("/api/v1/namespaces/default").0, 200);
    let refused = encrypted.server.request("POST", SECRETS, Some(&secret("two")));
    assert!(refused.status >= 500, "{}", refused.text());
    assert!(!encrypted.server.log().lines().any(|line| line == "ready"));
    // The plugin is back: the server recovers without a restart.
    let _plugin = start();
    let since = Instant::now();
    while encrypted.read(&format!("{SECRETS}/one")).0 != 200 || encrypted.read("/readyz").0 != 200 {
        assert!(since.elapsed() < Duration::from_secs(180), "{}", encrypted.server.log());
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(encrypted.read(&format!("{SECRETS}/one")).1["data"]["k"], MARK);
    encrypted.create(SECRETS, &secret("two"));
}

#[test]
fn data_keys_are_counted_when_they_are_made_and_when_they_are_not_known() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("kms.sock");
    let plugin = {
        let _in_runtime = runtime.enter();
        plugin::Plugin::start(&socket)
    };
    let provider = |protocol: &str| {
        format!(
            "{{kms: {{apiVersion: {protocol}, name: vault, endpoint: 'unix://{}', timeout: 10s}}}}",
            socket.display()
        )
    };
    // Key generations, generation failures and cache misses.
    let counted = |encrypted: &Encrypted| {
        let names = [
            "data_key_generation_duration_seconds_count",
            "data_key_generation_failures_total",
            "envelope_transformation_cache_misses_total",
        ];
        names.map(|name| encrypted.server.metric(&format!("apiserver_storage_{name}")) as u64)
    };
    // KMS v2 uses one seed per startup; v1 uses one key per value.
    for (protocol, written, restarted) in [("v2", [1, 0, 0], [1, 0, 1]), ("v1", [2, 0, 0], [0, 0, 2])] {
        let provider = provider(protocol);
        let rules = [("secrets", provider.as_str())];
        let mut encrypted = Encrypted::start_with(&["--feature-gates=KMSv1=true"], &rules);
        encrypted.create(SECRETS, &secret("one"));
        encrypted.create(SECRETS, &secret("two"));
        assert_eq!(encrypted.read(SECRETS).0, 200);
        assert_eq!(counted(&encrypted), written, "{protocol}");
        encrypted.restart(&rules);
        assert_eq!(encrypted.read(SECRETS).1["items"].as_array().map(Vec::len), Some(2));
        assert_eq!(counted(&encrypted), restarted, "{protocol}");
        if protocol == "v1" {
            // A key is generated before the plugin rejects it.
            plugin.set(plugin::Mood::Refusing);
            let refused = encrypted.server.request("POST", SECRETS, Some(&secret("three")));
            assert!(refused.status >= 500, "{}", refused.text());
            assert_eq!(counted(&encrypted), [1, 0, 2]);
        }
    }
}
