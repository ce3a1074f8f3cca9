//! The `--authorization-mode=ABAC` authorizer: policies in a file, one JSON object per line.

use apimachinery::{
    Str, Value,
    codec::text,
    config::{self, DocumentError, MisspelledKey, Unregistered, Untyped, Warning},
    fields::shared_text,
    meta::go_text::WrongType,
    schema::Schema,
};
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, NonResourceRule, ResourceRule, User, UserRules};

/// The wildcard for any user, group, namespace, resource or path.
const ALL: &str = "*";
/// The API versions of policy lines. Legacy lines may omit theirs.
const UNVERSIONED: &str = "abac.authorization.kubernetes.io/v0";
const VERSIONED: &str = "abac.authorization.kubernetes.io/v1beta1";
/// The keys without which a versioned rule can allow more.
const RESTRICTIONS: [&str; 4] = ["user", "group", "namespace", "readonly"];
/// The group that policies for all users apply to.
const AUTHENTICATED: &str = "system:authenticated";

/// An invalid line in a policy file. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error reading policy file {file}, line {line}: {text}: {fault}")]
pub struct PolicyFileError {
    /// The file's name.
    pub file: String,
    /// The 1-based line.
    pub line: usize,
    /// The line's text, if it looks like a policy. Another file given by mistake may hold secrets.
    pub text: String,
    /// The error in the line.
    pub fault: Box<PolicyFault>,
}

