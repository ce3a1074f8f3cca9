//! The chain of admission plugins.

use std::sync::Arc;

use ::admission::{Manifests, Policies, RestMapper};
use anyhow::{Context as _, Result};
use auth::Authorizer;
use kube_core::{
    admission::{Leftovers, NamespaceLifecycle, PluginContext, build_plugin},
    groups::rbac::{Rbac, no_escalation},
};
use registry::{
    admission,
    admission::{Admission, AdmissionMetrics, AlwaysAdmit, AlwaysDeny, OwnChain},
};

use super::{
    assembly::{Assembly, Storage},
    read_only::ReadOnly,
    refusals,
};

/// Builds the configured admission plugins, in order. Some write objects themselves, which go through the whole chain.
pub(super) fn chain(
    assembly: &Assembly<'_>,
    Storage { listers, backing, definitions, .. }: &Storage,
    (policies, manifests): (&Policies, &Manifests),
    (rbac, authorizer): (Arc<Rbac>, &Arc<dyn Authorizer>),
) -> Result<Arc<dyn Admission>> {
    let Assembly { config, tables, metrics, environment, .. } = assembly;
    let recording = refusals::authorizer(authorizer.clone(), assembly.refusals());
    let (tables, mut errors) = (&RestMapper(tables.all()), Vec::new());
    let chain = Arc::new_cyclic(|chain| {
        let context = |name: &str| {
            // Other plugins also ask questions that refuse nothing.
            let authorizer = if name == "OwnerReferencesPermissionEnforcement" { &recording } else { authorizer };
            PluginContext::new(listers, OwnChain(chain.clone()), authorizer, tables, &config.admission.settings)
        };
        let plugin = |name: &str| -> Result<Arc<dyn Admission>> {
            let found: Option<Arc<dyn Admission>> = match name {
                "AlwaysAdmit" => Some(Arc::new(AlwaysAdmit)),
                "AlwaysDeny" => Some(Arc::new(AlwaysDeny)),
                "NamespaceLifecycle" => {
                    let leftovers =
                        Leftovers::new(backing, listers, definitions.clone(), &config.controllers.selection);
                    Some(Arc::new(NamespaceLifecycle::new(listers.of("", "namespaces").clone(), Some(leftovers))))
                }
                name => {
                    let found = policies.plugin(name, manifests);
                    let found = found.map_err(|why| anyhow::anyhow!("admission plugin {name:?}: {why}"))?;
                    found.or_else(|| build_plugin(name, &context(name)))
                }
            };
            // Fail startup if a plugin that the table marks as built is missing.
            found.with_context(|| {
                format!("admission plugin {name:?} is not implemented; remove it from --enable-admission-plugins")
            })
        };
        let mut plugins: Vec<(_, Arc<dyn Admission>)> = Vec::new();
        if config.is_read_only {
            plugins.push(("ReadOnly", Arc::new(ReadOnly)));
        }
        for name in &config.admission.plugins {
            match plugin(name) {
                Ok(plugin) => plugins.push((*name, plugin)),
                Err(why) => errors.push(why),
            }
        }
        let no_escalation = no_escalation(rbac, authorizer.clone());
        plugins.push(("NoEscalation", refusals::escalation(no_escalation, assembly.refusals())));
        plugins.extend(assembly.activity().map(|log| ("RecordActivity", log.clone() as _)));
        match &environment.collector {
            Some(collector) => admission::Chain::new(collector.wrap(plugins), None),
            None => admission::Chain::new(plugins, Some(&AdmissionMetrics::new(metrics.registry()))),
        }
    });
    for error in errors {
        environment.step::<()>(Err(error))?;
    }
    Ok(chain)
}
