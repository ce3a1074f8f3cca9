//! Reloads files when they change. One thread polls the metadata of all watched files by path, so renames, symlink
//! swaps and files that are deleted and recreated need no special handling, on any file system.
//!
//! [`Watched`] is a value parsed from files. [`on_change`] is the notification that it is built on. [`InUse`]
//! tells backups which content was loaded last, and [`ReloadState`] tells `status` which files are unusable.
//!
//! ```
//! let dir = tempfile::tempdir().unwrap();
//! let file = dir.path().join("token");
//! std::fs::write(&file, "secret").unwrap();
//!
//! let token = reload::Watched::load("token", vec![file], |files| String::from_utf8(files[0].clone())).unwrap();
//! assert_eq!(*token.current(), "secret");
//! ```

mod hash;
mod in_use;
mod pipes;
mod poll;
mod state;
mod watched;

pub use hash::hash;
pub use in_use::{InUse, accepted};
pub use pipes::read;
pub use poll::{Stamp, Subscription, on_change};
pub use state::ReloadState;
pub use watched::{LoadError, Watched, is_rereadable};
