//! This crate contains only tests. Each starts its control plane in process.
