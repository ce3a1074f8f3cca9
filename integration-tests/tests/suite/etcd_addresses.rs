//! The forms of `--etcd-servers`, and etcd's limits and permissions.
