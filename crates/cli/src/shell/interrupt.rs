//! Handles Ctrl-C while an interactive shell waits for the server. Ctrl-C stops a command that is listening
//! for messages, such as `SUBSCRIBE`. During any other command, it exits the shell.
//!
//! At the prompt, the line editor reads the key itself and no signal is raised.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::signals::Signals;

/// Not listening: Ctrl-C exits the shell.
const IDLE: u8 = 0;
/// A command is listening for messages.
const LISTENING: u8 = 1;
/// The listening command has been asked to stop.
const STOP_REQUESTED: u8 = 2;

/// Shared state that determines whether Ctrl-C stops a listening command or exits the shell.
pub(super) struct Interrupt(Arc<AtomicU8>);

impl Interrupt {
    /// Installs signal handlers for the rest of the process.
    ///
    /// # Errors
    /// If the thread or the handlers cannot be created.
    pub(super) fn new() -> io::Result<Self> {
        let state = Arc::new(AtomicU8::new(IDLE));
        let meaning = state.clone();
        Signals::spawn_handler(async move |mut signals| {
            loop {
                let (name, status) = signals.next().await;
                let asks = name != "SIGTERM"
                    && meaning.compare_exchange(
                        LISTENING,
                        STOP_REQUESTED,
                        Ordering::SeqCst,
                        Ordering::SeqCst,
                    ) != Err(IDLE);
                if !asks {
                    // Exit, as the signal would make the process do without a handler.
                    std::process::exit(status);
                }
            }
        })?;
        Ok(Self(state))
    }

    /// Makes Ctrl-C stop the listening command.
    pub(super) fn begin(&self) {
        self.0.store(LISTENING, Ordering::SeqCst);
    }

    /// Whether the listening command should stop.
    pub(super) fn is_stop_requested(&self) -> bool {
        self.0.load(Ordering::SeqCst) == STOP_REQUESTED
    }

    /// Makes Ctrl-C exit the shell.
    pub(super) fn end(&self) {
        self.0.store(IDLE, Ordering::SeqCst);
    }
}