/// The reason a policy line is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyFault {
    /// A malformed document.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// A value has the wrong type.
    #[error(transparent)]
    WrongType(#[from] WrongType),
    /// The kind is missing, but the given version requires it.
    #[error("converting (v1beta1.Policy) to (v0.Policy): unknown conversion")]
    NoKind,
    /// An unknown kind or version.
    #[error(transparent)]
    Unregistered(#[from] Unregistered),
    /// A key is nearly a known one. Upstream ignores it, which lifts the restriction that it stands for.
    #[error(transparent)]
    Misspelled(MisspelledKey),
    /// A line has a `spec` but no version. Upstream ignores the `spec`, and so lets everyone do everything.
    #[error("a rule with a spec needs the apiVersion {VERSIONED}")]
    SpecWithoutVersion,
    /// A restriction stands beside the `spec`, where upstream ignores it.
    #[error("the field {0:?} belongs into the spec")]
    BesideSpec(&'static str),
}

/// One policy line.
#[derive(Clone, Debug, Default, PartialEq)]
struct Policy {
    user: Str,
    group: Str,
    readonly: bool,
    api_group: Str,
    resource: Str,
    namespace: Str,
    path: Str,
}

/// The policies of a file. A request is allowed if any policy allows it.
#[derive(Clone, Debug, Default)]
pub struct Abac(Vec<Policy>);

impl Abac {
    /// Parses the contents of the file `path`, skipping empty lines and lines that start with `#`.
    ///
    /// # Errors
    /// Reports the first invalid line.
    pub fn parse(path: &str, text: &[u8]) -> Result<Self, PolicyFileError> {
        let (policies, warnings) = Self::read(path, text)?;
        for warning in warnings {
            tracing::warn!("{path}: {warning}");
        }
        Ok(policies)
    }

    fn read(path: &str, content: &[u8]) -> Result<(Self, Vec<Warning>), PolicyFileError> {
        let (content, malformed) = text::decode(content);
        let (mut policies, mut warnings) = (Abac::default(), Vec::from_iter(malformed));
        for (before, line) in content.lines().enumerate() {
            let trimmed = line.trim();
            if trimmed.is_empty() || trimmed.starts_with('#') {
                continue;
            }
            let file = Untyped::parse(line.as_bytes()).map_err(PolicyFault::from);
            let policy = file.and_then(|file| Policy::of(&file.after_lines(before), &mut warnings));
            policies.0.push(policy.map_err(|fault| PolicyFileError {
                file: path.to_owned(),
                line: before + 1,
                text: if trimmed.starts_with('{') { line } else { "..." }.to_owned(),
                fault: Box::new(fault),
            })?);
        }
        Ok((policies, warnings))
    }
}

/// Returns the schema of a line.
fn shape(versioned: bool) -> Schema {
    let common =
        ["user", "group", "resource", "namespace"].map(config::text).into_iter().chain([config::flag("readonly")]);
    if !versioned {
        return config::root("v0.Policy", common);
    }
    let spec = config::object("v1beta1.PolicySpec", common.chain(["apiGroup", "nonResourcePath"].map(config::text)));
    config::root("v1beta1.Policy", [config::field("spec", spec)])
}

impl Policy {
    /// Returns a line's policy, and adds to the warnings.
    fn of(line: &Untyped, warnings: &mut Vec<Warning>) -> Result<Self, PolicyFault> {
        let api_version = if line.api_version.is_empty() { UNVERSIONED } else { &line.api_version };
        let versioned = match (api_version, line.kind.as_str()) {
            (UNVERSIONED, "Policy" | "") => false,
            (VERSIONED, "Policy") => true,
            (VERSIONED, "") => return Err(PolicyFault::NoKind),
            (api_version, kind) => {
                return Err(PolicyFault::Unregistered(Unregistered {
                    api_version: api_version.to_owned(),
                    kind: if kind.is_empty() { "Policy" } else { kind }.to_owned(),
                    registry: "pkg/apis/abac/register.go:33",
                }));
            }
        };
        let shape = shape(versioned);
        let document = line.decoded(&shape).map_err(|why| WrongType::from_message(&why.0))?;
        if let Some(key) = config::misspelled_key(&line.document, &shape) {
            return Err(PolicyFault::Misspelled(key));
        }
        if !versioned && line.document.get("spec").is_some() {
            return Err(PolicyFault::SpecWithoutVersion);
        }
        if versioned && let Some(key) = RESTRICTIONS.into_iter().find(|key| line.document.get(key).is_some()) {
            return Err(PolicyFault::BesideSpec(key));
        }
        warnings.extend(line.ignored(&shape));
        if versioned {
            return Ok(Self::versioned(document.get("spec").unwrap_or(&Value::Null)));
        }
        if line.api_version.is_empty() {
            warnings
                .push(line.warning("", "the rule has no apiVersion, so each field that it omits matches everything"));
        }
        Ok(Self::unversioned(&document))
    }

    fn versioned(spec: &Value) -> Self {
        let of = |key| shared_text(spec, &[key]);
        let mut policy = Policy {
            user: of("user"),
            group: of("group"),
            readonly: is_readonly(spec),
            api_group: of("apiGroup"),
            resource: of("resource"),
            namespace: of("namespace"),
            path: of("nonResourcePath"),
        };
        if policy.user == ALL || policy.group == ALL {
            policy.user = Str::default();
            policy.group = AUTHENTICATED.into();
        }
        policy
    }

    /// Parses an unversioned line, where omitted fields match everything.
    fn unversioned(line: &Value) -> Self {
        let of = |key| shared_text(line, &[key]);
        let (user, group, resource, namespace) = (of("user"), of("group"), of("resource"), of("namespace"));
        let anybody = (user.is_empty() && group.is_empty()) || user == ALL || group == ALL;
        let or_all = |text: &Str| if text.is_empty() { Str::new_static(ALL) } else { text.clone() };
        let paths = namespace.is_empty() && resource.is_empty();
        Policy {
            user: if anybody { Str::default() } else { user },
            group: if anybody { AUTHENTICATED.into() } else { group },
            readonly: is_readonly(line),
            api_group: ALL.into(),
            resource: or_all(&resource),
            namespace: or_all(&namespace),
            path: if paths { ALL.into() } else { Str::default() },
        }
    }

    /// Returns whether the policy applies to this user.
    fn is_for(&self, user: &User) -> bool {
        let named = self.user.is_empty() || self.user == user.name;
        let grouped = self.group.is_empty() || user.in_group(&self.group);
        (!self.user.is_empty() || !self.group.is_empty()) && named && grouped
    }

    fn allows(&self, attributes: &Attributes<'_>) -> bool {
        let info = attributes.info;
        let reads = matches!(info.verb_name(), "get" | "list" | "watch");
        if !self.is_for(attributes.user) || (self.readonly && !reads) {
            return false;
        }
        if info.is_resource {
            return covers(&self.namespace, &info.namespace)
                && covers(&self.resource, &info.resource)
                && covers(&self.api_group, &info.group);
        }
        self.path == info.path || self.path.ends_with('*') && info.path.starts_with(self.path.trim_end_matches('*'))
    }

    fn verbs(&self) -> Vec<Str> {
        let verbs: &[&'static str] = if self.readonly { &["get", "list", "watch"] } else { &[ALL] };
        verbs.iter().copied().map(Str::new_static).collect()
    }
}

fn covers(pattern: &str, value: &str) -> bool {
    pattern == ALL || pattern == value
}

fn is_readonly(object: &Value) -> bool {
    object.get("readonly").and_then(Value::as_bool).unwrap_or_default()
}

#[async_trait]
impl Authorizer for Abac {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        if self.0.iter().any(|policy| policy.allows(attributes)) {
            return Decision::allow("");
        }
        Decision::no_opinion(Str::new_static("No policy matched."))
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        let mut rules = UserRules::default();
        for policy in self.0.iter().filter(|policy| policy.is_for(user) && covers(&policy.namespace, namespace)) {
            if !policy.resource.is_empty() {
                rules.resource.push(ResourceRule {
                    verbs: policy.verbs(),
                    api_groups: vec![policy.api_group.clone()],
                    resources: vec![policy.resource.clone()],
                    resource_names: Vec::new(),
                });
            }
            if !policy.path.is_empty() {
                rules.non_resource.push(NonResourceRule { verbs: policy.verbs(), urls: vec![policy.path.clone()] });
            }
        }
        rules
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::request::{Query, resolve};

    use super::*;

    fn user(name: &str, groups: &[&str]) -> User {
        User { name: name.into(), groups: groups.iter().map(|g| Str::from(*g)).collect(), ..User::default() }
    }

    async fn check(line: &str, who: &User, request: &str, expect: bool) {
        let (method, target) = request.split_once(' ').expect("a request line");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let info = resolve(method, path, &Query::parse(query));
        let policies = Abac::parse("p", line.as_bytes()).expect("a policy");
        let decision = policies.authorize(&Attributes { user: who, info: &info }).await;
        let expected = if expect { Decision::allow("") } else { Decision::no_opinion("No policy matched.") };
        assert_eq!(decision, expected, "{line} {} {request}", who.name);
    }

    fn v1beta1(spec: &str) -> String {
        format!(r#"{{"apiVersion":"abac.authorization.kubernetes.io/v1beta1","kind":"Policy","spec":{{{spec}}}}}"#)
    }

    #[tokio::test]
    async fn a_policy_is_for_a_user_and_a_group() {
        let (alice, bob) = (user("alice", &["dev", "system:authenticated"]), user("bob", &["system:unauthenticated"]));
        let all = |who: &str| v1beta1(&format!(r#"{who}"namespace":"*","resource":"*","apiGroup":"*""#));
        let pods = "GET /api/v1/namespaces/n/pods";
        check(&all(r#""user":"alice","#), &alice, pods, true).await;
        check(&all(r#""user":"alice","#), &bob, pods, false).await;
        check(&all(r#""user":"alice","group":"dev","#), &alice, pods, true).await;
        check(&all(r#""user":"alice","group":"ops","#), &alice, pods, false).await;
        check(&all(r#""group":"dev","#), &alice, pods, true).await;
        check(&all(r#""user":"*","#), &alice, pods, true).await;
        check(&all(r#""user":"*","#), &bob, pods, false).await; // authenticated users only
        check(&all(""), &alice, pods, false).await;
        check("{}", &alice, pods, true).await;
        check("{}", &bob, pods, false).await;
    }

    #[tokio::test]
    async fn it_allows_resources_or_paths() {
        let alice = user("alice", &[]);
        let policy = |spec: &str| v1beta1(&format!(r#""user":"alice",{spec}"#));
        let apps = policy(r#""namespace":"n","resource":"deployments","apiGroup":"apps","readonly":true"#);
        check(&apps, &alice, "GET /apis/apps/v1/namespaces/n/deployments/d", true).await;
        check(&apps, &alice, "GET /apis/apps/v1/namespaces/n/deployments?watch=1", true).await;
        check(&apps, &alice, "GET /apis/apps/v1/namespaces/n/deployments/d/scale", true).await; // any subresource
        check(&apps, &alice, "DELETE /apis/apps/v1/namespaces/n/deployments/d", false).await;
        check(&apps, &alice, "GET /apis/apps/v1/deployments", false).await;
        check(&apps, &alice, "GET /apis/batch/v1/namespaces/n/deployments/d", false).await;
        let nothing = policy(r#""resource":"nodes""#);
        check(&nothing, &alice, "DELETE /api/v1/nodes/a", true).await;
        check(&nothing, &alice, "GET /healthz", false).await;
        let paths = policy(r#""nonResourcePath":"/api*""#);
        check(&paths, &alice, "GET /apis", true).await;
        check(&paths, &alice, "POST /healthz", false).await;
        check(&paths, &alice, "GET /api/v1/pods", false).await;
        check(&policy(r#""nonResourcePath":"/healthz""#), &alice, "GET /healthz", true).await;
        check(&policy(r#""nonResourcePath":"/healthz""#), &alice, "GET /healthz/ping", false).await;
        let old = r#"{"user":"alice","resource":"pods"}"#;
        check(old, &alice, "DELETE /api/v1/namespaces/n/pods/p", true).await;
        check(old, &alice, "GET /healthz", false).await;
        check(r#"{"user":"alice","readonly":true}"#, &alice, "GET /healthz", true).await;
        check(r#"{"user":"alice","readonly":true}"#, &alice, "POST /healthz", false).await;
    }

    #[test]
    fn lines_are_told_that_are_wrong() {
        let check = |text: &str, expect: &str| {
            assert_eq!(Abac::parse("/p", text.as_bytes()).expect_err(text).to_string(), expect, "{text}");
        };
        assert_eq!(Abac::parse("/p", b"# a comment\n\n  # another\r\n{}\n").map(|all| all.0.len()), Ok(1));
        check(
            "\n{\"user\":",
            "error reading policy file /p, line 2: {\"user\":: couldn't get version/kind; json parse error: unexpected end of \
             JSON input",
        );
        let line = |line: &str, why: &str| check(line, &format!("error reading policy file /p, line 1: {line}: {why}"));
        line(
            r#"{"apiVersion":"v1","kind":"Pod"}"#,
            "no kind \"Pod\" is registered for version \"v1\" in scheme \"pkg/apis/abac/register.go:33\"",
        );
        line(
            r#"{"apiVersion":"abac.authorization.kubernetes.io/v9","kind":"Policy"}"#,
            "no kind \"Policy\" is registered for version \"abac.authorization.kubernetes.io/v9\" in scheme \
             \"pkg/apis/abac/register.go:33\"",
        );
        line(
            r#"{"apiVersion":"abac.authorization.kubernetes.io/v1beta1","user":"a"}"#,
            "converting (v1beta1.Policy) to (v0.Policy): unknown conversion",
        );
        line(
            r#"{"apiVersion":"abac.authorization.kubernetes.io/v1beta1","kind":"Policy","spec":[]}"#,
            "json: cannot unmarshal array into Go struct field Policy.spec of type v1beta1.PolicySpec",
        );
        assert!(Abac::parse("/p", br#"{"kind":"Policy","user":"a"}"#).is_ok());
        assert!(Abac::parse("/p", br#"{"apiVersion":"abac.authorization.kubernetes.io/v0","kind":"Policy"}"#).is_ok());
        assert!(Abac::parse("/p", b"[1]").is_err() && Abac::parse("/p", b"x").is_err());
        check(
            r#"{"user":1}"#,
            "error reading policy file /p, line 1: {\"user\":1}: json: cannot unmarshal number into Go struct field Policy.user \
             of type string",
        );
    }

    #[test]
    fn ignored_fields_are_reported() {
        let text = format!("\u{feff}# title\r{}", v1beta1(r#""user":"a","comment":"b""#));
        let (_, warnings) = Abac::read("p", text.as_bytes()).expect("policies");
        assert_eq!(
            warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["line 2: unknown field \"spec.comment\" is ignored"]
        );
    }

    #[test]
    fn near_misses_are_refused() {
        let misspelled = |given: &str, meant: &str| {
            PolicyFault::Misspelled(MisspelledKey { given: given.into(), meant: meant.into() })
        };
        let valid = v1beta1(r#""user":"a","group":"b","namespace":"c","readonly":true"#);
        for (line, expected) in [
            (valid.replace("readonly", "readOnly"), misspelled("readOnly", "readonly")),
            (valid.replace("namespace", "namespaces"), misspelled("namespaces", "namespace")),
            (valid.replace("user", "users"), misspelled("users", "user")),
            (valid.replace("apiVersion", "apiVerson"), misspelled("apiVerson", "apiVersion")),
            (r#"{"user":"a","read_only":true}"#.to_owned(), misspelled("read_only", "readonly")),
            (valid.replacen('{', r#"{"readonly":true,"#, 1), PolicyFault::BesideSpec("readonly")),
            (r#"{"kind":"Policy","spec":{"user":"a"}}"#.to_owned(), PolicyFault::SpecWithoutVersion),
        ] {
            assert_eq!(*Abac::parse("p", line.as_bytes()).expect_err(&line).fault, expected);
        }
    }

    #[tokio::test]
    async fn rules_are_told_for_a_namespace() {
        let text = [
            v1beta1(r#""user":"alice","namespace":"n","resource":"pods","readonly":true"#),
            v1beta1(r#""user":"alice","namespace":"*","nonResourcePath":"/x""#),
            v1beta1(r#""user":"alice","namespace":"m","resource":"pods""#),
        ];
        let policies = Abac::parse("p", text.join("\n").as_bytes()).expect("policies");
        let rules = policies.rules_of(&user("alice", &[]), "n").await;
        let texts = |texts: &[&str]| texts.iter().map(|t| Str::from(*t)).collect::<Vec<_>>();
        let pods = ResourceRule {
            verbs: texts(&["get", "list", "watch"]),
            api_groups: texts(&[""]),
            resources: texts(&["pods"]),
            resource_names: Vec::new(),
        };
        let paths = NonResourceRule { verbs: texts(&["*"]), urls: texts(&["/x"]) };
        assert_eq!(rules, UserRules { resource: vec![pods], non_resource: vec![paths], ..UserRules::default() });
    }
}
