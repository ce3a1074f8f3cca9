//! `AuthenticationConfiguration` of `apiserver.config.k8s.io`: trusted identity providers, claim mappings, and the
//! paths that allow anonymous access.

mod validation;

use apimachinery::{
    Str, Value,
    config::{self, APISERVER_CONFIG_SIBLINGS, ConfigError, ConfigKind},
    fields::shared_text,
    meta::FieldError,
    schema::{Schema, Shape},
};
pub(super) use validation::check_issuer;
pub use validation::{Authenticators, IssuerRules, validate};

/// The file's kind.
pub(crate) const KIND: ConfigKind = ConfigKind {
    group: "apiserver.config.k8s.io",
    kind: "AuthenticationConfiguration",
    versions: &["v1", "v1beta1", "v1alpha1"],
    siblings: APISERVER_CONFIG_SIBLINGS,
    registry: "pkg/kubeapiserver/options/authentication.go:879",
    schema: shape,
};

/// The authentication configuration, identical in all API versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuthenticationConfiguration {
    /// Identity providers.
    pub jwt: Vec<JwtAuthenticator>,
    /// The anonymous authentication settings, if the file has any.
    pub anonymous: Option<AnonymousConfig>,
}

/// Anonymous authentication settings.
#[derive(Clone, Debug, PartialEq)]
pub struct AnonymousConfig {
    /// Whether anonymous requests are allowed.
    pub enabled: bool,
    /// The allowed paths; empty allows all.
    pub paths: Vec<Str>,
}

/// An identity provider and the rules for validating and mapping its tokens.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JwtAuthenticator {
    /// The provider.
    pub issuer: Issuer,
    /// Rules that claims must satisfy.
    pub claim_validation_rules: Vec<ClaimValidationRule>,
    /// The mapping from claims to user attributes.
    pub claim_mappings: ClaimMappings,
    /// Rules that users must satisfy.
    pub user_validation_rules: Vec<UserValidationRule>,
}

/// An identity provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Issuer {
    /// The URL that tokens name as their issuer.
    pub url: Str,
    /// The discovery URL; empty if it is under the issuer URL.
    pub discovery_url: Str,
    /// The PEM CA bundle; empty uses the system trust store.
    pub certificate_authority: Str,
    /// The accepted audiences; a token must have one of them.
    pub audiences: Vec<Str>,
    /// The audience match policy: `MatchAny` or empty.
    pub audience_match_policy: Str,
    /// The egress proxy used to reach the issuer.
    pub egress_selector_type: Str,
}

/// A required claim value, or an expression that must be true.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClaimValidationRule {
    /// The claim.
    pub claim: Str,
    /// The claim's required value.
    pub required_value: Str,
    /// The expression.
    pub expression: Str,
    /// The message reported when the expression is false.
    pub message: Str,
}

/// The mappings from claims to user attributes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClaimMappings {
    /// The name.
    pub username: Mapping,
    /// The groups.
    pub groups: Mapping,
    /// The UID, which has no prefix.
    pub uid: Mapping,
    /// Extra attributes, by key.
    pub extra: Vec<ExtraMapping>,
}

/// A claim with a prefix for its value, or an expression.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mapping {
    /// The claim.
    pub claim: Str,
    /// The prefix added to the value.
    pub prefix: Option<Str>,
    /// The expression.
    pub expression: Str,
}

/// The mapping for one extra user attribute.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExtraMapping {
    /// The attribute key.
    pub key: Str,
    /// The expression that yields the value or values.
    pub value_expression: Str,
}

/// An expression that must be true for the user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserValidationRule {
    /// The expression.
    pub expression: Str,
    /// The message reported when the expression is false.
    pub message: Str,
}

