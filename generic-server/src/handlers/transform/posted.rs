//! Response formats for data that is not stored: posted objects and streams.

use apimachinery::{Value, codec::json, meta::status::Status};
use http::StatusCode;
use registry::decode::package_of;

use super::{decode, metadata_document, not_a_list};
use crate::{
    negotiate::{Accepted, Form},
    response,
    response::Response,
};

/// Renders a posted, unstored object in the negotiated form. A Status is never transformed.
///
/// # Errors
/// A metadata list was requested, but the object is not a list.
pub fn posted(value: &Value, accepted: Accepted) -> Result<Response, Status> {
    let kind = value.str_at(&["kind"]).unwrap_or_default();
    match accepted.form {
        _ if kind == "Status" => {}
        Form::Metadata { beta } => {
            let metadata = decode(&metadata_document(&json::encode(value).into(), None, beta)?)?;
            return Ok(response::document(StatusCode::CREATED, &metadata, accepted));
        }
        Form::MetadataList { .. } => {
            let api_version = value.str_at(&["apiVersion"]).unwrap_or_default();
            let package = package_of(api_version.split_once('/').map_or("", |(group, _)| group));
            return Err(not_a_list("PartialObjectMetadataList", &format!("{package}.{kind}")));
        }
        Form::Whole | Form::Table { .. } | Form::Aggregated { .. } => {}
    }
    Ok(response::document(StatusCode::CREATED, value, accepted.whole()))
}

/// Rejects negotiated forms that cannot apply to a streamed response, which is not an API object.
///
/// # Errors
/// Metadata was requested.
pub fn streamed(accepted: Accepted) -> Result<(), Status> {
    match accepted.form {
        Form::Metadata { .. } => Err(Status::unknown_error("object does not implement the Object interfaces")),
        Form::MetadataList { .. } => Err(not_a_list("PartialObjectMetadataList", "rest.LocationStreamer")),
        Form::Whole | Form::Table { .. } | Form::Aggregated { .. } => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn a_document_is_no_list_and_a_status_has_one_form() {
        let accepted = Accepted { form: Form::MetadataList { beta: false }, ..Accepted::JSON };
        let check = |api_version: &str, kind: &str, expect: &str| {
            let document = object! { "kind" => kind, "apiVersion" => api_version, "metadata" => Value::object() };
            let error = posted(&document, accepted).map(|response| response.status()).map_err(|why| why.message);
            let why = "you requested PartialObjectMetadataList, but the requested object is not a list";
            match expect {
                "" => assert_eq!(error, Ok(StatusCode::CREATED)),
                expect => assert_eq!(error, Err(format!("{why} ({expect})"))),
            }
        };
        check("authorization.k8s.io/v1", "SubjectAccessReview", "*authorization.SubjectAccessReview");
        check("policy/v1", "Eviction", "*policy.Eviction");
        check("v1", "Binding", "*core.Binding");
        check("v1", "Status", "");
    }
}
