//! Why a control plane does not start.

use std::{io, path::PathBuf};

/// An error starting, using or stopping a [`ControlPlane`](super::ControlPlane).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControlPlaneError {
    /// The binary would refuse the flags, with this message.
    #[error("{0}")]
    Flags(String),
    /// A flag makes sense only for a process of its own.
    #[error("--{0} is not supported in process")]
    ProcessFlag(&'static str),
    /// No kubeconfig can be made, since another CA issues the client certificates.
    #[error(
        "--client-ca-file leaves the control plane without an administrator; sign certificates with its pki/ca.key"
    )]
    NoAdministrator,
    /// A file of CRDs is unreadable, or the server refuses one of them.
    #[error("{}: {reason}", path.display())]
    Crd {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The temporary directory or a thread cannot be created.
    #[error("cannot set up the control plane: {0}")]
    Io(#[from] io::Error),
    /// The server failed, with the message that the binary would print.
    #[error("{0}")]
    Server(String),
    /// Another file is unreadable, a value is unfit, or the server refuses one of their objects.
    #[error("{}{reason}", path.as_ref().map(|path| format!("{}: ", path.display())).unwrap_or_default())]
    Object {
        /// The file or directory, unless the object was given as a value.
        path: Option<PathBuf>,
        /// What is wrong.
        reason: String,
    },
    /// A user's certificate or token cannot be issued.
    #[error("cannot make a kubeconfig for {user:?}: {reason}")]
    Credentials {
        /// The user's name.
        user: String,
        /// What is wrong.
        reason: String,
    },
    /// A program cannot run in a workload's place, or has ended.
    #[error("run-as: {0}")]
    Program(String),
}

impl ControlPlaneError {
    pub(super) fn of_server(error: anyhow::Error) -> Self {
        ControlPlaneError::Server(format!("{error:#}"))
    }
}