/// Joins all errors into one message.
pub fn all_of(errors: &[FieldError]) -> String {
    auth::aggregate(&errors.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap_or_default()
}

/// Returns the schema of a version.
fn shape(version: &str) -> Schema {
    let object = |name: &str, fields: Vec<_>| config::object(format!("{version}.{name}"), fields);
    let text = config::text;
    let prefix = || config::pointer("prefix", Schema::of(Shape::String(Default::default())));
    let discovery = config::pointer("discoveryURL", Schema::of(Shape::String(Default::default())));
    let issuer = vec![
        text("url"),
        discovery,
        text("certificateAuthority"),
        config::texts("audiences"),
        text("audienceMatchPolicy"),
        text("egressSelectorType"),
    ];
    let rule = vec![text("claim"), text("requiredValue"), text("expression"), text("message")];
    let prefixed = || object("PrefixedClaimOrExpression", vec![text("claim"), prefix(), text("expression")]);
    let extra = object("ExtraMapping", vec![text("key"), text("valueExpression")]);
    let mappings = vec![
        config::field("username", prefixed()),
        config::field("groups", prefixed()),
        config::field("uid", object("ClaimOrExpression", vec![text("claim"), text("expression")])),
        config::list("extra", extra),
    ];
    let user_rule = object("UserValidationRule", vec![text("expression"), text("message")]);
    let jwt = vec![
        config::field("issuer", object("Issuer", issuer)),
        config::list("claimValidationRules", object("ClaimValidationRule", rule)),
        config::field("claimMappings", object("ClaimMappings", mappings)),
        config::list("userValidationRules", user_rule),
    ];
    let condition = object("AnonymousAuthCondition", vec![text("path")]);
    let anonymous = vec![config::flag("enabled"), config::list("conditions", condition)];
    config::root(
        format!("{version}.AuthenticationConfiguration"),
        vec![
            config::list("jwt", object("JWTAuthenticator", jwt)),
            config::pointer("anonymous", object("AnonymousAuthConfig", anonymous)),
        ],
    )
}

impl AuthenticationConfiguration {
    /// Reads a file's content.
    ///
    /// # Errors
    /// The content is malformed.
    pub fn read(content: &[u8]) -> Result<Self, ConfigError> {
        let document = KIND.read(content)?.document;
        let anonymous =
            document.get("anonymous").filter(|a| a.as_object().is_some()).map(|anonymous| AnonymousConfig {
                enabled: anonymous.get("enabled").and_then(Value::as_bool).unwrap_or(false),
                paths: each(anonymous, "conditions", |condition| shared_text(condition, &["path"])),
            });
        Ok(AuthenticationConfiguration { jwt: each(&document, "jwt", JwtAuthenticator::of), anonymous })
    }
}

impl JwtAuthenticator {
    fn of(value: &Value) -> Self {
        let part = |name: &str| value.get(name).unwrap_or(&Value::Null);
        let (issuer, mappings) = (part("issuer"), part("claimMappings"));
        let mapping = |name: &str| {
            let mapping = mappings.get(name).unwrap_or(&Value::Null);
            Mapping {
                claim: shared_text(mapping, &["claim"]),
                prefix: mapping.get("prefix").and_then(Value::as_shared_str).cloned(),
                expression: shared_text(mapping, &["expression"]),
            }
        };
        JwtAuthenticator {
            issuer: Issuer {
                url: shared_text(issuer, &["url"]),
                discovery_url: shared_text(issuer, &["discoveryURL"]),
                certificate_authority: shared_text(issuer, &["certificateAuthority"]),
                audiences: each(issuer, "audiences", |a| a.as_shared_str().cloned().unwrap_or_default()),
                audience_match_policy: shared_text(issuer, &["audienceMatchPolicy"]),
                egress_selector_type: shared_text(issuer, &["egressSelectorType"]),
            },
            claim_validation_rules: each(value, "claimValidationRules", |rule| ClaimValidationRule {
                claim: shared_text(rule, &["claim"]),
                required_value: shared_text(rule, &["requiredValue"]),
                expression: shared_text(rule, &["expression"]),
                message: shared_text(rule, &["message"]),
            }),
            claim_mappings: ClaimMappings {
                username: mapping("username"),
                groups: mapping("groups"),
                uid: mapping("uid"),
                extra: each(mappings, "extra", |extra| ExtraMapping {
                    key: shared_text(extra, &["key"]),
                    value_expression: shared_text(extra, &["valueExpression"]),
                }),
            },
            user_validation_rules: each(value, "userValidationRules", |rule| UserValidationRule {
                expression: shared_text(rule, &["expression"]),
                message: shared_text(rule, &["message"]),
            }),
        }
    }
}

fn each<T>(value: &Value, name: &str, read: impl Fn(&Value) -> T) -> Vec<T> {
    value.get(name).and_then(Value::as_array).unwrap_or_default().iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_in_each_version() {
        let text = "kind: AuthenticationConfiguration
anonymous: {enabled: true, conditions: [{path: /livez}]}
jwt:
- issuer: {url: https://a, discoveryURL: https://b, audiences: [a, b], audienceMatchPolicy: MatchAny}
  claimValidationRules: [{claim: tenant, requiredValue: blue}, {expression: 'true', message: why}]
  claimMappings:
    username: {claim: sub, prefix: ''}
    groups: {expression: claims.roles}
    uid: {claim: sub}
    extra: [{key: a.b/c, valueExpression: claims.c}]
  userValidationRules: [{expression: 'true'}]
";
        for version in ["v1", "v1beta1", "v1alpha1"] {
            let text = format!("apiVersion: apiserver.config.k8s.io/{version}\n{text}");
            let read = AuthenticationConfiguration::read(text.as_bytes()).expect("a configuration");
            let anonymous = read.anonymous.expect("it speaks of them");
            assert_eq!((anonymous.enabled, anonymous.paths), (true, vec![Str::from("/livez")]));
            let [jwt] = read.jwt.as_slice() else { panic!("{:?}", read.jwt) };
            assert_eq!((jwt.issuer.url.as_str(), jwt.issuer.audiences.len()), ("https://a", 2));
            assert_eq!(jwt.claim_validation_rules[0].required_value, "blue");
            assert_eq!(jwt.claim_mappings.username.prefix.as_deref(), Some(""));
            assert_eq!(jwt.claim_mappings.groups.prefix, None);
            assert_eq!(jwt.claim_mappings.extra[0].value_expression, "claims.c");
            assert_eq!(jwt.user_validation_rules.len(), 1);
        }
    }

    #[test]
    fn what_is_wrong_with_the_form_is_told_as_upstream_does() {
        let check = |body: &str, expect: &str| {
            let text = format!("apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n{body}");
            let why = AuthenticationConfiguration::read(text.as_bytes()).expect_err(body);
            assert_eq!(why.to_string(), expect, "{body}");
        };
        let go = "json: cannot unmarshal";
        check(
            "jwt: 3",
            &format!(
                "{go} number into Go struct field AuthenticationConfiguration.jwt of type \
                 []v1.JWTAuthenticator (line 3)"
            ),
        );
        check(
            "jwt:\n- issuer: {audiences: a}",
            &format!("{go} string into Go struct field Issuer.jwt.issuer.audiences of type []string (line 4)"),
        );
        check(
            "jwt:\n- claimMappings: {username: {claim: a, prefix: 1}}",
            &format!(
                "{go} number into Go struct field PrefixedClaimOrExpression.jwt.claimMappings.username.prefix of type \
                 string (line 4)"
            ),
        );
        check(
            "jwt:\n- foo: 1\n  bar: 2\nbaz: 3\n",
            "strict decoding error: unknown field \"baz\" (line 6), unknown field \"jwt[0].bar\" (line 5), \
             unknown field \"jwt[0].foo\" (line 4)",
        );
        check("metadata: {name: x}", "strict decoding error: unknown field \"metadata\" (line 3)");
    }
}
