//! Generates gRPC code with protox, a protobuf compiler in Rust.
//!
//! etcd-client's build script calls the crate of this name on crates.io, which runs `protoc`. The workspace patches in
//! this one, which has the few functions that build script and ours use, so a build needs no `protoc`.

use std::io;

use tonic_build::{CodeGenBuilder, manual};

/// Returns a builder that generates clients and servers.
pub fn configure() -> Builder {
    Builder { config: prost_build::Config::new(), services: Services { client: true, server: true } }
}

/// The settings of code generation.
pub struct Builder {
    config: prost_build::Config,
    services: Services,
}

impl Builder {
    /// Sets whether clients are generated.
    pub fn build_client(mut self, enable: bool) -> Self {
        self.services.client = enable;
        self
    }

    /// Sets whether servers are generated.
    pub fn build_server(mut self, enable: bool) -> Self {
        self.services.server = enable;
        self
    }

    /// Uses `Bytes` for the `bytes` fields under a protobuf path (`.` for all).
    pub fn bytes(mut self, path: &str) -> Self {
        self.config.bytes([path]);
        self
    }

    /// Compiles `files`, whose imports are under `includes`, to one file per package in `OUT_DIR`.
    ///
    /// # Errors
    /// A file is missing or invalid, or the output cannot be written.
    pub fn compile_protos(mut self, files: &[&str], includes: &[&str]) -> io::Result<()> {
        let descriptors = protox::compile(files, includes).map_err(|error| io::Error::other(format!("{error:?}")))?;
        self.config.service_generator(Box::new(self.services)).compile_fds(descriptors)
    }
}

/// The sides of each service to generate.
struct Services {
    client: bool,
    server: bool,
}

impl prost_build::ServiceGenerator for Services {
    fn generate(&mut self, service: prost_build::Service, out: &mut String) {
        let service = Service { methods: service.methods.iter().map(method).collect(), proto: service };
        let generator = CodeGenBuilder::new();
        if self.client {
            *out += &generator.generate_client(&service, "super").to_string();
        }
        if self.server {
            *out += &generator.generate_server(&service, "super").to_string();
        }
    }
}

/// A service whose Rust name (`Kv`) may differ from its name in routes (`KV`), which [`manual::Service`] cannot express.
struct Service {
    proto: prost_build::Service,
    methods: Vec<manual::Method>,
}

impl tonic_build::Service for Service {
    type Comment = String;
    type Method = manual::Method;

    fn name(&self) -> &str {
        &self.proto.name
    }

    fn package(&self) -> &str {
        &self.proto.package
    }

    fn identifier(&self) -> &str {
        &self.proto.proto_name
    }

    fn methods(&self) -> &[manual::Method] {
        &self.methods
    }

    fn comment(&self) -> &[String] {
        &[]
    }
}

fn method(method: &prost_build::Method) -> manual::Method {
    let mut builder = manual::Method::builder()
        .name(&method.name)
        .route_name(&method.proto_name)
        .input_type(format!("super::{}", method.input_type))
        .output_type(format!("super::{}", method.output_type))
        .codec_path("tonic_prost::ProstCodec");
    if method.client_streaming {
        builder = builder.client_streaming();
    }
    if method.server_streaming {
        builder = builder.server_streaming();
    }
    builder.build()
}
