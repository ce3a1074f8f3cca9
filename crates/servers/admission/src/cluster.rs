//! The plugins for an aggregated API server, which follow the policies and webhooks of its cluster.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{GroupVersionKind, Status},
};
use async_trait::async_trait;
use generic_server::{
    server::{PluginContext, PluginSet, StartedPlugins},
    tasks::{Task, TaskContext},
};
use outbound::{ClusterClient, egress::Egress};
use registry::{
    Backing, Lister, RegistrySettings, Resolver,
    admission::{Admission, Attributes, Steps},
};
use storage::Memory;

use crate::{
    Policies,
    engine::Engine,
    manifest::Manifests,
    mirror::{Collection, Mirror, ParamMirrors},
    params::ParamKind,
    rest_mapper::RestMapper,
};

/// The cluster's admission policies and webhooks, for the resources of an aggregated API server.
///
/// ```no_run
/// # async fn serve(group: generic_server::resource::ApiGroup) -> Result<(), generic_server::ServerError> {
/// generic_server::ApiServer::builder("notes").admission_plugins(admission::FromCluster).group(group).run().await
/// # }
/// ```
///
/// These are the plugins MutatingAdmissionPolicy, MutatingAdmissionWebhook, ValidatingAdmissionPolicy and
/// ValidatingAdmissionWebhook. The server's user must be allowed to list and watch their configuration, namespaces,
/// services, and the kinds that policies have as parameters. Until all but the last are loaded, the server is not ready
/// and refuses writes.
#[derive(Clone, Copy, Debug, Default)]
pub struct FromCluster;

/// A resource's group, plural and kind.
type Kind = (&'static str, &'static str, &'static str);

const GROUP: &str = "admissionregistration.k8s.io";
const NAMESPACES: Kind = ("", "namespaces", "Namespace");
const SERVICES: Kind = ("", "services", "Service");

/// The plugins in the order in which they run, and what each reads.
const PLUGINS: [(&str, [Kind; 3]); 4] = [
    (
        "MutatingAdmissionPolicy",
        [
            (GROUP, "mutatingadmissionpolicies", "MutatingAdmissionPolicy"),
            (GROUP, "mutatingadmissionpolicybindings", "MutatingAdmissionPolicyBinding"),
            NAMESPACES,
        ],
    ),
    (
        "MutatingAdmissionWebhook",
        [(GROUP, "mutatingwebhookconfigurations", "MutatingWebhookConfiguration"), SERVICES, NAMESPACES],
    ),
    (
        "ValidatingAdmissionPolicy",
        [
            (GROUP, "validatingadmissionpolicies", "ValidatingAdmissionPolicy"),
            (GROUP, "validatingadmissionpolicybindings", "ValidatingAdmissionPolicyBinding"),
            NAMESPACES,
        ],
    ),
    (
        "ValidatingAdmissionWebhook",
        [(GROUP, "validatingwebhookconfigurations", "ValidatingWebhookConfiguration"), SERVICES, NAMESPACES],
    ),
];

/// How often the mirrors of parameters that no policy names any more are ended.
const SWEEP_EVERY: Duration = Duration::from_secs(60);

/// The mirrors that the enabled plugins read, by plural.
type Mirrors = HashMap<&'static str, Arc<Mirror>>;

impl PluginSet for FromCluster {
    fn names(&self) -> Vec<&'static str> {
        PLUGINS.iter().map(|(name, _)| *name).collect()
    }

    fn start(&self, context: PluginContext<'_>) -> StartedPlugins {
        let PluginContext { enabled, cluster, authorizer, tables, registry, .. } = context;
        let enabled: Vec<_> = PLUGINS.iter().filter(|(name, _)| enabled.contains(name)).collect();
        let cluster: Arc<ClusterClient> = Arc::new(cluster);
        let mut mirrors = Mirrors::new();
        for kind in enabled.iter().flat_map(|(_, kinds)| kinds) {
            mirrors.entry(kind.1).or_insert_with(|| Mirror::start(cluster.clone(), collection(*kind)));
        }
        let params = Arc::new(ParamMirrors::new(cluster));
        let namespaces = mirrors[NAMESPACES.1].lister.clone();
        let engine = Engine {
            tables: RestMapper(tables),
            cluster: Some(params.clone()),
            namespaces,
            authorizer,
            is_offline: false,
        };
        let listers = mirrors.iter().map(|(plural, mirror)| (*plural, mirror.lister.clone())).collect();
        let policies = Policies::of(engine, listers, resolver(&mirrors));
        policies.register(registry);

        let mut started = StartedPlugins::default();
        for (name, kinds) in enabled {
            let plugin = policies.plugin(name, &Manifests::none()).expect("there are no files").expect("it is known");
            let reads = kinds.map(|kind| mirrors[kind.1].clone());
            started.plugins.push((*name, Arc::new(OnceLoaded { plugin, reads })));
        }
        let follow = move |context| {
            let (mirrors, params) = (mirrors.clone(), params.clone());
            async move {
                follow(&mirrors, &params, &context).await;
                Ok(())
            }
        };
        started.tasks.push(Task::new("cluster-admission", follow));
        started
    }
}

