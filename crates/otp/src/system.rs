//! The `System` type, which holds the state shared by a set of processes.
//!
//! A program can have any number of systems; only the panic hook is global. A system lives as long as any
//! handle to it exists, and each of its processes holds one.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::context::{Context, Me};
use crate::error::{Error, Result};
use crate::kernel::Kernel;
use crate::kind::Role;
use crate::message::Payload;
use crate::panics::{self, catch};
use crate::pid::{Pid, Ref};
use crate::process::{Process, Refused};
use crate::reason::{ExitReason, IntoExit};
use crate::registry::Registry;
use crate::running::{self, Running};
use crate::slot::ReplyReceiver;
use crate::spawning::SpawnOptions;
use crate::sync::Ordering;
use crate::timer::{TimerRef, Timers, deadline_after};

/// Limits of a system.
///
/// ```
/// let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
/// let settings = mnemon_otp::Settings { mailbox: 100, ..Default::default() };
/// let system = mnemon_otp::System::with(settings, runtime.handle().clone());
/// assert_eq!(system.process_count(), 0);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The default mailbox capacity, which a process can override. Exit signals, downs, replies and timers do
    /// not count against it. Default 65,536. A message takes 32 bytes plus its payload.
    pub mailbox: u32,
    /// The maximum number of live processes. Default 1,048,576. An idle process takes less than 1 KiB.
    pub max_processes: u32,
    /// The maximum number of pending `send_after` timers. Default 1,048,576.
    pub max_timers: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self { mailbox: 65_536, max_processes: 1 << 20, max_timers: 1 << 20 }
    }
}

/// A handle to a system of processes. Clones refer to the same system.
///
/// ```
/// use mnemon_otp::{ExitReason, Message, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let pid = system.spawn(async |mut me| {
///     match me.receive().await {
///         Message::User(payload) if payload.is::<&str>() => ExitReason::Normal,
///         _ => ExitReason::error("a word was expected"),
///     }
/// })?;
/// let end = system.watch(pid);
/// system.send(pid, "go")?;
/// assert_eq!(end.await, ExitReason::Normal);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct System(Arc<Inner>);

struct Inner {
    kernel: Arc<Kernel>,
    handle: Handle,
    timers: Arc<Timers>,
    names: Registry<Arc<str>>,
    settings: Settings,
}

impl System {
    /// Creates a system with default limits on the current tokio runtime, which must have its timer enabled.
    ///
    /// # Errors
    /// Fails if called outside a runtime. Use [`with`](Self::with) in that case.
    pub fn new() -> Result<Self> {
        let handle = Handle::try_current().map_err(|error| {
            Error::Start(ExitReason::error(format!("{error}: pass the runtime's handle to `System::with`")))
        })?;
        Ok(Self::with(Settings::default(), handle))
    }

    /// Creates a system with the given limits on the given runtime.
    #[must_use]
    pub fn with(settings: Settings, handle: Handle) -> Self {
        panics::install_hook();
        let kernel = Arc::new(Kernel::new(settings.max_processes));
        let names = Registry::over(kernel.clone(), true);
        let timers = Timers::new(settings.max_timers);
        Self(Arc::new(Inner { kernel, handle, timers, names, settings }))
    }

    pub(crate) fn kernel(&self) -> &Kernel {
        &self.0.kernel
    }

    pub(crate) fn shared_kernel(&self) -> Arc<Kernel> {
        self.0.kernel.clone()
    }

    pub(crate) fn find(&self, pid: Pid) -> Result<Arc<Process>> {
        self.0.kernel.table.get(pid).ok_or(Error::NoProcess)
    }

