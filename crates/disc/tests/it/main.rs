//! Integration tests of `mnemon-disc`: fault injection at every step, and real files.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod checkpoint;
mod directory;
mod faults;
mod fixtures;
mod full;
mod growth;
mod kill;
mod log;
mod purging;
mod rows;
mod script;
mod threads;
mod writing;
