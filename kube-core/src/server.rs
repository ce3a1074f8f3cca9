//! The server of the built-in groups.

use std::sync::Arc;

use apimachinery::{Str, meta::GroupResource};
use arc_swap::ArcSwap;
use auth::Authorizer;
use authn::{NoRandomNumbers, TokenAuthenticators};
use generic_server::{
    flow_control::FlowControl,
    server::{Builder, GenericServer, ServerScope},
    table::{ResourceTable, entries},
    tasks::Task,
};
use outbound::ClientError;
use registry::{Backing, Listers, Registries, Registry, admission::Admission, features::FeatureGate};
use tokio::sync::watch;

use crate::{
    admission, allocators,
    allocators::Network,
    compatible::resources_as,
    groups::{
        admissionregistration, authentication, authorization, certificates, coordination, core, flowcontrol, rbac,
        resource,
    },
    namespaces, service_accounts,
    service_accounts::{Lookup, Verifier},
    subresources::connect,
};

const FLOW_CONTROL: &str = "flowcontrol.apiserver.k8s.io";
const ADMISSION: &str = "admissionregistration.k8s.io";

/// The settings and dependencies of the core server.
pub struct CoreOptions<'a> {
    /// The storage backing.
    pub backing: &'a Backing,
    /// The listers for stored objects.
    pub listers: &'a Listers,
    /// The admission chain for writes.
    pub admission: &'a Arc<dyn Admission>,
    /// The authorizer, which reviews query.
    pub authorizer: &'a Arc<dyn Authorizer>,
    /// The table that receives the server's rows.
    pub table: &'a Arc<ArcSwap<ResourceTable>>,
    /// The server for requests that this one does not claim.
    pub delegate: Arc<GenericServer>,
    /// Bearer token authenticators, other than for service accounts.
    pub tokens: authentication::BearerTokens,
    /// Settings for issuing and verifying service account tokens.
    pub service_accounts: service_accounts::TokenSettings,
    /// The registry for token usage metrics.
    pub metrics: &'a prometheus::Registry,
    /// This server's trust configuration, published for aggregated servers.
    pub trust: watch::Receiver<authentication::ClusterAuthenticationInfo>,
    /// The CAs that the server has generated. It withdraws replaced ones from aggregated servers.
    pub own_authorities: Option<authentication::OwnAuthorities>,
    /// Service address and port settings.
    pub network: &'a allocators::NetworkSettings,
    /// Kubelet connection settings.
    pub kubelets: connect::KubeletSettings,
    /// The host and port at which clients reach this server.
    pub address: Str,
    /// The name of the host that this server runs on.
    pub host: Str,
    /// The address advertised to other API servers, if any.
    pub peer_address: Option<std::net::SocketAddr>,
    /// Lease timings for coordinated leader election.
    pub leadership: coordination::LeadershipTimers,
    /// The flow control that receives flow schemas and priority levels, if enabled.
    pub flow_control: Option<&'a Arc<FlowControl>>,
}

/// The core server and the parts of it that other components use.
pub struct KubeCore {
    /// The server.
    pub server: Arc<GenericServer>,
    /// The registries that write its objects.
    pub registries: Registries,
    /// The bearer token authenticators.
    pub tokens: Arc<TokenAuthenticators>,
    /// Background tasks.
    pub tasks: Vec<Task>,
}

