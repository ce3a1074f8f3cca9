//! Serves reviews: objects that are created but not stored. Each is decoded, admitted, evaluated, and returned with its
//! status.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    meta::{Meta, status::Status},
};
use async_trait::async_trait;
use auth::User;
use generic_server::{
    audit::Recorder,
    endpoint::Endpoint,
    grants::CertificateTracker,
    handlers::{read_object, transform},
    negotiate::Offer,
    request::Request,
    response::{self, Response},
};
use registry::{
    AFTER_ADMISSION,
    admission::{Admission, Attributes, Operation, OperationOptions, Reinvocation},
    decode::check_namespace,
    field_manager, note_repeated_owners,
    options::{WriteKind, WriteOptions},
    resource::Resource,
    wipe_system_fields,
};

/// An evaluator for one kind of review.
#[async_trait]
pub(crate) trait Judge: Send + Sync {
    /// Fills an unset status with the zero values of the Go type, which admission sees.
    fn complete(&self, review: &mut Value);

    /// Validates the review, runs validating admission ([`Review::admit`]), and fills in its status.
    async fn judge(&self, review: &mut Review<'_>) -> Result<(), Status>;
}

/// Serves the reviews of one kind.
pub(crate) struct Reviews<J> {
    pub(crate) row: Resource,
    pub(crate) admission: Arc<dyn Admission>,
    pub(crate) judge: J,
}

/// A submitted review.
pub(crate) struct Review<'a> {
    /// The row it was sent to.
    pub(crate) row: &'a Resource,
    /// The object, decoded and defaulted.
    pub(crate) object: Value,
    /// The requesting user.
    pub(crate) user: &'a User,
    /// The request namespace; empty for cluster-scoped reviews.
    pub(crate) namespace: &'a Str,
    /// The audit recorder.
    pub(crate) audit: &'a Recorder,
    /// What knows the revoked certificates, if this is a review of access.
    pub(crate) certificates: Option<Arc<dyn CertificateTracker>>,
    /// Warnings for the client.
    pub(crate) warnings: Vec<String>,
    options: &'a WriteOptions,
    admission: &'a dyn Admission,
}

#[async_trait]
impl<J: Judge> Endpoint for Reviews<J> {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        let row = &self.row;
        let accepted = response::accepted(&request, &Offer::TABLELESS)?;
        let options = request.write_options(WriteKind::Create)?;
        let mut warnings = Vec::new();
        let kind = row.gvk();
        let object = read_object(&mut request, row, kind, options.field_validation, &mut warnings).await?;
        let (user, namespace, audit) = (request.user.clone(), request.info.namespace.clone(), request.audit.clone());
        check_namespace(&object, &namespace, row.namespaced)?;
        let mut review = Review {
            row,
            object,
            user: &user,
            namespace: &namespace,
            options: &options,
            audit: &audit,
            certificates: request.extensions.get().cloned(),
            admission: &*self.admission,
            warnings,
        };
        let judged = self.answer(&mut review).await;
        let answer = judged.and_then(|()| transform::posted(&review.object, accepted));
        let answer = answer.unwrap_or_else(|status| response::error(&status, response::wanted(&request)));
        Ok(response::add_warnings(answer, &review.warnings))
    }
}

impl<J: Judge> Reviews<J> {
    async fn answer(&self, review: &mut Review<'_>) -> Result<(), Status> {
        if self.row.namespaced {
            review.object.set(&["metadata", "namespace"], review.namespace);
        } else {
            review.object.remove_at(&["metadata", "namespace"]);
        }
        wipe_system_fields(&mut review.object);
        note_repeated_owners(&mut review.object, "", &mut review.warnings);
        field_manager::track_virtual(&self.row, review.options, &mut review.object);
        self.judge.complete(&mut review.object);
        review.mutate().await?;
        note_repeated_owners(&mut review.object, AFTER_ADMISSION, &mut review.warnings);
        self.judge.judge(review).await
    }
}

/// Adds a member to a review's status, unless it is already present.
pub(crate) fn complete_status(review: &mut Value, key: &str, zero: impl Into<Value>) {
    if review.at(&["status", key]).is_none() {
        review.set(&["status", key], zero);
    }
}

impl Review<'_> {
    /// Runs mutating admission, which may also reject the review.
    async fn mutate(&mut self) -> Result<(), Status> {
        let name = self.name();
        let mut object = std::mem::take(&mut self.object);
        let mut warnings = std::mem::take(&mut self.warnings);
        let admitted = self.admission.mutate(&self.attributes(&name), &mut object, &mut warnings).await;
        (self.object, self.warnings) = (object, warnings);
        admitted
    }

    /// Runs validating admission on a review that has passed validation.
    pub(crate) async fn admit(&mut self) -> Result<(), Status> {
        let name = self.name();
        let mut warnings = std::mem::take(&mut self.warnings);
        let admitted = self.admission.validate(&self.attributes(&name), &self.object, &mut warnings).await;
        self.warnings = warnings;
        admitted
    }

    fn name(&self) -> String {
        Meta::of(&self.object).name().to_owned()
    }

    fn attributes<'a>(&'a self, name: &'a str) -> Attributes<'a> {
        Attributes {
            operation: Operation::Create,
            row: self.row,
            namespace: self.namespace,
            name,
            subresource: "",
            user: self.user,
            dry_run: self.options.dry_run,
            options: OperationOptions::Write(self.options),
            audit: self.audit,
            old: None,
            rounds: Reinvocation::default(),
        }
    }
}
