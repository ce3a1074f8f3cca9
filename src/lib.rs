//! kube-apiserver as a library: [`ControlPlane`] starts the whole server inside a test, and [`main`] is the binary.
//!
//! These two, the rest of [`control_plane`] and [`VERSION`] are the supported surface.
//!
//! | Cargo feature | Adds | Default |
//! |---|---|---|
//! | `etcd` | `--etcd-servers` and `migrate`. etcd-client then needs `protoc`, or the patch in `docs/guides/library.md` | on |
//! | `jemalloc` | The binary's allocator, and the profiles at `/debug/pprof` | on |

mod activation;
mod commands;
pub mod control_plane;
mod run;

pub use commands::main;
pub use configuration::VERSION;
pub use control_plane::ControlPlane;
