//! An in-memory disk with fault injection, for the tests of this crate and its dependents.
//!
//! For each file, it tracks both the contents that readers see and the contents that would survive a power
//! failure. Every mutating call is a step. A test runs its script once to count the steps, and then once for
//! each combination of step and [`Fault`].

mod faulty_disc;
mod faulty_file;
mod memory_rows;

pub use faulty_disc::{Fate, Fault, FaultyDisc};
pub use memory_rows::MemoryTrees;