    /// Spawns a process that has no parent.
    ///
    /// # Errors
    /// [`Error::TooManyProcesses`].
    pub fn spawn<F, Fut>(&self, body: F) -> Result<Pid>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        Ok(self.start(SpawnOptions::new(), None, body)?.0.pid)
    }

    /// Like [`spawn`](Self::spawn), with options. The link and monitor options need a parent process, so they
    /// take effect only with [`Me::spawn_with`].
    ///
    /// # Errors
    /// [`Error::TooManyProcesses`].
    pub fn spawn_with<F, Fut>(&self, options: SpawnOptions, body: F) -> Result<Pid>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        Ok(self.start(options, None, body)?.0.pid)
    }

    pub(crate) fn start<F, Fut>(
        &self,
        options: SpawnOptions,
        parent: Option<&Me>,
        body: F,
    ) -> Result<(Arc<Process>, Option<Ref>)>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        let mut role = Role::of::<F>(options.kind);
        role.module = options.module.unwrap_or(role.module);
        let capacity = options.mailbox.unwrap_or(self.0.settings.mailbox);
        let kernel = &*self.0.kernel;
        let process = kernel
            .table
            .insert(|pid| Process::new(pid, parent.map(|me| me.pid()), role, capacity))
            .ok_or_else(|| Error::TooManyProcesses(kernel.table.limit()))?;
        let me = Me::new(self.clone(), process.clone());
        // Calling `body` already runs process code, so a panic here becomes the process's exit reason.
        let body = catch(|| body(Context::new(me.clone())));
        let mut monitor = None;
        if let Some(parent) = parent {
            if options.link {
                kernel.link(&process, parent.pid());
            }
            if options.monitor {
                monitor = Some(kernel.monitor(parent.process(), process.pid));
            }
        }
        match body {
            Ok(body) => {
                let running = Running::new(me, body);
                let bytes = u32::try_from(size_of_val(&running) + options.boxed_bytes).unwrap_or(u32::MAX);
                process.task_bytes.store(bytes, Ordering::Relaxed);
                // The task is never joined. Exit signals report how it ends.
                drop(options.runtime.as_ref().unwrap_or(&self.0.handle).spawn(running));
            }
            Err(reason) => running::finish(&me, &reason),
        }
        Ok((process, monitor))
    }

    /// Sends `message` to `pid`. Messages from one sender arrive in the order they were sent.
    ///
    /// # Errors
    /// [`Error::NoProcess`] or [`Error::MailboxFull`]. The message was not sent.
    pub fn send<T: Send + 'static>(&self, pid: Pid, message: T) -> Result<()> {
        post(&*self.find(pid)?, Payload::new(message))
    }

    /// Like [`send`](Self::send), but waits up to `limit` for mailbox space.
    ///
    /// # Errors
    /// [`Error::NoProcess`], or [`Error::MailboxFull`] if the mailbox stayed full.
    pub async fn send_within<T: Send + 'static>(&self, pid: Pid, message: T, limit: Duration) -> Result<()> {
        post_within(&*self.find(pid)?, Payload::new(message), limit).await
    }

    /// Sends `pid` an exit signal from outside any process, like OTP's `exit/2`. [`ExitReason::Kill`] cannot
    /// be trapped. A process that does not trap exits ignores [`ExitReason::Normal`]. Returns `false` if
    /// there is no such process.
    pub fn exit(&self, pid: Pid, reason: ExitReason) -> bool {
        self.0.kernel.exit(Pid::OUTSIDE, pid, &reason)
    }

    /// Whether `pid` is alive.
    #[must_use]
    pub fn is_alive(&self, pid: Pid) -> bool {
        self.0.kernel.table.get(pid).is_some_and(|process| process.is_alive())
    }

    /// Returns the number of live processes.
    #[must_use]
    pub fn process_count(&self) -> usize {
        self.0.kernel.table.len() as usize
    }

    /// All live processes, oldest first. O(n log n).
    #[must_use]
    pub fn processes(&self) -> Vec<Pid> {
        let mut all = self.0.kernel.table.all();
        all.retain(|process| process.is_alive());
        all.sort_by_key(|process| (process.started, process.pid));
        all.into_iter().map(|process| process.pid).collect()
    }

    /// Returns a future for the exit reason of `pid`, for use outside a process. It yields
    /// [`ExitReason::NoProcess`] if `pid` has already exited.
    #[must_use]
    pub fn watch(&self, pid: Pid) -> ExitWatch {
        ExitWatch(self.find(pid).ok().map(|process| ExitWatcher::new(self, process)))
    }

    /// Registers `pid` as `name` in this system.
    ///
    /// # Errors
    /// [`Error::AlreadyRegistered`], [`Error::NoProcess`].
    pub fn register_name(&self, name: impl Into<Arc<str>>, pid: Pid) -> Result<()> {
        let name = name.into();
        let process = self.find(pid)?;
        self.0.names.add(&process, name.clone(), ())?;
        process.lock().rare().name = Some(name);
        Ok(())
    }

    /// Unregisters `name`. Returns `false` if it was not registered.
    pub fn unregister_name(&self, name: &str) -> bool {
        let Some(process) = self.0.names.first(name) else { return false };
        let taken = self.0.names.unregister(process.pid, name);
        let left = self.0.names.keys(process.pid).pop();
        if let Some(rare) = process.lock().rare.as_mut() {
            rare.name = left;
        }
        taken
    }

    /// Returns the process registered as `name`.
    #[must_use]
    pub fn whereis(&self, name: &str) -> Option<Pid> {
        self.0.names.whereis(name)
    }

    /// The system's own registry of names.
    #[must_use]
    pub fn names(&self) -> &Registry<Arc<str>> {
        &self.0.names
    }

    /// Delivers `message` to `pid` after `delay`, as [`Message::Timer`](crate::Message::Timer). It does not
    /// count against the mailbox capacity.
    ///
    /// # Errors
    /// [`Error::NoProcess`], [`Error::TooManyTimers`].
    pub fn send_after<T: Send + 'static>(&self, pid: Pid, delay: Duration, message: T) -> Result<TimerRef> {
        let process = self.find(pid)?;
        let reference = self.0.kernel.new_reference();
        self.0.timers.start(&self.0.handle, reference, process, delay, Payload::new(message))
    }

    /// Cancels a timer and returns its remaining time. Returns `None` if it has already fired, in which case
    /// its message was delivered unless its process had exited.
    pub fn cancel_timer(&self, timer: TimerRef) -> Option<Duration> {
        self.0.timers.cancel(timer)
    }

    /// Returns a timer's remaining time, or `None` if it has fired.
    #[must_use]
    pub fn read_timer(&self, timer: TimerRef) -> Option<Duration> {
        self.0.timers.remaining(timer)
    }

    /// Stops all processes. Processes without a live parent receive a shutdown signal, so that supervisors
    /// stop their children in order. Any process still alive after `limit` is killed. Returns the number
    /// killed.
    pub async fn shutdown(&self, limit: Duration) -> usize {
        let deadline = deadline_after(limit);
        for process in self.0.kernel.table.all() {
            if process.parent.is_none_or(|parent| !self.is_alive(parent)) {
                self.exit(process.pid, ExitReason::Shutdown);
            }
        }
        for pid in self.processes() {
            if tokio::time::timeout_at(deadline, self.watch(pid)).await.is_err() {
                break;
            }
        }
        let left = self.processes();
        for pid in &left {
            self.exit(*pid, ExitReason::Kill);
        }
        let deadline = deadline_after(limit);
        for pid in &left {
            // A body that never yields keeps its thread and cannot be stopped from here.
            drop(tokio::time::timeout_at(deadline, self.watch(*pid)).await);
        }
        left.len()
    }
}