fn collection((group, plural, kind): Kind) -> Collection {
    // Before 1.36, a cluster serves mutating policies only on request, and in an earlier version.
    let versions =
        if kind.starts_with("MutatingAdmissionPolicy") { &["v1", "v1beta1", "v1alpha1"][..] } else { &["v1"] };
    Collection {
        group: group.into(),
        versions: versions.iter().map(|version| Str::from(*version)).collect(),
        plural: plural.into(),
        kind: kind.into(),
        namespaced: plural == SERVICES.1,
    }
}

/// Returns a resolver that dials a service's cluster IP or external name, and so needs no endpoints.
///
/// Differs: upstream leaves `NAME.NAMESPACE.svc` to DNS, which only a pod can resolve.
fn resolver(mirrors: &Mirrors) -> Arc<Resolver> {
    let settings = RegistrySettings::default();
    let empty = Backing { store: Memory::new(), encryption: None, root: "".into(), settings };
    let none = Lister::start(collection(SERVICES).row(), &empty);
    let services = mirrors.get(SERVICES.1).map_or(&none, |mirror| &mirror.lister);
    Arc::new(Resolver {
        services: services.cache().clone(),
        service_prefix: services.prefix().into(),
        slices: none.cache().clone(),
        slice_prefix: none.prefix().into(),
        to_endpoints: false,
        egress: Egress::default(),
    })
}

/// Reports readiness once everything is loaded, and ends the watches when the server stops.
async fn follow(mirrors: &Mirrors, params: &ParamMirrors, context: &TaskContext) {
    let serve = async {
        for mirror in mirrors.values() {
            if mirror.lister.cache().ready().await.is_err() {
                return;
            }
        }
        context.ready();
        loop {
            tokio::time::sleep(SWEEP_EVERY).await;
            let named = param_kinds(mirrors);
            params.retain(|kind| named.contains(kind));
        }
    };
    context.cancel_token().run_until_cancelled(serve).await;
    mirrors.values().for_each(|mirror| mirror.lister.stop());
    params.retain(|_| false);
}

/// Returns the kinds that policies have as parameters.
fn param_kinds(mirrors: &Mirrors) -> HashSet<GroupVersionKind> {
    let mut kinds = HashSet::new();
    for (_, mirror) in mirrors.iter().filter(|(plural, _)| plural.ends_with("policies")) {
        let lister = &mirror.lister;
        let Ok(snapshot) = lister.cache().synced() else { continue };
        let policies = lister.objects(&snapshot, "").flatten().filter_map(|policy| lister.decode(&policy.json()).ok());
        kinds.extend(policies.filter_map(|policy| Some(ParamKind::of(policy.get("spec")?)?.0)));
    }
    kinds
}

/// A plugin that refuses writes, with the reason, until what it reads is loaded.
struct OnceLoaded {
    plugin: Arc<dyn Admission>,
    reads: [Arc<Mirror>; 3],
}

impl OnceLoaded {
    async fn loaded(&self) -> Result<(), Status> {
        for mirror in &self.reads {
            mirror.loaded().await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Admission for OnceLoaded {
    fn steps(&self) -> Steps {
        self.plugin.steps()
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        self.loaded().await?;
        self.plugin.mutate(a, object, warnings).await
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        self.loaded().await?;
        self.plugin.validate(a, object, warnings).await
    }
}
