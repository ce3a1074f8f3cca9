//! `serviceaccounts/token`: serves TokenRequests.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{FieldError, GroupKind, GroupResource, GroupVersionKind, GvkRef, Meta, TimeForm, Timestamp, status::Status},
    object,
};
use async_trait::async_trait;
use generic_server::{endpoint::Endpoint, request::Request, response::Response};
use registry::{
    Registry,
    features::{FeatureGate, Features},
};
use storage::cache::ReadAt;

use super::{TokenSettings, attestations, claims::NewToken, lookup::Lookup};
use crate::{
    defaults::{part, pointer},
    subresources::create_only::{CreateOnlyRequest, check_name},
    validation::{Errors, Field},
};

const KIND: GvkRef<'static> = GvkRef::new("authentication.k8s.io", "v1", "TokenRequest");
/// Default token lifetime, in seconds.
const DEFAULT_SECONDS: i64 = 3600;
/// The lifetime in seconds that kubelets request for pod tokens. It is extended for clients that do not refresh the
/// token.
const POD_TOKEN_SECONDS: i64 = 3607;

/// Serves token requests.
pub(crate) struct TokenRequests {
    pub(crate) settings: TokenSettings,
    /// The service account registry, whose admission chain applies.
    pub(crate) accounts: Arc<Registry>,
    pub(crate) lookup: Lookup,
}

/// The audit annotation for an issued token.
const ISSUED: &str = "authentication.kubernetes.io/issued-credential-id";
/// The annotation for a token request whose UID differs from the account's.
const UID_MISMATCH: &str = "authentication.k8s.io/token-request-uid-mismatch";

/// The objects that a token is bound to, besides its account.
#[derive(Default)]
struct Binding {
    objects: Vec<(&'static str, Value)>,
    to_pod: bool,
}

#[async_trait]
impl Endpoint for TokenRequests {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let accounts = &self.accounts;
        let mut posted = CreateOnlyRequest::read(request, &accounts.row, KIND).await?;
        let made = self.make(&mut posted).await;
        Ok(posted.answer(made))
    }
}

impl TokenRequests {
    /// Issues a token and returns the request object containing it.
    async fn make(&self, posted: &mut CreateOnlyRequest) -> Result<Value, Status> {
        let accounts = &self.accounts;
        let (name, namespace) = (posted.request.info.name.clone(), posted.request.info.namespace.clone());
        pointer(part(&mut posted.document, "spec"), "expirationSeconds", DEFAULT_SECONDS);
        posted.request.audit.object(&posted.document);
        posted.track()?;
        // Plugins see the audiences as requested: none if the server's defaults apply.
        posted.mutate(accounts, &accounts.row, &name).await?;
        check_place(&posted.document, &namespace, &name)?;
        let account = accounts.get_value(&namespace, &name).await?;
        if let Err(why) = check_uid(&posted.document, &account) {
            if accounts.settings().features.enabled(FeatureGate::TokenRequestServiceAccountUIDValidation) {
                return Err(Status::conflict(&GroupResource::new(KIND.group, KIND.kind), &name, &why));
            }
            posted.warnings.push(format!(
                "{why} but TokenRequestServiceAccountUIDValidation is not enabled. In the future, this will return a \
                 conflict error"
            ));
            posted.request.audit.annotate(UID_MISMATCH, why);
        }
        let now = Timestamp::now();
        self.complete(&mut posted.document, &account, now);
        validate(&posted.document, &accounts.settings().features)?;
        posted.validate(accounts, &accounts.row, &name).await?;
        let binding = self.binding(&posted.document, &account).await?;
        let seconds = self.limit(posted);
        let id = uuid::Uuid::new_v4().to_string();
        let token = self.token(&posted.document, &account, (&binding, &id), now).await?;
        posted.request.audit.annotate(ISSUED, format!("JTI={id}"));
        let expires = now.plus_seconds(seconds).text(TimeForm::Seconds);
        posted.document.set(&["status"], object! { "token" => token, "expirationTimestamp" => expires });
        Ok(posted.document.clone())
    }

