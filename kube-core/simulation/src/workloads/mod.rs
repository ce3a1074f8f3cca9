//! The controllers that make pods.

use crate::controller::Controller;

/// The workload controllers.
pub(crate) const CONTROLLERS: &[Controller] = &[];
