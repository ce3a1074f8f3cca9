//! Sets up the in-process controllers (`--controllers` and `--simulate-nodes`).

use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result};
use apimachinery::Str;
use arc_swap::ArcSwap;
use configuration::config::Config;
use controllers::{
    ControllerOptions, PipelineSlot,
    framework::{Backlog, Framework},
};
use generic_server::{table::ResourceTable, tasks::Task};
use kube_core::{
    controllers::authorities::{Authorities, AuthorityFiles},
    service_accounts::KeySource,
};
use pki::Pki;
use registry::{Lister, Listers};
use simulation::Rules;

/// Builds the controller tasks and the slot they send requests through, which is filled once the pipeline is built.
pub(super) fn controllers(
    config: &Config,
    pki: &Pki,
    (listers, definitions, tables): (&Listers, &Arc<Lister>, Vec<Arc<ArcSwap<ResourceTable>>>),
    token_keys: KeySource,
    (metrics, backlog): (&prometheus::Registry, &OnceLock<Backlog>),
) -> Result<(Vec<Task>, PipelineSlot)> {
    let pipeline_slot = PipelineSlot::default();
    let settings = &config.controllers;
    let simulated_nodes = config.simulation.nodes;
    let migrates = config.custom_resources.migrates;
    if let Some(flag) = settings.turned_off_by {
        tracing::info!(
            "the built-in controllers are off because of --{flag}; unless kube-controller-manager runs, pass \
             --controllers='*' to delete namespaces and collect garbage"
        );
    }
    if settings.selection.is_empty() && simulated_nodes == 0 && !migrates {
        return Ok((Vec::new(), pipeline_slot));
    }
    let root_ca = pki.root_ca().follow()?;
    let authorities = authorities(config, pki)?;
    let options = ControllerOptions {
        selection: &settings.selection,
        pipeline_slot: pipeline_slot.clone(),
        tables,
        listers: listers.clone(),
        definitions: definitions.clone(),
        metrics,
        single: config.storage.etcd.is_none(),
        identity: identity(platform::host::name()),
        root_ca,
        token_keys,
        authorities,
    };
    let framework = Framework::new(options);
    backlog.get_or_init(|| framework.backlog());
    let (tasks, leadership) = framework.selected().unzip();
    let mut tasks = tasks.unwrap_or_default();
    if migrates {
        tasks.extend(framework.custom_resource_migrator());
    }
    match simulated_nodes {
        0 => tasks.extend(leadership.map(|leadership| simulation::hint(&framework, &leadership))),
        count => tasks.extend(simulation::tasks(&framework, count, rules(config)?)),
    }
    Ok((tasks, pipeline_slot))
}

fn rules(config: &Config) -> Result<Rules> {
    let Some(path) = &config.simulation.rules_file else {
        return Ok(Rules::default());
    };
    let content =
        generic_server::config_files::read(path).map_err(anyhow::Error::msg).context("--simulation-rules-file")?;
    Rules::parse(&content).with_context(|| format!("--simulation-rules-file: {}", path.display()))
}

/// Returns the CAs for certificate signing requests: those from the flags, else the server's own if it is the client
/// CA. A CA that cannot sign fails startup.
fn authorities(config: &Config, pki: &Pki) -> Result<Authorities> {
    let settings = &config.controllers;
    if !settings.selection.has("certificatesigningrequest-signing-controller") {
        return Ok(Authorities::default());
    }
    let authorities = match (&settings.authorities, &pki.signer) {
        (Some(authorities), _) => authorities.clone(),
        (None, Some(own)) => {
            let files = AuthorityFiles { certificate: own.certificate.clone(), key: own.key.clone() };
            Authorities::one(files, settings.signing_duration)
        }
        (None, None) => {
            tracing::info!("CertificateSigningRequests are not signed; set --cluster-signing-cert-file to sign them");
            Authorities::default()
        }
    };
    authorities.check()?;
    Ok(authorities)
}

/// Returns a lease holder identity: the hostname plus a suffix unique to this process.
fn identity(host: &str) -> Str {
    let start = apimachinery::meta::Timestamp::now();
    format!("{host}_{}_{}{:09}", std::process::id(), start.seconds(), start.nanos()).into()
}
