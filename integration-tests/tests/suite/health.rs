//! Liveness and readiness when writes are refused.
