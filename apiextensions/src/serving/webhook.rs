//! The `Webhook` conversion strategy: sends `ConversionReview` requests over HTTPS.
//!
//! A webhook may hang, fail or misbehave, so calls have a deadline and a response size limit, and
//! only permitted changes are accepted. Errors affect only the request that needed the conversion.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::status::{Quotes, Status},
    object, schema,
};
use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use generic_server::custom::CustomStrategy;
use outbound::Call;
use registry::{Resolver, resource::RemoteConversion};

use super::{
    conversion_response,
    metrics::{ConversionMetrics, Failure},
};
use crate::definition::Definition;

/// Upstream's call timeout.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The response size limit: a multiple of the request size, plus a fixed number of bytes.
const GROWTH: usize = 4;
const ROOM: usize = 1 << 20;
const GROUP: &str = "apiextensions.k8s.io";

/// The webhook of one definition.
pub(super) struct Webhook {
    definition: Str,
    group: Str,
    /// The first review version that both sides support.
    review: Option<&'static str>,
    strategy: Arc<CustomStrategy>,
    config: Value,
    services: Arc<Resolver>,
    /// `None` once it is closed.
    client: ArcSwapOption<outbound::Webhook>,
    metrics: Arc<ConversionMetrics>,
}

/// A failed review: the kind of failure, and the error with upstream's message.
struct Refusal(Failure, Status);

impl Refusal {
    fn new(failure: Failure, why: String) -> Self {
        Refusal(failure, Status::unknown_error(why))
    }

    /// Marks a failure without a response, which therefore quotes no object.
    fn unanswered(self) -> Self {
        Refusal(self.0, self.1.quoting(Quotes::Names))
    }

    /// Returns what `status` may say of it.
    fn reported(&self) -> &str {
        if self.1.quotes == Quotes::Names {
            &self.1.message
        } else {
            "its response was an error or invalid, and is not shown, because it may quote credentials"
        }
    }
}

impl Webhook {
    /// Returns a CRD's conversion webhook, if it uses one.
    pub(super) fn of(
        definition: Definition<'_>,
        strategy: &Arc<CustomStrategy>,
        services: &Arc<Resolver>,
        metrics: &Arc<ConversionMetrics>,
    ) -> Option<Arc<Self>> {
        let conversion = definition.0.at(&["spec", "conversion"])?;
        if conversion.str_at(&["strategy"]) != Some("Webhook") {
            return None;
        }
        let webhook = conversion.get("webhook")?;
        let config = webhook.get("clientConfig")?;
        let versions = webhook.get("conversionReviewVersions").and_then(Value::as_array).unwrap_or_default();
        let known = |version: &Value| ["v1", "v1beta1"].into_iter().find(|known| version.as_str() == Some(known));
        let name = definition.0.str_at(&["metadata", "name"]).unwrap_or("");
        Some(Arc::new(Webhook {
            definition: name.into(),
            group: definition.group(),
            review: versions.iter().find_map(known),
            strategy: strategy.clone(),
            config: config.clone(),
            services: services.clone(),
            client: ArcSwapOption::from_pointee(outbound::Webhook::of_config(config, services.clone())),
            metrics: metrics.clone(),
        }))
    }

    /// Gives up the connections and their series, since an old copy of a resource table may hold the webhook for long.
    pub(super) fn close(&self) {
        self.client.store(None);
    }

    /// Returns the client. A request that outlasts its CRD's generation gets one of its own.
    fn client(&self) -> Arc<outbound::Webhook> {
        let own = || Arc::new(outbound::Webhook::of_config(&self.config, self.services.clone()));
        self.client.load_full().unwrap_or_else(own)
    }

