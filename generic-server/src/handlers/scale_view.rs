//! Response formats for Scale, which is a built-in type regardless of the scaled resource.

use apimachinery::{Value, meta::status::Status};
use http::StatusCode;
use registry::printer;

use super::{Target, transform::View};
use crate::{negotiate::Offer, response::Response};

/// A request's view of a scale.
pub(super) struct ScaleView(View);

impl ScaleView {
    pub(super) fn of_request(target: &Target) -> Result<Self, Status> {
        let built_in = target.entry.row.built_in;
        let table = if built_in { printer::scale() } else { printer::custom_scale() };
        let offer = if built_in { Offer::OBJECTS } else { Offer::CUSTOM };
        let view = View::with_printer(&target.request, &target.entry, &offer, table.printer())?;
        Ok(ScaleView(view.shown_as(if built_in { "autoscaling.Scale" } else { "v1.Scale" })))
    }

    pub(super) fn answer(&self, scale: &Value) -> Result<Response, Status> {
        self.0.document(StatusCode::OK, scale)
    }
}
