//! YAML as Kubernetes reads and writes it, compatible with sigs.k8s.io/yaml (go-yaml v2, hence YAML 1.1 scalars).

mod decode;
mod emit;
mod encode;
mod error;
mod flow;
mod go_syntax;
mod input;
mod json;
mod lines;
mod order;
mod reread;
mod resolve;
mod source;
mod stream;
mod style;
#[cfg(test)]
mod tests;

pub use decode::{Decoded, decode, decode_first, decode_fully, decode_strict};
pub use encode::encode;
pub use error::{SyntaxCause, YamlError};
pub(crate) use lines::lines;
pub use stream::{SeparatorError, documents};
