//! Shared test support for Mnemon: test replicas, test clocks and a checker for transaction histories.
//!
//! - [`Triple`] sends every commit as bytes to three stores that hash and shard differently, and compares
//!   them.
//! - [`Late`] defers the replies to commits, like a replica that must reach consensus first.
//! - [`Lagging`] is a main group whose new tables arrive only with a read barrier.
//! - [`run_again_late`] runs tests a second time, over [`Late`].
//! - [`TableState`] captures everything that readers can see of a table, and checks that its indexes match
//!   its rows.
//! - [`History`] records the reads and writes of concurrent transactions; [`serializability::check`] verifies
//!   that they are equivalent to a serial execution.
//! - [`command_samples`] has an everyday use of each Redis command.
//! - [`conformance`] defines the conformance suite.
//! - [`formats`] pins the bytes of messages, and [`unpack_fixture`] copies a released version's data directory.
//! - [`free_address`] reserves a port for a server.
//! - [`MachineClock`] simulates a machine's monotonic clock and a system clock that a test can set.
//! - [`Pause`] runs a callback while a writer's thread is paused.
//! - [`raise_file_limit`] allows enough open files for many nodes in one process.
//! - [`scaled`] selects the repetition count or data size for a short or a long test run.
//! - [`scratch_directory`] provides a directory that is removed when its test ends.
//! - [`Seed`] provides random choices. A failing test prints its seed, and `MNEMON_SEED` replays it.
//!
//! For tests only: a failed check panics with a description.

pub mod command_samples;
pub mod conformance;
mod difference;
mod fence;
mod fixture;
pub mod formats;
pub mod history;
mod lagging;
mod late;
mod machine_clock;
mod open_files;
mod pause;
mod ports;
mod scale;
mod scratch;
mod seed;
pub mod serializability;
mod state;
mod suites;
mod triple;

pub use fence::fence_database;
pub use fixture::{pack_fixture, unpack_fixture};
pub use history::History;
pub use lagging::Lagging;
pub use late::{Late, block_on};
pub use machine_clock::MachineClock;
pub use open_files::raise_file_limit;
pub use pause::Pause;
pub use ports::free_address;
pub use scale::scaled;
pub use scratch::scratch_directory;
pub use seed::{Random, Seed, cases};
pub use state::TableState;
pub use suites::{catalog, is_late, run_again_late};
pub use triple::Triple;