/// Sends without waiting.
pub(crate) fn post(process: &Process, payload: Payload) -> Result<()> {
    process.post(payload).map_err(|refused| match refused {
        Refused::Gone(_) => Error::NoProcess,
        Refused::Full(_) => full(process),
    })
}

/// Sends, waiting up to `limit` for mailbox space.
pub(crate) async fn post_within(process: &Process, payload: Payload, limit: Duration) -> Result<()> {
    let payload = match process.post(payload) {
        Ok(()) => return Ok(()),
        Err(Refused::Gone(_)) => return Err(Error::NoProcess),
        Err(Refused::Full(payload)) => payload,
    };
    let mut payload = Some(payload);
    let sent = std::future::poll_fn(|cx| process.poll_post(&mut payload, cx));
    match tokio::time::timeout(limit, sent).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(Error::NoProcess),
        Err(_) => Err(full(process)),
    }
}

fn full(process: &Process) -> Error {
    Error::MailboxFull { pid: process.pid, capacity: process.capacity }
}

/// A future that resolves when a process exits. Returned by [`System::watch`].
pub struct ExitWatch(Option<ExitWatcher>);

pub(crate) struct ExitWatcher {
    process: Arc<Process>,
    entry: Option<Ref>,
    receiver: ReplyReceiver<ExitReason>,
}

impl ExitWatcher {
    pub(crate) fn new(system: &System, process: Arc<Process>) -> Self {
        Self::over(system.kernel(), process)
    }

    pub(crate) fn over(kernel: &Kernel, process: Arc<Process>) -> Self {
        let (entry, receiver) = kernel.watch(&process);
        Self { process, entry, receiver }
    }
}

impl Drop for ExitWatcher {
    fn drop(&mut self) {
        if let Some(entry) = self.entry {
            let gone = self.process.lock().monitored_by.remove(entry);
            drop(gone);
        }
    }
}

impl Future for ExitWatcher {
    type Output = ExitReason;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<ExitReason> {
        let reason = ready!(self.receiver.poll_take(cx));
        self.entry = None;
        Poll::Ready(reason.unwrap_or(ExitReason::NoProcess))
    }
}

impl Future for ExitWatch {
    type Output = ExitReason;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<ExitReason> {
        match &mut self.0 {
            Some(watching) => Pin::new(watching).poll(cx),
            None => Poll::Ready(ExitReason::NoProcess),
        }
    }
}
