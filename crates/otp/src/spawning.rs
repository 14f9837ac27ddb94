//! Options for spawning a process.

use tokio::runtime::Handle;

use crate::kind::{ProcessKind, Role};
use crate::pid::{Pid, Ref};

/// Options of a new process.
///
/// ```
/// use mnemon_otp::SpawnOptions;
///
/// let options = SpawnOptions::new().mailbox(100).link().monitor();
/// ```
#[derive(Clone, Debug, Default)]
pub struct SpawnOptions {
    pub(crate) mailbox: Option<u32>,
    pub(crate) kind: ProcessKind,
    pub(crate) module: Option<&'static str>,
    pub(crate) link: bool,
    pub(crate) monitor: bool,
    pub(crate) runtime: Option<Handle>,
    /// The size of a body that is boxed, and therefore not part of its task.
    pub(crate) boxed_bytes: usize,
}

impl SpawnOptions {
    /// Creates options with no link, no monitor and the system's default mailbox capacity.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the mailbox capacity, in messages. The minimum is one.
    #[must_use]
    pub fn mailbox(mut self, messages: u32) -> Self {
        self.mailbox = Some(messages);
        self
    }

    /// Sets the name of the process's code for introspection, like the module in OTP. The default is the path
    /// of the function that spawned it.
    #[must_use]
    pub fn module(mut self, module: &'static str) -> Self {
        self.module = Some(module);
        self
    }

    /// Sets the kind and module shown in process listings.
    pub(crate) fn role(mut self, role: Role) -> Self {
        (self.kind, self.module) = (role.kind, Some(role.module));
        self
    }

    /// Runs the process on `runtime` instead of the system's runtime. Timers and sockets that it creates
    /// belong to that runtime. Messages, links and monitors work as for any other process.
    #[must_use]
    pub fn on(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Links the process to its parent before it runs.
    #[must_use]
    pub fn link(mut self) -> Self {
        self.link = true;
        self
    }

    /// Makes the parent monitor the process before it runs.
    #[must_use]
    pub fn monitor(mut self) -> Self {
        self.monitor = true;
        self
    }
}

/// A process spawned by another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spawned {
    /// The process.
    pub pid: Pid,
    /// The monitor, if one was requested.
    pub monitor: Option<Ref>,
}
