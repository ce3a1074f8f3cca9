//! The memory that requests can take is bounded.
