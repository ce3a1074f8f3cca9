//! Audit levels.

/// How much of a request is recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// No events.
    #[default]
    None,
    /// The user, action, time and outcome.
    Metadata,
    /// Metadata and the request object.
    Request,
    /// Metadata and the request and response objects.
    RequestResponse,
}

impl Level {
    /// All levels.
    pub const ALL: [Level; 4] = [Level::None, Level::Metadata, Level::Request, Level::RequestResponse];

    /// Returns the name used in policies and events.
    pub const fn name(self) -> &'static str {
        match self {
            Level::None => "None",
            Level::Metadata => "Metadata",
            Level::Request => "Request",
            Level::RequestResponse => "RequestResponse",
        }
    }
}