/// An error building the core server.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum BuildError {
    /// Token authentication results cannot be cached.
    #[error(transparent)]
    Tokens(#[from] NoRandomNumbers),
    /// The kubelet CA bundle or client certificate is unusable.
    #[error(transparent)]
    Kubelets(#[from] ClientError),
}

/// Builds the server.
///
/// # Errors
/// See [`BuildError`].
pub fn build(options: CoreOptions<'_>) -> Result<KubeCore, BuildError> {
    let CoreOptions { backing, listers, admission, authorizer, table, .. } = options;
    let settings = &options.service_accounts;
    let plain = Registries::new(listers, admission);
    let network = allocators::network(options.network, backing, &plain);
    let registries = with_rules(plain, &options, &network);

    admission::register_pod_security(options.metrics);

    let lookup = Lookup::new(listers);
    let secrets = registries.of("", "secrets").clone();
    let verifier = Verifier::new(settings.clone(), lookup.clone()).noting_uses(secrets);
    let verifier = Arc::new(verifier.counting_uses(options.metrics));
    let tokens = Arc::new(options.tokens.all(verifier, listers, &settings.audiences)?);
    let mut endpoints = core::endpoints(&registries, lookup, settings, &options.kubelets)?;
    let components = core::ComponentStatuses { store: backing.store.clone() };
    endpoints.insert(GroupResource::new("", "componentstatuses"), components.endpoint());
    endpoints.extend(authentication::endpoints(&tokens, admission));
    endpoints.extend(authorization::endpoints(authorizer, admission, &backing.settings.features));
    let rows = resources_as(&backing.settings);
    let entries = entries(rows, &backing.settings, &registries, &endpoints);
    table.store(Arc::new(ResourceTable::new(entries)));

    let mut server = Builder::new("kube-core", ServerScope::Groups).table(table.clone()).delegate(options.delegate);
    for (path, endpoint) in service_accounts::discovery_endpoints(settings, &options.address) {
        // The path with a trailing slash serves the same document, so the index lists it once.
        server = if path.ends_with('/') { server.unlisted(path, endpoint) } else { server.path(path, endpoint) };
    }

    let registry = |group: &str, plural: &str| registries.of(group, plural);
    let config_maps = registry("", "configmaps");
    let (schemas, levels) =
        (registry(FLOW_CONTROL, "flowschemas"), registry(FLOW_CONTROL, "prioritylevelconfigurations"));
    let mut tasks = vec![
        namespaces::system_namespaces(registry("", "namespaces").clone()),
        admission::system_classes(registry("scheduling.k8s.io", "priorityclasses").clone()),
        authentication::publish(config_maps, options.trust, options.own_authorities),
        service_accounts::track(config_maps),
        rbac::bootstrap(&registries),
    ];
    tasks.extend(flowcontrol::tasks(schemas, levels, options.flow_control));
    tasks.extend(allocators::tasks(options.network, backing, &network, &registries, options.metrics));
    let leases = registry("coordination.k8s.io", "leases");
    if backing.settings.features.enabled(FeatureGate::APIServerIdentity) && !backing.store.is_read_only() {
        let predecessors = coordination::Predecessors::new(backing, listers, &options.network.ranges);
        tasks.extend(coordination::identity_tasks(leases, &options.host, options.peer_address, predecessors));
    }
    let repeated = |task: Task| task.repeated_after_restores(config_maps.lister());
    let mut tasks: Vec<Task> = tasks.into_iter().map(repeated).collect();
    if backing.settings.features.enabled(FeatureGate::CoordinatedLeaderElection) {
        match registries.get("coordination.k8s.io", "leasecandidates") {
            Some(found) => tasks.push(coordination::elections(leases, found, &options.host, options.leadership)),
            None => {
                tracing::warn!("CoordinatedLeaderElection has no effect; enable leasecandidates with --runtime-config")
            }
        }
    }
    Ok(KubeCore { server: server.build(), registries, tokens, tasks })
}

/// Attaches pools and contextual validation to the registries that need them.
fn with_rules(mut registries: Registries, options: &CoreOptions<'_>, network: &Arc<Network>) -> Registries {
    let CoreOptions { listers, authorizer, .. } = *options;
    let guard = admission::BudgetGuard {
        chain: options.admission.clone(),
        authorizer: authorizer.clone(),
        budgets: options.backing.settings.budgets.clone(),
    };
    registries.change("", "namespaces", |namespaces| Registry::new(namespaces.lister().clone(), Arc::new(guard)));
    let pools = core::services::Pools(network.clone());
    registries.change("", "services", |services| services.reserving(Arc::new(pools)));
    for (plural, devices) in resource::CLAIMED {
        let namespaces = listers.of("", "namespaces").clone();
        let is_granular =
            namespaces.settings().features.enabled(FeatureGate::DRAResourceClaimGranularStatusAuthorization);
        let grants = resource::Grants { namespaces, authorizer: authorizer.clone(), devices, is_granular };
        registries.change("resource.k8s.io", plural, |registry| registry.consulting(Arc::new(grants)));
    }
    let durations = Arc::new(certificates::Durations::new(options.metrics));
    registries.change("certificates.k8s.io", "certificatesigningrequests", |requests| requests.reserving(durations));
    let signing = certificates::SigningGrant(authorizer.clone());
    let requests = "podcertificaterequests";
    registries.change("certificates.k8s.io", requests, |requests| requests.consulting(Arc::new(signing)));
    let grants = admissionregistration::ParamGrants {
        table: options.table.clone(),
        delegate: options.delegate.clone(),
        authorizer: authorizer.clone(),
    };
    for (policies, bindings) in [
        ("validatingadmissionpolicies", "validatingadmissionpolicybindings"),
        ("mutatingadmissionpolicies", "mutatingadmissionpolicybindings"),
    ] {
        let of_policies = admissionregistration::PolicyGrants(grants.clone());
        registries.change(ADMISSION, policies, |policies| policies.consulting(Arc::new(of_policies)));
        let of_bindings = admissionregistration::BindingGrants(grants.clone(), listers.of(ADMISSION, policies).clone());
        registries.change(ADMISSION, bindings, |bindings| bindings.consulting(Arc::new(of_bindings)));
    }
    registries
}
