//! Threads, blocking waits, sockets and the boot clock.
//!
//! Each item behaves like its counterpart in `std`, `tokio` or `parking_lot`, unless the calling thread has
//! entered a [`Simulation`]. Code that runs in a cluster node must use these items, so that the simulator
//! controls every source of waiting and concurrency. `clippy-in-nodes.toml` forbids the direct calls.
//!
//! Files are covered by `mnemon_disc::volume`. [`text`] decodes the text files of any operating system, and
//! [`system`] reports the resources of the process. [`ByteQuota`] bounds the bytes in a queue, and
//! [`Histogram`] counts latencies.

mod blocking;
mod boot_clock;
mod byte_quota;
pub mod channel;
mod condvar;
pub mod files;
mod histogram;
mod lock;
pub mod net;
mod pause;
mod runtime;
pub mod simulation;
pub mod system;
pub mod text;
pub mod thread;
pub mod waits;

pub use blocking::{BlockingTask, spawn_blocking, spawn_blocking_on};
pub use boot_clock::{boot_instant, since_boot};
pub use byte_quota::{ByteQuota, ByteShare};
pub use condvar::Condvar;
pub use histogram::Histogram;
pub use lock::lock_blocking;
pub use pause::next_round;
pub use runtime::{ThreadRuntime, block_on};
pub use simulation::{Simulation, is_simulated};
