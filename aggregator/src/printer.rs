//! The columns of `kubectl get apiservices`.

use registry::printer::{AGE, Doc, Heading, NAME, Table, age, condition, name, text};

/// Returns the table for APIServices.
pub(crate) fn api_service() -> Table {
    const HEADINGS: &[Heading] = &[
        NAME,
        text("Service", Doc::Text("The reference to the service that hosts this API endpoint.")),
        text("Available", Doc::Text("Whether this service is available.")),
        AGE,
    ];
    Table::new(HEADINGS, |service, now| {
        let part = |name: &str| service.str_at(&["spec", "service", name]).unwrap_or_default();
        let hosted = service.at(&["spec", "service"]).is_some_and(|s| !s.is_null());
        let host = if hosted { format!("{}/{}", part("namespace"), part("name")) } else { "Local".to_owned() };
        let available = condition(service, "Available");
        let shown = match available.and_then(|c| c.str_at(&["status"])) {
            Some("True") => "True".to_owned(),
            Some(status) => {
                let reason = available.and_then(|c| c.str_at(&["reason"])).unwrap_or_default();
                if reason.is_empty() { status.to_owned() } else { format!("{status} ({reason})") }
            }
            None => "Unknown".to_owned(),
        };
        vec![name(service), host.into(), shown.into(), age(service, now)]
    })
}
