//! Stores and snapshots that earlier releases wrote.
