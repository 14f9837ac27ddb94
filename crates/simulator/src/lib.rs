//! Runs whole clusters on a simulated network, disks and clocks.
//!
//! A [`Scenario`] starts real nodes on simulated machines. Clients use their tables while an operator runs
//! [`Operation`]s and [`Fault`]s strike. Afterwards, each [`Invariant`] is checked. The same scenario always
//! gives the same [`Report`]. `CONTRIBUTING.md` describes how to run and extend the simulator.

mod calm;
mod client;
mod cluster;
mod commit_phases;
mod conformance;
mod faults;
mod history;
mod holdings;
mod invariants;
mod kinds;
pub mod known;
mod machine;
mod node;
mod operations;
mod report;
mod run;
pub mod scenario;
mod schedule;
mod scripts;
mod search;
mod shop;
mod tables;
mod timeline;
mod workloads;

pub use faults::Fault;
pub use invariants::Invariant;
pub use operations::{NodeOperation, Operation, Setting, TableOperation};
pub use report::{Milestone, Report, Violation};
pub use run::{Mode, run};
pub use scenario::Scenario;
pub use search::{Runner, Summary};
pub use workloads::Workload;
