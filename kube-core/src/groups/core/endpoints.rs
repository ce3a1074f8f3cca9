//! Core group handlers for resources that are not stored: bindings and subresources with custom logic.

use std::sync::Arc;

use apimachinery::meta::GroupResource;
use generic_server::table::Endpoints;
use outbound::ClientError;
use registry::Registries;

use super::pods;
use crate::{
    service_accounts::{Lookup, TokenRequests, TokenSettings},
    subresources::connect,
};

/// Builds the group's endpoints.
///
/// # Errors
/// The kubelet certificates are unusable.
pub(crate) fn endpoints(
    registries: &Registries,
    lookup: Lookup,
    tokens: &TokenSettings,
    kubelets: &connect::KubeletSettings,
) -> Result<Endpoints, ClientError> {
    let pods = registries.of("", "pods").clone();
    let bindings = super::resources().into_iter().find(|row| row.plural == "bindings").expect("the group has the row");
    let tokens =
        TokenRequests { settings: tokens.clone(), accounts: registries.of("", "serviceaccounts").clone(), lookup };
    let mut table: Vec<connect::Served> = vec![
        ("bindings", Arc::new(pods::Binding { row: bindings, pods: pods.clone() })),
        ("pods/binding", Arc::new(pods::Binding { row: (*pods.row).clone(), pods: pods.clone() })),
        ("serviceaccounts/token", Arc::new(tokens)),
        (
            "pods/eviction",
            Arc::new(pods::Eviction {
                pods: pods.clone(),
                budgets: registries.of("policy", "poddisruptionbudgets").clone(),
                writers: Default::default(),
            }),
        ),
    ];
    table.extend(connect::endpoints(registries, kubelets)?);
    Ok(table.into_iter().map(|(path, endpoint)| (GroupResource::new("", path), endpoint)).collect())
}
