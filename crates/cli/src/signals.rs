//! Operating system signals that request a stop or a reload of the settings.

use std::io;
use std::thread;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for SIGTERM and SIGINT (Ctrl-C).
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Installs the handlers, so that these signals no longer terminate the process. Requires a tokio runtime.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Installs the handlers for the rest of the process and runs `handle` on a dedicated thread, so that
    /// other threads can block on a server.
    ///
    /// # Errors
    /// If the thread or the handlers cannot be created.
    pub(crate) fn spawn_handler(handle: impl AsyncFnOnce(Self) + Send + 'static) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let signals = {
            let _inside = runtime.enter();
            Self::new()?
        };
        let thread = thread::Builder::new().name("signals".to_owned());
        thread.spawn(move || runtime.block_on(handle(signals))).map(drop)
    }

    /// Waits for the next signal. Returns its name and its conventional exit status.
    pub(crate) async fn next(&mut self) -> (&'static str, i32) {
        tokio::select! {
            _ = self.terminate.recv() => ("SIGTERM", 143),
            _ = self.interrupt.recv() => ("SIGINT", 130),
        }
    }
}

/// Waits for SIGHUP.
pub(crate) struct Hangups(Signal);

impl Hangups {
    /// Installs the handler, so that SIGHUP no longer terminates the process. Requires a tokio runtime.
    pub(crate) fn new() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(Self)
    }

    /// Waits for the next SIGHUP.
    pub(crate) async fn next(&mut self) {
        if self.0.recv().await.is_some() {
            return;
        }
        std::future::pending::<()>().await;
    }
}
