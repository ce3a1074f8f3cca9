//! The media types of objects.

/// An encoding of objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Media {
    /// `application/json`
    #[default]
    Json,
    /// `application/yaml`
    Yaml,
    /// `application/vnd.kubernetes.protobuf`
    Protobuf,
    /// `application/cbor`, if enabled on the server
    Cbor,
}

impl Media {
    /// Returns the media type.
    pub const fn name(self) -> &'static str {
        match self {
            Media::Json => "application/json",
            Media::Yaml => "application/yaml",
            Media::Protobuf => "application/vnd.kubernetes.protobuf",
            Media::Cbor => "application/cbor",
        }
    }

    /// Returns the media type of an event stream, as shown in lists of supported types.
    pub const fn stream_name(self) -> Option<&'static str> {
        match self {
            Media::Json => Some("application/json;stream=watch"),
            Media::Yaml => None,
            Media::Protobuf => Some("application/vnd.kubernetes.protobuf;stream=watch"),
            Media::Cbor => Some("application/cbor-seq"),
        }
    }
}