    /// Fills in fields that the request omitted.
    fn complete(&self, request: &mut Value, account: &Value, now: Timestamp) {
        let account = Meta::of(account);
        request.set(&["metadata", "name"], account.name());
        request.set(&["metadata", "namespace"], account.namespace());
        request.set(&["metadata", "creationTimestamp"], now.text(TimeForm::Seconds));
        if Meta::of(request).uid().is_empty() {
            request.set(&["metadata", "uid"], account.uid());
        }
        let audiences = request.at(&["spec", "audiences"]).and_then(Value::as_array);
        if audiences.is_none_or(<[Value]>::is_empty) {
            request.set(&["spec", "audiences"], self.settings.audiences.to_vec());
        }
        // Admission sees the Go type's zero status, before a token is issued.
        request.set(&["status"], object! { "token" => "", "expirationTimestamp" => Value::Null });
    }

    /// Finds the object to bind the token to.
    async fn binding(&self, request: &Value, account: &Value) -> Result<Binding, Status> {
        let Some(reference) = request.at(&["spec", "boundObjectRef"]).filter(|r| !r.is_null()) else {
            return Ok(Binding::default());
        };
        let text = |key: &str| reference.str_at(&[key]).unwrap_or_default();
        let kind = GroupVersionKind::from_api_version(text("apiVersion"), text("kind"));
        let group = kind.group.as_str();
        let (namespace, name) = (Meta::of(account).namespace(), text("name"));
        let mut binding = Binding::default();
        if let ("", "Pod" | "Secret" | "Node") = (group, text("kind")) {
            check_name(name)?;
        }
        let object = match (group, text("kind")) {
            ("", "Pod") => {
                let pod = self.lookup.pods.get_value(namespace, name).await?;
                let account = Meta::of(account).name();
                if pod.str_at(&["spec", "serviceAccountName"]) != Some(account) {
                    return Err(Status::bad_request(format!(
                        "cannot bind token for serviceaccount {account:?} to pod running with different serviceaccount name."
                    )));
                }
                if let Some(node) = self.node_of(&pod).await {
                    binding.objects.push(("node", node));
                }
                binding.to_pod = true;
                ("pod", pod)
            }
            ("", "Secret") => ("secret", self.lookup.secrets.get_value(namespace, name).await?),
            ("", "Node") => ("node", self.lookup.nodes.get_value("", name).await?),
            _ if attestations::is_webhook(reference)
                && self.accounts.settings().features.enabled(Change::TokenAttestations) =>
            {
                let why = "feature gate APIServerWebhookAuthenticationToken is disabled";
                return Err(Status::bad_request(format!("cannot bind token to object of type {kind} ({why})")));
            }
            _ => return Err(Status::bad_request(format!("cannot bind token to object of type {kind}"))),
        };
        let uid = text("uid");
        if !uid.is_empty() && uid != Meta::of(&object.1).uid() {
            let why = format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been \
                 deleted and then recreated"
            );
            return Err(Status::conflict(&GroupResource::new(group, text("kind")), name, why));
        }
        binding.objects.push(object);
        Ok(binding)
    }

    /// Returns the node that runs a pod, or just its name if the node is not found.
    async fn node_of(&self, pod: &Value) -> Option<Value> {
        let name = pod.str_at(&["spec", "nodeName"]).filter(|name| !name.is_empty())?;
        let nodes = &self.lookup.nodes;
        let found = nodes.get("", name, ReadAt::Any).await.ok().and_then(|node| nodes.decode(&node.json()).ok());
        Some(found.unwrap_or_else(|| object! { "metadata" => object! { "name" => name } }))
    }

    /// Caps the lifetime at the maximum and returns it, in seconds.
    fn limit(&self, posted: &mut CreateOnlyRequest) -> i64 {
        let (asked, max) = (seconds(&posted.document), self.settings.max_expiration_seconds);
        if max == 0 || asked <= max {
            return asked;
        }
        posted.warnings.push(format!("requested expiration of {asked} seconds shortened to {max} seconds"));
        posted.document.set(&["spec", "expirationSeconds"], max);
        max
    }

    async fn token(
        &self,
        request: &Value,
        account: &Value,
        (binding, id): (&Binding, &str),
        now: Timestamp,
    ) -> Result<String, Status> {
        let failed = |why: String| Status::unknown_error(format!("failed to generate token: {why}"));
        let audiences = request.at(&["spec", "audiences"]).and_then(Value::as_array).unwrap_or_default();
        let audiences: Vec<Str> = audiences.iter().filter_map(Value::as_shared_str).cloned().collect();
        let (mut lifetime, mut warn_after) = (seconds(request), 0);
        let for_us = audiences.iter().all(|audience| self.settings.audiences.contains(audience));
        if let Some(extended) = self.settings.extended_seconds
            && binding.to_pod
            && lifetime == POD_TOKEN_SECONDS
            && for_us
        {
            (lifetime, warn_after) = (extended, lifetime);
        }
        let token = NewToken {
            issuer: &self.settings.issuers[0],
            audiences: &audiences,
            account,
            bound: &binding.objects,
            lifetime,
            warn_after,
            id,
        };
        self.settings.keys.sign(&token.claims(now)).await.map_err(failed)
    }
}

