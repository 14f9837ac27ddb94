//! The definition of the conformance suite: its features, placements and expected refusals.
//!
//! `crates/cli/tests/it/conformance` runs all of it on real sockets, and the simulator runs its RESP scripts.

mod front_ends;
pub mod limitations;
mod placements;
pub mod scripts;

use std::fmt;

pub use front_ends::FrontEnd;
pub use placements::Placement;

/// How a feature's result differs from the expected one.
#[derive(Debug)]
pub enum Deviation {
    /// An error, with its code and its message.
    Error(String, String),
    /// An unexpected result that is not an error.
    Wrong(String),
}

impl fmt::Display for Deviation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(code, message) => write!(out, "{code}: {message}"),
            Self::Wrong(what) => write!(out, "wrong result: {what}"),
        }
    }
}

/// An operation that one front end offers.
pub struct Feature<C> {
    /// The front end.
    pub front_end: FrontEnd,
    /// Its row in the feature matrix.
    pub name: &'static str,
    /// Whether it changes the table's definition, and therefore needs a separate table.
    pub alters_table: bool,
    /// The script or function that uses it.
    pub check: C,
}

impl<C> Feature<C> {
    /// Describes the result of a check, unless [`limitations`] predicts it.
    #[must_use]
    pub fn surprise(
        &self,
        placement: Placement,
        has_replica: bool,
        result: Result<(), Deviation>,
    ) -> Option<String> {
        let result = match (result, limitations::find(self, placement, has_replica)) {
            (Ok(()), None) => return None,
            (Err(deviation), Some(limitation)) if limitation.predicts(&deviation) => return None,
            (Ok(()), Some(_)) => "works".to_owned(),
            (Err(deviation), _) => deviation.to_string(),
        };
        Some(format!(
            "{:?} / {} / {placement:?}, replica: {has_replica}: {result}",
            self.front_end, self.name
        ))
    }
}
