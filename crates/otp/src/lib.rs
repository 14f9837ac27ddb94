//! OTP's processes and behaviours in Rust, on tokio.
//!
//! A **process** is a tokio task with a mailbox, links and monitors. It exits with an [`ExitReason`] when its
//! body returns or panics, or when an exit signal terminates it. A [`System`] holds processes. A program can
//! have any number of systems, and they share no state. OTP's behaviours are built on processes:
//!
//! | OTP | here |
//! |---|---|
//! | `spawn`, `link`, `monitor`, `exit`, `send_after` | [`System`], [`Me`], [`Context`] |
//! | `gen_server` | [`GenServer`], [`Start`], [`ServerRef`] |
//! | `supervisor`, `DynamicSupervisor` | [`SupervisorSpec`], [`DynamicSpec`], [`ChildSpec`] |
//! | `Agent`, `Task` | [`Agent`], [`Task`], [`yield_many`] |
//! | `gen_event` | [`EventManager`], [`EventHandler`] |
//! | `Registry`, `pg` | [`Registry`], [`Groups`] |
//! | `application` | [`Applications`], [`ApplicationSpec`] |
//! | `sys`, `observer` | [`sys`], [`System::info`], [`System::tree`] |
//!
//! Names and semantics follow OTP unless a doc comment explains the difference. `docs/reference/otp.md` in the
//! repository has a detailed comparison, with the test for each item. The main differences are:
//!
//! - Mailboxes are bounded, and sending to a full mailbox returns an error. Exit signals, downs, replies and
//!   timers do not count against the bound.
//! - A failed call returns an error instead of exiting the caller. Use `?` in a process body to exit.
//! - An exit signal takes effect when the process awaits. A body that computes without awaiting is not
//!   interrupted.
//! - Timers use tokio's clock, so a test that pauses it runs in virtual time.
//!
//! Invariants: messages from one process to another arrive in order; a panic terminates only the process in
//! which it occurs; no signal arrives from a link or monitor after `unlink` or `demonitor`; a name is
//! released before any process is notified that its owner has exited. The crate does not depend on tables,
//! sockets or disks.
//!
//! ```
//! use std::time::Duration;
//! use mnemon_otp::{Agent, ChildSpec, ExitReason, Strategy, SupervisorSpec, System};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let system = System::new()?;
//! // A named agent that is restarted when it crashes.
//! let basket = ChildSpec::server_with("basket", || Agent::begin(Vec::<String>::new).name("basket"));
//! let top = SupervisorSpec::new(Strategy::OneForOne).child(basket).start(&system).await?;
//!
//! let first = system.whereis("basket").expect("it runs");
//! system.exit(first, ExitReason::Kill);
//! system.watch(first).await;
//! top.which_children().await?; // the supervisor handles the crash before it replies
//! assert_ne!(system.whereis("basket"), Some(first));
//! top.stop(Duration::from_secs(5)).await?;
//! # Ok(())
//! # }
//! ```

mod agent;
mod application;
mod context;
mod crash;
mod error;
mod event_manager;
mod gen_server;
mod groups;
mod info;
mod kernel;
mod kind;
mod message;
mod name;
mod panics;
mod pid;
mod process;
mod reason;
mod registry;
mod running;
mod slot;
mod small_map;
mod spawning;
mod supervisor;
mod sync;
pub mod sys;
mod system;
mod table;
mod task;
#[cfg(test)]
mod tests;
mod timer;
mod typed;

pub use agent::{Agent, AgentServer};
pub use application::{ApplicationSpec, Applications, StartType};
pub use context::{Context, Me};
pub use crash::{CrashReport, SupervisorAction};
pub use error::{Error, Result};
pub use event_manager::{
    EventHandler, EventManager, EventStream, Handled, HandlerGone, ManagerServer, Streamed,
};
pub use gen_server::{
    CALL_LIMIT, CallOutcome, GenServer, Info, Init, Next, ReplyTo, ServerRef, Start, catch_panic,
};
pub use groups::Groups;
pub use info::{MAX_TREE_DEPTH, ProcessInfo, ProcessTree};
pub use kind::ProcessKind;
pub use message::{Message, Payload};
pub use pid::{NoPid, Pid, Ref};
pub use reason::{Detail, ExitReason, IntoExit, PanicReport};
pub use registry::{Key, Registry, RegistryEvent};
pub use spawning::{SpawnOptions, Spawned};
pub use supervisor::{
    ChildInfo, ChildKind, ChildSpec, ChildState, Counts, DynamicSpec, DynamicSupervisor, Intensity, Restart,
    Shutdown, Strategy, Supervisor, SupervisorSpec,
};
pub use system::{ExitWatch, Settings, System};
pub use task::{StreamOptions, Task, TaskStream, yield_many};
pub use timer::TimerRef;
pub use typed::{Address, Inbox, Received};
