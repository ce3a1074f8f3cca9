//! The messages and services of etcd's v3 API, as defined in `proto`.

#![allow(missing_docs, unreachable_pub, clippy::all, reason = "generated; etcd's documentation says what they are")]

tonic::include_proto!("etcdserverpb");

/// The name by which other packages refer to this one.
mod etcdserverpb {
    pub use super::*;
}

pub(crate) mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

pub(crate) mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}
