//! Failures that are known and not yet fixed.

use serde::{Deserialize, Serialize};

use crate::report::Report;

/// A condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Hazard {
    /// None
    None,
}

/// The name of the known failure.
#[must_use]
pub fn explain(_report: &Report) -> Option<&'static str> {
    None
}
