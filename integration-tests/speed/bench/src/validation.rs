//! `bench validate`: the cost of `kube-apiserver validate`, and how it grows with the input.

use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{
    client::Request,
    options::Options,
    process::memory,
    report::{Report, count, figure, median, table},
    server::Server,
};

/// The inputs, each as documents that are repeated with another number for `NUMBER`.
const INPUTS: [(&str, &[&str]); 6] = [
    ("applications", &[ACCOUNT, CONFIGURATION, SERVICE, DEPLOYMENT, INGRESS]),
    ("deployments", &[ANONYMOUS_DEPLOYMENT]),
    ("namespaces", &[NAMESPACE, QUOTA, NAMESPACED_DEPLOYMENT, ROLE_BINDING]),
    ("crds", &[DEFINITION, CUSTOM_RESOURCE]),
    ("policies", &[POLICY, BINDING, DEFINITION, CUSTOM_RESOURCE]),
    ("errors", &[INVALID_SERVICE]),
];

/// How often a small input is run for one figure, because CPU time is counted in ticks of 10 ms.
const REPEATS: usize = 10;

/// Measures the inputs that the operands name, `chart` and `kubeconform`.
pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    for part in &options.operands {
        ensure!(
            part == "chart" || part == "kubeconform" || INPUTS.iter().any(|(name, _)| name == part),
            "unknown part {part:?}; see --help"
        );
    }
    if options.selects("chart") {
        options.print_versions()?;
        report.check("chart", chart(options).await);
    }
    if options.selects("kubeconform") && (options.kubeconform.is_some() || !options.operands.is_empty()) {
        report.check("kubeconform", kubeconform(options).await);
    }
    let large = options.count.unwrap_or(10_000);
    let mut rows = Vec::new();
    for (name, documents) in INPUTS.into_iter().filter(|(name, _)| options.selects(name)) {
        let sizes = async {
            anyhow::Ok((
                measure(options, documents, large / 10, 1).await?,
                measure(options, documents, large, 1).await?,
            ))
        };
        if let Some(([few, _], [many, peak])) = report.check(name, sizes.await) {
            rows.push(vec![name.to_owned(), figure(few), figure(many), figure(many / few), figure(peak)]);
        }
    }
    let [few, many] = [large / 10, large].map(|size| format!("CPU seconds, {} documents", count(size)));
    if !rows.is_empty() {
        table(&["Input", &few, &many, "Ratio", "Peak MiB"], rows);
    }
    Ok(())
}

/// Compares a chart of 20 documents with the start of the Go server.
async fn chart(options: &Options) -> Result<()> {
    let [ours, peak] = measure(options, INPUTS[0].1, 20, REPEATS).await?;
    let mut starts = Vec::new();
    for target in options.targets(&["go"])? {
        for _ in 0..options.rounds {
            starts.push(Server::start(&target).await?.process.cpu()?.as_secs_f64());
        }
    }
    let start = median(starts);
    let row = [Some(ours * 1e3), Some(peak), start.map(|start| start * 1e3), start.map(|start| start / ours)];
    let header = ["A chart of 20 documents, CPU ms", "Peak MiB", "The Go server's start, CPU ms", "Go / ours"];
    table(&header, [row.map(figure).to_vec()]);
    Ok(())
}

/// Compares with kubeconform, which reads local schemas.
async fn kubeconform(options: &Options) -> Result<()> {
    let program = options.kubeconform.as_deref().context("missing --kubeconform")?;
    let (schemas, server) = (tempfile::tempdir()?, Server::start(&options.named("embedded")?).await?);
    let document: Value =
        serde_json::from_slice(&server.admin()?.call(&Request::get("/openapi/v2").accept_json()).await?)?;
    drop(server);
    for (group, kind) in [
        ("core", "ServiceAccount"),
        ("core", "ConfigMap"),
        ("core", "Service"),
        ("apps", "Deployment"),
        ("networking", "Ingress"),
    ] {
        let schema = document["definitions"].get(format!("io.k8s.api.{group}.v1.{kind}")).context(kind)?;
        fs::write(schemas.path().join(kind.to_lowercase() + ".json"), standalone(schema, &document).to_string())?;
    }
    let location = format!("-schema-location={}/{{{{.ResourceKind}}}}.json", schemas.path().display());
    let (command, size) = ([program, "-strict", &location].map(str::to_owned), options.count.unwrap_or(100_000));
    let mut rows = Vec::new();
    for (name, documents) in &INPUTS[..2] {
        let [ours, our_peak] = measure(options, documents, size, 1).await?;
        let [theirs, their_peak] = measure_command(options, &command, documents, size, 1).await?;
        let figures = [ours, theirs, ours / theirs, our_peak, their_peak].map(figure);
        rows.push([format!("{name}, {} documents", count(size))].into_iter().chain(figures).collect::<Vec<_>>());
    }
    table(&["Input", "Our CPU seconds", "kubeconform's", "Ratio", "Our peak MiB", "kubeconform's"], rows);
    Ok(())
}

/// Returns a part of an OpenAPI document as a strict JSON schema without references, like those of kubeconform.
fn standalone(schema: &Value, document: &Value) -> Value {
    match (schema["$ref"].as_str(), schema) {
        (Some(name), _) if name.ends_with("IntOrString") || name.ends_with("Quantity") => {
            json!({"type": ["string", "number"]})
        }
        (Some(name), _) => standalone(document.pointer(&name[1..]).unwrap_or(&Value::Null), document),
        (None, Value::Object(members)) => {
            let closed = members.contains_key("properties").then(|| ("additionalProperties".to_owned(), json!(false)));
            members.iter().map(|(name, member)| (name.clone(), standalone(member, document))).chain(closed).collect()
        }
        _ => schema.clone(),
    }
}

