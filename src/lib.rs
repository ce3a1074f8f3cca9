//! kube-apiserver as a library: [`ControlPlane`] starts the whole server inside a test, and [`main`] is the binary.
//!
//! These two, the rest of [`control_plane`] and [`VERSION`] are the supported surface. The hidden modules are public for
//! the repository's own tests. What a release had keeps working, but may be deprecated.
//!
//! | Cargo feature | Adds | Default |
//! |---|---|---|
//! | `etcd` | `--etcd-servers` and `migrate`. etcd-client then needs `protoc`, or the patch in `docs/library.md` | on |
//! | `jemalloc` | The binary's allocator, and the profiles at `/debug/pprof` | on |

mod activation;
mod backup;
#[doc(hidden)]
pub mod chain;
mod commands;
#[doc(hidden)]
pub mod config;
pub mod control_plane;
mod files;
mod flags;
mod host;
mod idle;
mod instance;
mod owner;
mod pem_files;
#[doc(hidden)]
pub mod pki;
mod record;
mod run;
mod version;

pub use commands::main;
pub use control_plane::ControlPlane;
use generic_server::config_files::plain_io_error;
pub use version::VERSION;