    async fn review(&self, objects: &[Value], to: &str, what: &str) -> Result<Vec<Value>, Refusal> {
        let Some(version) = self.review else {
            return Err(Refusal::new(Failure::Call, "no supported conversion review versions".to_owned()).unanswered());
        };
        let uid = uuid::Uuid::new_v4().to_string();
        let request = object! { "uid" => uid.as_str(), "desiredAPIVersion" => to, "objects" => objects.to_vec() };
        // Upstream's request includes an empty serialized response.
        let answer = object! {
            "uid" => "", "convertedObjects" => Value::Null, "result" => object! { "metadata" => Value::object() },
        };
        let review = object! {
            "kind" => "ConversionReview", "apiVersion" => format!("{GROUP}/{version}"), "request" => request,
            "response" => answer,
        };
        let document = json::encode(&review);
        let limit = document.len().saturating_mul(GROWTH).saturating_add(ROOM);
        let failed =
            |failure, why: String| Refusal::new(failure, format!("conversion webhook for {what} failed: {why}"));
        let call = Call { timeout: TIMEOUT, limit };
        let span = traces::span("Call conversion webhook", |a| {
            a.text("custom-resource-definition", &self.definition);
            a.text("desired-api-version", to);
            a.int("object-count", objects.len());
            a.text("UID", &uid);
        });
        let client = self.client();
        let calling = pin!(client.call(document, call));
        let called = span.within(calling).await;
        let body = called.map_err(|why| {
            let refusal = failed(Failure::Call, why.to_string());
            if why.code().is_none() { refusal.unanswered() } else { refusal }
        })?;
        span.event("Request completed", |_| {});
        conversion_response::of_review(&body, version, &uid).map_err(|why| failed(Failure::Malformed, why))
    }

    async fn converted(&self, objects: Vec<Value>, to: &str) -> Result<Vec<Value>, Refusal> {
        let what = shown(&objects);
        let converted = self.review(&objects, to, &what).await?;
        if converted.len() != objects.len() {
            let (got, expected) = (converted.len(), objects.len());
            let why = format!("conversion webhook for {what} returned {got} objects, expected {expected}");
            return Err(Refusal::new(Failure::Partial, why));
        }
        let pairs = objects.iter().zip(converted);
        pairs
            .map(|(original, answer)| conversion_response::checked(original, answer, to))
            .collect::<Result<_, _>>()
            .map_err(|problem| Refusal::new(Failure::Invalid, problem.of(&what)))
    }
}

/// An apply can prune an object down to its kind and apiVersion, which leaves a webhook nothing to convert.
fn converted_if_empty(objects: &[Value], api_version: &str) -> Option<Value> {
    let [object] = objects else { return None };
    if !object.as_object()?.keys().all(|name| matches!(name.as_str(), "kind" | "apiVersion")) {
        return None;
    }
    let mut converted = object.clone();
    converted.set(&["apiVersion"], api_version);
    Some(converted)
}

/// Describes the converted objects for errors, using the item kind even for a list.
fn shown(objects: &[Value]) -> String {
    let text = |key: &str| objects.first().and_then(|o| o.str_at(&[key])).unwrap_or("");
    format!("{}, Kind={}", text("apiVersion"), text("kind"))
}

#[async_trait]
impl RemoteConversion for Webhook {
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        let mut converted = self.convert_unpruned(objects, api_version).await?;
        let version = api_version.rsplit('/').next().unwrap_or(api_version);
        let schema = self.strategy.schema(version).unwrap_or_default();
        for object in &mut converted {
            schema::prune_converted(&schema, object);
        }
        Ok(converted)
    }

    async fn convert_unpruned(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        if let Some(empty) = converted_if_empty(&objects, api_version) {
            return Ok(vec![empty]);
        }
        let from = objects.first().and_then(|o| o.str_at(&["apiVersion"])).unwrap_or("");
        let from = Str::from(from.strip_prefix(self.group.as_str()).unwrap_or(from).trim_start_matches('/'));
        let begun = Instant::now();
        let result = self.converted(objects, api_version).await;
        let elapsed = begun.elapsed();
        let to = api_version.rsplit('/').next().unwrap_or(api_version);
        self.metrics.observe(&self.definition, &from, to, elapsed, result.as_ref().err().map(|r| r.0));
        self.client().record(result.as_ref().err().map(Refusal::reported));
        result.map_err(|Refusal(_, status)| status)
    }

    async fn probe(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        if let Some(empty) = converted_if_empty(&objects, api_version) {
            return Ok(vec![empty]);
        }
        self.converted(objects, api_version).await.map_err(|Refusal(_, status)| status)
    }

    fn webhook_outcomes(&self) -> Option<histograms::recent::Outcomes> {
        Some(self.client().outcomes.clone())
    }

    fn webhook_health(&self) -> Option<outbound::WebhookHealth> {
        Some(self.client().health())
    }
}
