//! kube-apiserver as a library: [`ControlPlane`] starts the whole server inside a test, and [`main`] is the binary.
//!
//! | Cargo feature | Adds | Default |
//! |---|---|---|
//! | `etcd` | `--etcd-servers` and `migrate`. etcd-client then needs `protoc`, or the patch in `docs/library.md` | on |
//! | `jemalloc` | The binary's allocator, and the profiles at `/debug/pprof` | on |

mod backup;
pub mod chain;
mod commands;
pub mod config;
pub mod control_plane;
mod files;
mod flags;
mod host;
mod instance;
mod owner;
mod pem_files;
pub mod pki;
mod record;
mod run;
mod version;

pub use commands::main;
pub use control_plane::ControlPlane;
use generic_server::config_files::plain_io_error;
pub use version::VERSION;