/// Returns the medians of the CPU seconds and the peak memory, in MiB, for an input of this many documents.
async fn measure(options: &Options, documents: &[&str], size: usize, repeats: usize) -> Result<[f64; 2]> {
    let mut command = options.named("embedded")?.command;
    command.push("validate".to_owned());
    measure_command(options, &command, documents, size, repeats).await
}

/// Like [`measure`], for a command that takes the input as its last argument.
async fn measure_command(
    options: &Options,
    command: &[String],
    documents: &[&str],
    size: usize,
    repeats: usize,
) -> Result<[f64; 2]> {
    let document = |index: usize| {
        let text = documents[index % documents.len()].replace("CONTAINER", CONTAINER);
        text.replace("NUMBER", &(index / documents.len()).to_string())
    };
    let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    let size = size.next_multiple_of(documents.len());
    fs::write(&file, (0..size).map(document).collect::<Vec<_>>().join("---"))?;
    let (mut times, mut peaks) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        let before = children_cpu()?;
        for _ in 0..repeats {
            let mut validate = Command::new(&command[0]);
            validate.args(&command[1..]).arg(file.path());
            peaks.push(peak_memory(&mut validate, i32::from(documents == [INVALID_SERVICE])).await?);
        }
        times.push((children_cpu()? - before).as_secs_f64() / repeats as f64);
    }
    Ok([median(times).context("no rounds")?, median(peaks).context("no rounds")?])
}

/// Runs a command, which must end with `status`, and returns the last peak of its memory that was seen.
async fn peak_memory(command: &mut Command, status: i32) -> Result<f64> {
    let (mut child, mut peak) = (command.stdout(Stdio::null()).spawn()?, f64::NAN);
    loop {
        if let Some(ended) = child.try_wait()? {
            ensure!(ended.code() == Some(status), "{command:?} ended with {ended}");
            return Ok(peak);
        }
        peak = memory(child.id(), "VmHWM").unwrap_or(peak);
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Returns the user and system time of all children that have ended.
fn children_cpu() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(Duration::from_millis(10 * fields.skip(13).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?))
}

const CONTAINER: &str = "
        - name: web
          image: registry.example.com/web:1.2.3
          ports: [{name: http, containerPort: 8080}]
          env: [{name: MODE, value: production}]
          envFrom: [{configMapRef: {name: app-NUMBER}}]
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 256Mi}}
          readinessProbe: {httpGet: {path: /ready, port: http}}
          livenessProbe: {httpGet: {path: /live, port: http}}";

/// Defines a Deployment with further lines in its metadata and in its pod's spec.
macro_rules! deployment {
    ($metadata:literal, $spec:literal) => {
        concat!(
            "
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app-NUMBER
  labels: {app.kubernetes.io/name: app-NUMBER, app.kubernetes.io/version: 1.2.3}
  ",
            $metadata,
            "
spec:
  replicas: 3
  selector: {matchLabels: {app.kubernetes.io/name: app-NUMBER}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: app-NUMBER, app.kubernetes.io/version: 1.2.3}
    spec:
      containers: CONTAINER
      ",
            $spec,
            "\n"
        )
    };
}

const DEPLOYMENT: &str = deployment!("", "serviceAccountName: app-NUMBER");
const ANONYMOUS_DEPLOYMENT: &str = deployment!("", "");
const NAMESPACED_DEPLOYMENT: &str = deployment!("namespace: team-NUMBER", "");

const ACCOUNT: &str = "
apiVersion: v1
kind: ServiceAccount
metadata: {name: app-NUMBER}
";

const CONFIGURATION: &str = "
apiVersion: v1
kind: ConfigMap
metadata: {name: app-NUMBER}
data: {LOG_LEVEL: info, DATABASE: 'postgres://db.example.com/app-NUMBER'}
";

const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: app-NUMBER}
spec:
  selector: {app.kubernetes.io/name: app-NUMBER}
  ports: [{name: http, port: 80, targetPort: http}]
";

const INVALID_SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: app-NUMBER}
spec:
  selectr: {app.kubernetes.io/name: app-NUMBER}
  ports: [{name: http, port: 80000, targetPort: http}]
";

const INGRESS: &str = "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app-NUMBER}
spec:
  rules:
    - host: app-NUMBER.example.com
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: app-NUMBER, port: {name: http}}}}]}
";

const NAMESPACE: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: team-NUMBER, labels: {pod-security.kubernetes.io/enforce: baseline}}
";

const QUOTA: &str = "
apiVersion: v1
kind: ResourceQuota
metadata: {name: compute, namespace: team-NUMBER}
spec: {hard: {pods: 10, requests.cpu: 4}}
";

const ROLE_BINDING: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: editors, namespace: team-NUMBER}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: Group, name: team-NUMBER}]
";

const DEFINITION: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgetsNUMBER.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgetsNUMBER, kind: WidgetNUMBER}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties: {least: {type: integer}, most: {type: integer, default: 10}}
              x-kubernetes-validations: [{rule: self.least <= self.most}]
";

const CUSTOM_RESOURCE: &str = "
apiVersion: example.com/v1
kind: WidgetNUMBER
metadata: {name: first}
spec: {least: 1}
";

const POLICY: &str = "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: policy-NUMBER}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [widgetsNUMBER]}]
  validations: [{expression: object.spec.least > 0}]
";

const BINDING: &str = "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: policy-NUMBER}
spec: {policyName: policy-NUMBER, validationActions: [Deny]}
";
