//! Configuration files as operators have them: what upstream starts with works, a mistake is named by file and line,
//! and no secret is shown.

use std::path::Path;

use integration_tests::{Server, raw};
use serde_json::json;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZg==";
const ADMISSION: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n";
const SECURITY: &str = "apiVersion: pod-security.admission.config.k8s.io/v1alpha1, kind: PodSecurityConfiguration";

/// Writes a file as Windows PowerShell does, and returns its path.
fn write(dir: &Path, name: &str, text: &str) -> String {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(dir.join(name), bytes).expect("written");
    dir.join(name).display().to_string()
}

fn encryption(key: &str) -> String {
    format!("resources:\n- resources: [secrets, widgets]\n  providers: [{{aescbc: {{keys: [{{name: k, {key}}}]}}}}]\n")
}

/// Writes an admission file with its plugins' files, and returns its path.
fn admission(dir: &Path) -> String {
    std::fs::create_dir(dir.join("static")).expect("made");
    let policy = "# title\n---\napiVersion: admissionregistration.k8s.io/v1\nkind: ValidatingAdmissionPolicy\n\
        metadata: {name: p.static.k8s.io}\nspec: {validations: [{expression: \"request.name != 'bad'\"}], \
        matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], \
        resources: [configmaps]}]}}\n---\n\
        apiVersion: admissionregistration.k8s.io/v1\nkind: ValidatingAdmissionPolicyBinding\n\
        metadata: {name: b.static.k8s.io}\nspec: {policyName: p.static.k8s.io, validationActions: [Deny]}\n";
    std::fs::write(dir.join("static/policy.yaml"), policy.replace('\n', "\r")).expect("written");
    write(dir, "static/other.yaml.txt", "a: b");
    write(dir, "selectors.yaml", "PodNodeSelectorPluginConfig:\n  clusterDefaultNodeSelector: pool=apps\n  other:\n");
    write(dir, "hook.conf", "users:\n- name: '*'\n  user: {tokenfile: /t, token:hunter}\n");
    let dir_name = dir.display();
    let plugins = format!(
        "- {{name: PodSecurity, configuration: {{{SECURITY}, defaults: {{enforce: baseline, warn: ''}}}}}}\n\
         - {{name: PodSecurity, configuration: {{{SECURITY}}}}}\n\
         - {{name: PodSecurityPolicy, path: absent}}\n\
         - {{name: PodNodeSelector, path: selectors.yaml}}\n\
         - {{name: ValidatingAdmissionPolicy, configuration: {{apiVersion: apiserver.config.k8s.io/v1, \
           kind: ValidatingAdmissionPolicyConfiguration, staticManifestsDir: {dir_name}/static}}}}\n\
         - {{name: ValidatingAdmissionWebhook, configuration: {{apiVersion: apiserver.config.k8s.io/v1, \
           kind: WebhookAdmissionConfiguration, kubeConfigFile: {dir_name}/hook.conf}}}}\n"
    );
    write(dir, "admission.yaml", &format!("{ADMISSION}{plugins}"))
}

#[test]
fn lenient_files_apply_and_warn() {
    let mut server = Server::prepare();
    let dir = server.dir().to_owned();
    let at_rest = format!("apiVersion: v1\nkind: EncryptionConfig\n{}", encryption(&format!("secret: {KEY}")));
    let audit = "apiVersion: audit.k8s.io/v1\nrules:\n- level: Metadata\n  user: [a]\n  verbs: [GET]\n---\nrules: []\n";
    server.add_tokens("zoetoken,zoe,7,dev,qa\n");
    write(&dir, "tokens.csv", &std::fs::read_to_string(dir.join("tokens.csv")).expect("text"));
    server.set_arguments(&[
        &format!("--admission-control-config-file={}", admission(&dir)),
        &format!("--encryption-provider-config={}", write(&dir, "at-rest.yaml", &at_rest)),
        &format!("--audit-policy-file={}", write(&dir, "audit.yaml", audit)),
        "--enable-admission-plugins=PodNodeSelector",
        "--disable-admission-plugins=ServiceAccount",
        "--feature-gates=ManifestBasedAdmissionControlConfig=true",
        "--service-account-jwks-uri=https://user:hunter@localhost/keys",
    ]);
    server.run();

    let pods = "/api/v1/namespaces/default/pods?dryRun=All";
    let containers = json!([{"name": "c", "image": "i"}]);
    let pod = |host: bool| json!({"metadata": {"name": "p"}, "spec": {"hostNetwork": host, "containers": containers}});
    assert_eq!(server.request("POST", pods, Some(&pod(true))).status, 403);
    assert_eq!(server.made(pods, pod(false))["spec"]["nodeSelector"], json!({"pool": "apps"}));
    assert_eq!(server.request("POST", MAPS, Some(&json!({"metadata": {"name": "bad"}}))).status, 422);
    assert_eq!(server.ask("zoetoken", "GET", "/version", None).status, 200);
    let log = server.log();
    for warning in [
        "admission.yaml: line 5: only the first entry for PodSecurity counts",
        "admission.yaml: line 6: unknown plugin \"PodSecurityPolicy\" is ignored",
        "other.yaml.txt: ignored",
        "hook.conf: line 3: unknown field \"users[0].user.tokenfile\" is ignored; did you mean \"tokenFile\"?",
        "at-rest.yaml: line 4: nothing is encrypted here: there is no resource \"widgets\"",
        "audit.yaml: line 4: unknown field \"rules[0].user\" is ignored; did you mean \"users\"?",
        "audit.yaml: line 5: no request has the verb \"GET\"",
        "audit.yaml: line 7: only the first YAML document is read",
        "columns after the fourth are ignored",
    ] {
        assert!(log.contains(warning), "{warning}\n{log}");
    }
    let pages = ["/flagz", "/debug/pprof/cmdline"].map(|path| server.request("GET", path, None).text());
    assert!(pages.iter().all(|page| page.contains("https://user:xxxxx@localhost/keys")), "{pages:?}");
    assert!(["hunter", KEY, "zoetoken"].iter().all(|secret| !log.contains(secret)), "{log}");
    lossy_bodies_warn(&server);
}

