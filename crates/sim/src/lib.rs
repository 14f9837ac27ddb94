//! What tests of Mnemon share: a replica that proves that commits are data, and a checker of histories.
//!
//! - [`Triple`] sends every commit as bytes to three stores that hash and shard differently, and compares them.
//! - [`Late`] answers commits later, as a replica does whose nodes have to agree first.
//! - [`run_again_late`] runs tests once more, over [`Late`].
//! - [`TableState`] is all that a table shows to its readers, with a check that its indexes are in step with its rows.
//! - [`History`] records what concurrent transactions saw and did; [`serializability::check`] tells whether that
//!   could have happened one transaction after another.
//! - [`MachineClock`] is a machine's clocks, one of which a test sets.
//! - [`Pause`] lets something happen while a writer's thread pauses.
//! - [`Seed`] makes random choices that a failing test names and `MNEMON_SEED` replays.
//!
//! For tests only: what is wrong ends in a panic that describes it.

mod difference;
pub mod history;
mod late;
mod machine_clock;
mod pause;
mod seed;
pub mod serializability;
mod state;
mod suites;
mod triple;

pub use history::History;
pub use late::{Late, block_on};
pub use machine_clock::MachineClock;
pub use pause::Pause;
pub use seed::{Random, Seed, cases};
pub use state::TableState;
pub use suites::{catalog, is_late, run_again_late};
pub use triple::Triple;