fn seconds(request: &Value) -> i64 {
    request.at(&["spec", "expirationSeconds"]).and_then(Value::as_i64).unwrap_or(0)
}

/// Checks that the body's name and namespace, if set, match the account.
fn check_place(request: &Value, namespace: &str, name: &str) -> Result<(), Status> {
    let meta = Meta::of(request);
    for (member, found, expected) in [("name", meta.name(), name), ("namespace", meta.namespace(), namespace)] {
        if !found.is_empty() && found != expected {
            let detail = format!("must match the service account {member} if specified");
            let error = FieldError::invalid(format!("metadata.{member}"), found, detail);
            return Err(Status::invalid(&GroupKind::new(KIND.group, KIND.kind), name, vec![error]));
        }
    }
    Ok(())
}

/// Checks that the body's UID, if set, matches the account, which may have been deleted and recreated.
fn check_uid(request: &Value, account: &Value) -> Result<(), String> {
    let (found, account) = (Meta::of(request).uid(), Meta::of(account));
    if found.is_empty() || found == account.uid() {
        return Ok(());
    }
    Err(format!(
        "the UID in the token request ({found}) does not match the UID of the service account ({})",
        account.uid()
    ))
}

fn validate(request: &Value, features: &Features) -> Result<(), Status> {
    let mut errors = Errors::with(features);
    let seconds = seconds(request);
    let out_of_bounds = match seconds {
        ..600 => Some("may not specify a duration less than 10 minutes"),
        4_294_967_297.. => Some("may not specify a duration larger than 2^32 seconds"),
        _ => None,
    };
    if let Some(detail) = out_of_bounds {
        errors.push(FieldError::invalid("spec.expirationSeconds", seconds, detail));
    }
    if errors.enabled(Change::TokenAttestations) {
        attestations::validate(&Field::root(request).at("spec"), &mut errors);
    }

    if errors.len() == 0 {
        return Ok(());
    }
    Err(Status::invalid(&GroupKind::new(KIND.group, KIND.kind), "", errors.into_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_validity_has_bounds() {
        let check = |seconds: i64, good: bool| {
            let request = object! { "spec" => object! { "expirationSeconds" => seconds } };
            assert_eq!(validate(&request, &Features::default()).is_ok(), good, "{seconds}");
        };
        check(599, false);
        check(600, true);
        check(1 << 32, true);
        check((1 << 32) + 1, false);
    }

    #[test]
    fn the_document_names_its_account_or_none() {
        let request = |name: &str| object! { "metadata" => object! { "name" => name } };
        assert!(check_place(&request(""), "n", "robot").is_ok());
        assert!(check_place(&request("robot"), "n", "robot").is_ok());
        let status = check_place(&request("other"), "n", "robot").expect_err("another account");
        assert_eq!(
            status.message,
            "TokenRequest.authentication.k8s.io \"robot\" is invalid: metadata.name: Invalid value: \"other\": must match the \
             service account name if specified"
        );
    }
}
