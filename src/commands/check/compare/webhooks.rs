//! Shakes hands with each webhook. Where that fails, the Go server's metrics tell whether it fares better.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result};
use apimachinery::meta::Status;
use assembly::chain::trial::TrialServer;
use configuration::config::Config;
use outbound::{KubeconfigWebhook, Webhook, WebhookHealth, egress::Network};

use super::{
    connections::retried,
    discovery::CRDS,
    metrics,
    objects::Key,
    report::{Area, Report},
    servers::{Servers, Side, each},
};
use crate::commands::check::report::counted;

const AREA: Area = Area::Connections;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The Go server's own requests, by host and status code. The code is `<error>` if there was no response.
const REQUESTS: &str = "rest_client_requests_total";
const NEXT: &str = "Check its certificate and ciphers: RSA keys under 2,048 bits and weak ciphers are refused.";
const UNCALLED: &str = "webhook not reached, and not called by the Go server";
const HAVE_IT_CALLED: &str = "Send the Go server a dry run that calls it, and compare again";

/// What the Go server's metrics say of its calls to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GoCalls {
    Answered,
    Unanswered,
    None,
    /// It hides the metric.
    Unknown,
}

/// `earlier` are the Go server's metrics from the start of the comparison.
pub(super) async fn check(
    servers: &Servers,
    ours: &TrialServer,
    config: &Config,
    earlier: &str,
    report: &mut Report,
) -> Result<()> {
    // Until then, every Service seems to be down.
    ours.resolver.ready().await.context("cannot read the Services")?;
    let (admission, conversion) = (ours.webhooks.list().await?, conversion_webhooks(servers, ours).await?);
    let files = (config.authentication.token_webhook.iter().map(|webhook| &webhook.file))
        .chain(config.authorization.authorizers.iter().filter_map(|it| it.webhook.as_ref().map(|(_, file)| file)))
        .chain(config.audit.webhook.iter().map(|webhook| &webhook.file));
    let mut of_files = Vec::new();
    for file in files {
        of_files.push((file, KubeconfigWebhook::load_through(file, ours.egress.to(Network::ControlPlane))?));
    }

    let mut all: Vec<(String, &Webhook)> = Vec::new();
    let mut failing_open = BTreeSet::new();
    for hook in &admission {
        let policy = if hook.fails_closed { "fails closed" } else { "fails open" };
        let name = format!("{} in {}, which {policy}", hook.name, hook.configuration);
        if !hook.fails_closed {
            failing_open.insert(name.clone());
        }
        all.push((name, hook.client()));
    }
    all.extend(conversion.iter().map(|(crd, client)| (format!("the conversion of {crd}"), client)));
    all.extend(of_files.iter().map(|(file, webhook)| (file.display().to_string(), webhook.client())));
    let images = config.admission.settings.image_policy.iter();
    all.extend(images.map(|policy| ("ImagePolicyWebhook".to_owned(), policy.webhook().client())));

    let probe = async |client: &Webhook| retried(async || client.probe(TIMEOUT).await).await;
    let outcomes = each("connecting to webhooks", all.iter().map(|(_, client)| *client), probe).await;
    let (mut reached, mut failures) = (Vec::new(), Vec::new());
    for ((name, client), outcome) in all.iter().zip(outcomes) {
        match (outcome, client.health()) {
            (Ok(()), _) => reached.push(client.host()),
            (Err(_), WebhookHealth::Unavailable(why)) => {
                report.skipped(AREA, "webhook down for any server", format!("{name}: {why}"));
            }
            (Err(error), _) => failures.push((name, client.host(), error)),
        }
    }
    report.equal(AREA, reached.len(), counted(reached.len(), "webhook"));
    if failures.is_empty() {
        return Ok(());
    }

    // If it cannot be read, nothing is known of the Go server's calls.
    let latest = metrics::read(servers, Side::Go).await.unwrap_or_default();
    let reached = BTreeSet::from_iter(reached);
    for (name, host, error) in failures {
        let example = format!("{name}: {error}");
        let (is_weak, fails_open) = (error.is_weak_tls(), failing_open.contains(name));
        match go_calls(earlier, &latest, host) {
            GoCalls::Unanswered => report.skipped(AREA, "webhook not reached by the Go server either", example),
            GoCalls::None if fails_open && !is_weak => report.skipped(AREA, UNCALLED, example),
            GoCalls::None => report.failed(AREA, UNCALLED, format!("{example}. {HAVE_IT_CALLED}")),
            _ if is_weak => report.differs(AREA, "webhook not reached", example, NEXT),
            // The responses are explained by a webhook on the same server, with another CA bundle.
            GoCalls::Answered if fails_open && reached.contains(host) => {
                report.skipped(AREA, "webhook not reached, although its server is", example);
            }
            GoCalls::Answered => report.failed(AREA, "webhook not reached, which has answered the Go server", example),
            GoCalls::Unknown => {
                report.failed(AREA, "webhook not reached, and the Go server's calls are unknown", example);
            }
        }
    }
    Ok(())
}

/// Judges by the calls between two readings of the metrics or, if there were none, by all since the server's start.
fn go_calls(earlier: &str, latest: &str, host: &str) -> GoCalls {
    let count = |page: &str, is_answered: bool| -> f64 {
        let series = metrics::series(page, REQUESTS).filter(|series| series.label("host") == Some(host));
        let series = series.filter(|series| (series.label("code") != Some("<error>")) == is_answered);
        series.filter_map(|series| series.value.parse::<f64>().ok()).sum()
    };
    let since = |before: &str| {
        let has_grown = |is_answered| count(latest, is_answered) > count(before, is_answered);
        if has_grown(true) { Some(GoCalls::Answered) } else { has_grown(false).then_some(GoCalls::Unanswered) }
    };
    // The server's calls to itself are always there.
    if metrics::series(latest, REQUESTS).next().is_none() {
        return GoCalls::Unknown;
    }
    since(earlier).or_else(|| since("")).unwrap_or(GoCalls::None)
}

/// Returns a client for each CRD that has a conversion webhook.
async fn conversion_webhooks(servers: &Servers, ours: &TrialServer) -> Result<Vec<(String, Webhook)>, Status> {
    let mut list = servers.list(Side::Ours, CRDS, "");
    let mut webhooks = Vec::new();
    while let Some(crd) = list.next().await? {
        if let Some(config) = crd.at(&["spec", "conversion", "webhook", "clientConfig"]) {
            webhooks.push((Key::of(&crd).0, Webhook::of_config(config, ours.resolver.clone())));
        }
    }
    Ok(webhooks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_calls_outweigh_earlier_ones() {
        let page = |(answered, unanswered): (u32, u32)| {
            [("200", "hook:443", answered), ("<error>", "hook:443", unanswered), ("200", "other:443", 9)]
                .map(|(code, host, count)| {
                    format!(r#"{REQUESTS}{{code="{code}",host="{host}",method="POST"}} {count}"#)
                })
                .join("\n")
        };
        for (earlier, latest, expected) in [
            ((0, 0), (0, 0), GoCalls::None),
            ((0, 5), (0, 5), GoCalls::Unanswered),
            ((5, 5), (5, 5), GoCalls::Answered),
            ((5, 5), (5, 6), GoCalls::Unanswered),
            ((0, 5), (1, 9), GoCalls::Answered),
        ] {
            assert_eq!(go_calls(&page(earlier), &page(latest), "hook:443"), expected, "{earlier:?} {latest:?}");
        }
        assert_eq!(go_calls(&page((0, 5)), "", "hook:443"), GoCalls::Unknown);
    }
}
