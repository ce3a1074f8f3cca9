//! Create-only subresource requests, which are handled immediately: bindings, evictions, and token requests.

use apimachinery::{
    Value,
    go_text::quote,
    meta::{
        GvkRef,
        field_error::{FieldError, aggregate},
        names,
        status::Status,
    },
    request::Verb,
};
use generic_server::{
    handlers::{read_object, transform},
    negotiate::{Accepted, Offer},
    request::Request,
    response::{self, Response},
};
use http::StatusCode;
use registry::{
    Registry, Write,
    decode::check_namespace,
    field_manager,
    options::{WriteKind, WriteOptions},
    resource::Resource,
    wipe_system_fields,
};

/// A parsed create-only request.
pub(crate) struct CreateOnlyRequest {
    /// The request.
    pub(crate) request: Request,
    /// The request body, decoded and defaulted.
    pub(crate) document: Value,
    /// The options in the query.
    pub(crate) options: WriteOptions,
    /// Warnings for the client.
    pub(crate) warnings: Vec<String>,
    /// The body's group, version and kind.
    kind: Kind,
    accepted: Accepted,
}

type Kind = GvkRef<'static>;

impl CreateOnlyRequest {
    /// Reads a request. `row` describes the resource and `kind` the body.
    pub(crate) async fn read(mut request: Request, row: &Resource, kind: Kind) -> Result<Self, Status> {
        if request.info.verb != Verb::Create {
            return Err(Status::method_not_allowed());
        }
        let accepted = response::accepted(&request, &Offer::TABLELESS)?;
        let options = request.write_options(WriteKind::Create)?;
        let mut warnings = Vec::new();
        let document = read_object(&mut request, row, kind, options.field_validation, &mut warnings).await?;
        Ok(CreateOnlyRequest { request, document, options, warnings, kind, accepted })
    }

    /// Clears server-managed fields, since a posted object is new.
    pub(crate) fn wipe(&mut self) {
        wipe_system_fields(&mut self.document);
        registry::note_repeated_owners(&mut self.document, "", &mut self.warnings);
    }

    /// Checks the object's namespace, sets it from the request, and records the managed fields.
    pub(crate) fn track(&mut self) -> Result<(), Status> {
        let info = &self.request.info;
        check_namespace(&self.document, &info.namespace, true)?;
        self.document.set(&["metadata", "namespace"], &info.namespace);
        field_manager::track_posted(self.kind, &info.subresource, &self.options, &mut self.document);
        Ok(())
    }

    /// Runs mutating admission on the body, as a create through `row` for the object `name` of `parent`.
    pub(crate) async fn mutate(&mut self, parent: &Registry, row: &Resource, name: &str) -> Result<(), Status> {
        let (mut write, document) = self.write(row);
        parent.mutate_posted(&mut write, name, document).await
    }

    /// Runs validating admission on the final body.
    pub(crate) async fn validate(&mut self, parent: &Registry, row: &Resource, name: &str) -> Result<(), Status> {
        let (mut write, document) = self.write(row);
        parent.validate_posted(&mut write, name, document).await
    }

    fn write<'a>(&'a mut self, row: &'a Resource) -> (Write<'a>, &'a mut Value) {
        let write = Write {
            row,
            namespace: &self.request.info.namespace,
            subresource: &self.request.info.subresource,
            user: &self.request.user,
            audit: &self.request.audit,
            options: &self.options,
            warnings: &mut self.warnings,
        };
        (write, &mut self.document)
    }

    /// Builds the response: 201 with an object, or an error. Both include warnings.
    pub(crate) fn answer(self, result: Result<Value, Status>) -> Response {
        let response = result.and_then(|document| transform::posted(&document, self.accepted));
        let response = response.unwrap_or_else(|status| response::error(&status, response::wanted(&self.request)));
        response::add_warnings(response, &self.warnings)
    }
}

/// Returns the Status of a request that has left its object in `parent` with this JSON.
pub(crate) fn done(parent: &Registry, object: &[u8]) -> Value {
    let mut status = Status { code: StatusCode::CREATED.as_u16(), ..Status::success(None) }.to_value();
    response::report_version(&mut status, object, &parent.settings().features);
    status
}

/// Aggregates validation errors into a 500, for kinds whose errors upstream does not report individually.
pub(crate) fn plainly(errors: &[FieldError]) -> Result<(), Status> {
    aggregate(errors).map_or(Ok(()), |text| Err(Status::unknown_error(text)))
}

/// Refuses a name from a request's body that no stored object can have, as upstream does when it makes the key.
pub(crate) fn check_name(name: &str) -> Result<(), Status> {
    if name.is_empty() {
        return Err(Status::bad_request("Name parameter required."));
    }
    let problems = names::path_segment_name(name);
    if problems.is_empty() {
        return Ok(());
    }
    Err(Status::bad_request(format!("Name parameter invalid: {}: {}", quote(name), problems.join(";"))))
}
