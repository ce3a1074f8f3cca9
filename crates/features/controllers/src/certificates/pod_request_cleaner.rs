//! Deletes PodCertificateRequests 15 minutes after creation, by which time the requester has its result.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Value,
    meta::{GrRef, Meta, TimeForm, Timestamp, status::Status},
};

use crate::{
    client::Deletion,
    context::ControllerContext,
    objects,
    objects::{Each, Key},
    ready::Ready,
    workqueue::Outcome,
};

const REQUESTS: GrRef<'static> = GrRef::new("certificates.k8s.io", "podcertificaterequests");
const LIFETIME: i64 = 15 * 60;

/// Deletes old PodCertificateRequests, if the resource is served.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    if shared.listers.get(REQUESTS.group, REQUESTS.resource).is_none() {
        tracing::debug!("PodCertificateRequests are not served: there is nothing to delete");
        ready.synced();
        return std::future::pending().await;
    }
    let of = Each { queue: "pod_certificate_request_cleaner", resource: REQUESTS, workers: 1, concerns: |_| true };
    objects::each(&shared, ready, of, |shared, key| async move { sync(&shared, &key).await }).await;
}

async fn sync(shared: &ControllerContext, key: &Key) -> Result<Outcome, Status> {
    let Some(request) = objects::read(shared, REQUESTS, key).await? else { return Ok(Outcome::Done) };
    let left = left(&request, Timestamp::now().seconds());
    if left > 0 {
        return Ok(Outcome::After(Duration::from_secs(left.unsigned_abs())));
    }
    let path = key.path(REQUESTS.in_version(&shared.served_version(REQUESTS)?));
    objects::delete(&shared.client(), &path, Deletion::unchanged(&request)).await
}

/// Returns the seconds until a request is no longer needed.
fn left(request: &Value, now: i64) -> i64 {
    let made = Meta::of(request).creation_timestamp().and_then(|text| Timestamp::parse(text, TimeForm::Seconds).ok());
    made.map_or(0, |made| made.seconds() + LIFETIME - now)
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn a_request_has_its_time() {
        let request = object! { "metadata" => object! { "creationTimestamp" => "1970-01-01T00:10:00Z" } };
        assert_eq!(left(&request, 600), 900);
        assert_eq!(left(&request, 1500), 0);
    }
}
