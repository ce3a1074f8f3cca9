//! Restricts kubelet token requests: tokens must be bound to a pod on the node and use audiences referenced by the
//! pod's volumes.

use std::sync::Arc;

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{GvrRef, Meta, go_text::quote, status::Status},
    request::{RequestInfo, resource_info},
};
use auth::Authorizer;
use registry::{
    Lister,
    admission::{Attributes, Operation},
};

use super::{holds, node_name, refused};
use crate::admission::{aggregated, found};

/// The verb that authorizes a kubelet to request a token for an audience that no volume names.
const VERB: &str = "request-serviceaccounts-token-audience";

/// The CSI drivers that replaced in-tree plugins, by volume source member.
const MIGRATED: [(&str, &str); 7] = [
    ("awsElasticBlockStore", "ebs.csi.aws.com"),
    ("azureDisk", "disk.csi.azure.com"),
    ("azureFile", "file.csi.azure.com"),
    ("cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "pd.csi.storage.gke.io"),
    ("portworxVolume", "pxd.portworx.com"),
    ("vsphereVolume", "csi.vsphere.vmware.com"),
];

/// The checker for token audiences.
pub(super) struct Audiences {
    pub(super) authorizer: Arc<dyn Authorizer>,
    pub(super) claims: Arc<Lister>,
    pub(super) volumes: Arc<Lister>,
    pub(super) drivers: Arc<Lister>,
}

/// Checks that the node may request the token.
pub(super) async fn check(
    a: &Attributes<'_>,
    request: &Value,
    node: &str,
    pods: &Lister,
    audiences: Option<&Audiences>,
) -> Result<(), Status> {
    if a.operation != Operation::Create {
        return Ok(());
    }
    let text = |member: &str| request.str_at(&["spec", "boundObjectRef", member]).unwrap_or_default();
    if text("apiVersion") != "v1" || text("kind") != "Pod" || text("name").is_empty() {
        return Err(a.forbidden(request, "node requested token not bound to a pod"));
    }
    let uid = text("uid");
    if uid.is_empty() {
        return Err(a.forbidden(request, "node requested token with a pod binding without a uid"));
    }
    // A pod keeps its node and its volumes, so a cached one can admit the request. Only a refusal needs the store.
    let cached = pods.find(a.namespace, text("name")).await.ok().flatten();
    let pod = match cached.and_then(|pod| pods.decode(&pod.json()).ok()) {
        Some(pod) if Meta::of(&pod).uid() == uid && node_name(&pod) == node => pod,
        _ => found(pods, a.namespace, text("name")).await?,
    };
    if uid != Meta::of(&pod).uid() {
        let why = format!(
            "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been \
             deleted and then recreated"
        );
        return Err(a.forbidden(request, why));
    }
    let why = "node requested token bound to a pod scheduled on a different node";
    refused(a, request, holds(node_name(&pod) == node, why))?;
    match audiences {
        Some(audiences) => audiences.check(a, request, &pod).await,
        None => Ok(()),
    }
}

impl Audiences {
    async fn check(&self, a: &Attributes<'_>, request: &Value, pod: &Value) -> Result<(), Status> {
        let audience = match request.at(&["spec", "audiences"]).and_then(Value::as_array).unwrap_or_default() {
            [] => "",
            [one] => one.as_str().unwrap_or_default(),
            _ => return Err(a.forbidden(request, "node may only request 0 or 1 audiences")),
        };
        let unresolved = match self.is_named(pod, audience).await {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(faults) => {
                let retry = faults.iter().find(|fault| fault.retry_after().is_some()).cloned();
                let why = aggregated(faults.into_iter().map(|fault| fault.message).collect());
                let refusal = || a.forbidden(request, format!("error validating audience {}: {why}", quote(audience)));
                let refusal = retry.unwrap_or_else(refusal);
                if !self.claims.settings().features.enabled(Change::AudienceGrantedDespiteVolumes) {
                    return Err(refusal);
                }
                Some(refusal)
            }
        };

        let info = resource_info(VERB, GvrRef::new("", "v1", audience));
        let info = RequestInfo { namespace: a.namespace.into(), name: a.name.into(), ..info };
        let decision = auth::decide(&*self.authorizer, &info, a.user).await?;
        if decision.is_allowed() {
            return Ok(());
        }
        if let Some(refusal) = unresolved {
            return Err(refusal);
        }

        let (audience, user) = (quote(audience), &a.user.name);
        let (prefix, subject) = match self.claims.settings().features.enabled(Change::ShortAudienceRefusal) {
            true => (String::new(), format!("audience {audience}")),
            false => (format!("audience {audience} not found in pod spec volume, "), "this audience".to_owned()),
        };
        let why = match &decision.error {
            Some(error) => format!("{prefix}error authorizing {user} to request tokens for {subject}: {error}"),
            None => format!("{prefix}{user} is not authorized to request tokens for {subject}"),
        };
        Err(a.forbidden(request, why))
    }

    /// Returns whether a pod volume requests a token for the audience, as a file or through its driver.
    async fn is_named(&self, pod: &Value, audience: &str) -> Result<bool, Vec<Status>> {
        let mut faults = Vec::new();
        for volume in pod.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default() {
            if in_projection(volume, audience) {
                return Ok(true);
            }
            let driver = match self.driver(pod, volume).await {
                Ok(driver) => driver,
                Err(why) => {
                    faults.push(why);
                    continue;
                }
            };
            let Some(driver) = driver.filter(|driver| !driver.is_empty()) else { continue };
            match found(&self.drivers, "", &driver).await {
                Ok(driver) if asks_for(&driver, audience) => return Ok(true),
                Ok(_) => {}
                Err(why) => faults.push(why),
            }
        }
        if faults.is_empty() { Ok(false) } else { Err(faults) }
    }

    /// Returns the driver that serves a volume.
    async fn driver(&self, pod: &Value, volume: &Value) -> Result<Option<String>, Status> {
        let namespace = Meta::of(pod).namespace();
        if volume.at(&["ephemeral", "volumeClaimTemplate"]).is_some_and(|template| !template.is_null()) {
            let claim = format!("{}-{}", Meta::of(pod).name(), volume.str_at(&["name"]).unwrap_or_default());
            return self.driver_of_claim(namespace, &claim).await;
        }
        if let Some(claim) = volume.get("persistentVolumeClaim").filter(|claim| !claim.is_null()) {
            return self.driver_of_claim(namespace, claim.str_at(&["claimName"]).unwrap_or_default()).await;
        }
        Ok(driver_of(volume).map(str::to_owned))
    }

    async fn driver_of_claim(&self, namespace: &str, claim: &str) -> Result<Option<String>, Status> {
        let claim = found(&self.claims, namespace, claim).await?;
        let volume = found(&self.volumes, "", claim.str_at(&["spec", "volumeName"]).unwrap_or_default()).await?;
        Ok(volume.get("spec").and_then(driver_of).map(str::to_owned))
    }
}

fn in_projection(volume: &Value, audience: &str) -> bool {
    let sources = volume.at(&["projected", "sources"]).and_then(Value::as_array).unwrap_or_default();
    let mut tokens = sources.iter().filter_map(|s| s.get("serviceAccountToken")).filter(|token| !token.is_null());
    tokens.any(|token| token.str_at(&["audience"]).unwrap_or_default() == audience)
}

/// Returns the CSI driver that a pod's or persistent volume's source names or was migrated to.
fn driver_of(source: &Value) -> Option<&str> {
    let has = |member: &str| source.get(member).is_some_and(|source| !source.is_null());
    if has("csi") {
        return source.str_at(&["csi", "driver"]);
    }
    MIGRATED.iter().find(|(member, _)| has(member)).map(|(_, driver)| *driver)
}

fn asks_for(driver: &Value, audience: &str) -> bool {
    let requests = driver.at(&["spec", "tokenRequests"]).and_then(Value::as_array).unwrap_or_default();
    requests.iter().any(|request| request.str_at(&["audience"]).unwrap_or_default() == audience)
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn a_volume_names_the_audiences_of_its_tokens() {
        let token = |token: Value| object! { "projected" => object! { "sources" => array![object! {}, token] } };
        let named = token(object! { "serviceAccountToken" => object! { "audience" => "vault" } });
        assert!(in_projection(&named, "vault") && !in_projection(&named, ""));
        let unnamed = token(object! { "serviceAccountToken" => object! { "path" => "p" } });
        assert!(in_projection(&unnamed, "") && !in_projection(&unnamed, "vault"));
        assert!(!in_projection(&token(object! { "secret" => object! {} }), ""));
        let driver = object! { "spec" => object! { "tokenRequests" => array![object! { "audience" => "vault" }] } };
        assert!(asks_for(&driver, "vault") && !asks_for(&driver, "") && !asks_for(&object! {}, ""));
    }

    #[test]
    fn volumes_are_served_by_drivers() {
        let check = |source: Value, expect| assert_eq!(driver_of(&source), expect);
        check(object! { "csi" => object! { "driver" => "d" } }, Some("d"));
        check(object! { "awsElasticBlockStore" => object! {} }, Some("ebs.csi.aws.com"));
        check(object! { "hostPath" => object! {} }, None);
    }
}
