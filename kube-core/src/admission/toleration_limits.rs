//! PodTolerationRestriction: applies a namespace's default tolerations and enforces its allowed tolerations.

use std::sync::Arc;

use apimachinery::{
    Value,
    config::{self, built_in, unmarshal},
    meta::{Meta, status::Status},
    object,
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps, is_cleanup},
};

use super::{
    PluginConfigError,
    toleration_coverage::{Coverage, Others, merged},
    writes_pod,
};
use crate::{
    groups::core::pods::{resources::qos_class_with, validation::tolerations as check_tolerations},
    validation::{Errors, Field},
};

const DEFAULTS: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";

/// The default and allowed tolerations for namespaces that specify none.
#[derive(Clone, Debug, Default)]
pub(crate) struct TolerationSettings {
    defaults: Vec<Value>,
    allowed: Vec<Value>,
}

impl TolerationSettings {
    /// Reads the configuration.
    ///
    /// # Errors
    /// The configuration is invalid.
    pub(super) fn read(config: &Value) -> Result<Self, PluginConfigError> {
        let kind = ("podtolerationrestriction.admission.k8s.io/v1alpha1", "Configuration");
        super::expect_kind(config, &[kind], "podtolerationrestriction.admission.k8s.io/v1alpha1 Configuration")?;
        let wrong = |member| PluginConfigError::Shape { member, expected: "a list" };
        let list = |member: &'static str| match config.get(member).filter(|list| !list.is_null()) {
            None => Ok(Vec::new()),
            Some(list) => list.as_array().map(<[Value]>::to_vec).ok_or_else(|| wrong(member)),
        };
        let settings = TolerationSettings { defaults: list("default")?, allowed: list("whitelist")? };
        let mut errors = Errors::default();
        for member in ["default", "whitelist"] {
            check_tolerations(&Field::root(config).at(member), false, &mut errors);
        }
        let errors = errors.into_vec();
        if errors.is_empty() { Ok(settings) } else { Err(PluginConfigError::Invalid(errors)) }
    }
}

/// The PodTolerationRestriction plugin.
pub(super) struct TolerationLimits {
    pub(super) namespaces: Arc<Lister>,
    pub(super) settings: TolerationSettings,
    pub(super) features: registry::features::Features,
}

#[async_trait]
impl Admission for TolerationLimits {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    async fn mutate(&self, a: &Attributes<'_>, pod: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        if !writes_pod(a) {
            return Ok(());
        }
        let mut more = Vec::new();
        if a.operation == Operation::Create {
            let own = self.of_namespace(a, DEFAULTS).await?;
            more = own.unwrap_or_else(|| self.settings.defaults.clone());
        }
        if pod.get("spec").is_some_and(|spec| qos_class_with(&self.features, spec) != "BestEffort") {
            more.push(object! {
                "key" => "node.kubernetes.io/memory-pressure", "operator" => "Exists", "effect" => "NoSchedule",
            });
        }
        if !more.is_empty() {
            let merged = merged([tolerations(pod), &more].concat());
            pod.set(&["spec", "tolerations"], merged);
        }
        self.validate(a, pod, warnings).await
    }

    async fn validate(&self, a: &Attributes<'_>, pod: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if !writes_pod(a) || tolerations(pod).is_empty() {
            return Ok(());
        }
        let own = match self.of_namespace(a, ALLOWED).await {
            Err(status) if status.is_not_found() && is_cleanup(a, pod) => return Ok(()),
            own => own?,
        };
        let (allowed, whose) = match &own {
            Some(own) => (own, "namespace"),
            None => (&self.settings.allowed, "cluster"),
        };
        let mut coverage = Coverage::default();
        allowed.iter().for_each(|toleration| coverage.add(toleration));
        if allowed.is_empty() || tolerations(pod).iter().all(|t| coverage.covers(t, Others::All)) {
            return Ok(());
        }
        // Upstream does not report this as Forbidden.
        let why = format!(
            "pod tolerations (possibly merged with namespace default tolerations) conflict with its {whose} whitelist"
        );
        Err(a.audit.client_error(Status::new(500, "", why)))
    }
}

impl TolerationLimits {
    /// Returns the tolerations in a namespace annotation, or `None` if it is absent.
    async fn of_namespace(&self, a: &Attributes<'_>, annotation: &str) -> Result<Option<Vec<Value>>, Status> {
        let namespace = self.namespaces.get_value("", a.namespace).await?;
        let Some(text) = Meta::of(&namespace).annotation(annotation) else { return Ok(None) };
        if text.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let shape = config::list("", built_in("io.k8s.api.core.v1.Toleration")).schema;
        let (list, _) = unmarshal(&shape, text.as_bytes()).map_err(|why| Status::new(500, "", why.0))?;
        Ok(Some(list.as_array().unwrap_or_default().to_vec()))
    }
}

fn tolerations(pod: &Value) -> &[Value] {
    pod.at(&["spec", "tolerations"]).and_then(Value::as_array).unwrap_or_default()
}