fn lossy_bodies_warn(server: &Server) {
    let send = |target: &str, media: &str, body: &[u8]| {
        let head = format!(
            "{target} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\
             Content-Type: application/{media}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        raw(server.port(), &[head.as_bytes(), body].concat()).expect("a reply")
    };
    let check = |target: &str, media: &str, body: &[u8], expect: &str| {
        let reply = send(target, media, body);
        assert!(reply.status < 300, "{target}: {}", reply.text());
        assert!(
            reply.headers.iter().any(|(name, text)| name == "warning" && text.contains(expect)),
            "{target} {media}"
        );
    };
    let one = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {on: b}}\n---\n";
    let two = format!("{one}metadata: {{name: b}}\n");
    for (target, media, body) in [
        (format!("POST {MAPS}?fieldValidation=Ignore"), "yaml", &*two),
        (format!("PUT {MAPS}/a"), "yaml", &two),
        (format!("PATCH {MAPS}/a?fieldManager=m"), "apply-patch+yaml", &two),
        (format!("DELETE {MAPS}/a"), "yaml", "{}\n---\ndryRun: [All]"),
    ] {
        let reply = send(&target, media, body.as_bytes());
        assert!(reply.status == 400 && reply.text().contains("line 3: text follows"), "{target}: {}", reply.text());
    }
    check(&format!("POST {MAPS}"), "yaml", one.as_bytes(), "line 1: the unquoted key on");
    check(&format!("PATCH {MAPS}/a?fieldManager=m"), "apply-patch+yaml", one.as_bytes(), "line 1: the unquoted key on");
    let latin = b"{\"metadata\": {\"name\": \"a\"}, \"data\": {\"a\": \"caf\xe9\"}}";
    check(&format!("PUT {MAPS}/a"), "json", latin, "not valid UTF-8");
    check(&format!("PATCH {MAPS}/a"), "merge-patch+json", latin, "not valid UTF-8");
}

#[test]
fn strict_files_refuse_without_secrets() {
    let check = |flag: &str, text: &str, expect: &str| {
        let mut server = Server::prepare();
        let file = write(server.dir(), "file.yaml", text);
        server.set_arguments(&[&format!("--{flag}={file}"), "--enable-admission-plugins=PodTolerationRestriction"]);
        let log = server.run_in_vain();
        assert!(log.contains(expect) && log.contains("file.yaml") && !log.contains(KEY), "{text}\n{log}");
    };
    let plugin = |entry: &str, expect| check("admission-control-config-file", &format!("{ADMISSION}- {entry}"), expect);
    plugin(
        &format!("name: PodSecurity\n  configuration: {{{SECURITY},\n    default: {{}}}}"),
        "unknown field \"default\" (line 6; did you mean \"defaults\"?)",
    );
    plugin("{name: PodSecurity, config: {}}", "\"plugins[0].config\" (line 4; did you mean \"configuration\"?)");
    plugin(
        &format!("{{name: PodSecurity, configuration: {{{SECURITY}, exemptions: {{namespaces: ['a, b']}}}}}}"),
        "exemptions.namespaces[0]: Invalid value",
    );
    plugin(
        "{name: PodTolerationRestriction, configuration: {kind: Configuration, default: [{operator: exists}], \
         apiVersion: podtolerationrestriction.admission.k8s.io/v1alpha1}}",
        "default[0].operator",
    );
    let keys = encryption(&format!("secret: {KEY}"));
    check("encryption-provider-config", &keys, "Object 'Kind' is missing");
    check("authentication-config", &keys, "Object 'Kind' is missing");
    let slip = format!("apiVersion: v1\nkind: EncryptionConfig\n{}", encryption(&format!("secret:{KEY}")));
    check("encryption-provider-config", &slip, "keys[0].REDACTED\" (line 5)");
}
