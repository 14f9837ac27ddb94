//! Handles Ctrl-C while an interactive shell waits for the server. It stops a listening command, and
//! otherwise exits the shell.
//!
//! At the prompt, the line editor reads the key itself and no signal is raised.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::signals::Signals;

/// Not listening: Ctrl-C exits the shell.
const ENDS: u8 = 0;
/// A command is listening for messages.
const LISTENS: u8 = 1;
/// The listening command has been asked to stop.
const ASKED: u8 = 2;

/// Shared state that determines whether Ctrl-C stops a listening command or exits the shell.
pub(super) struct Interrupt(Arc<AtomicU8>);

impl Interrupt {
    /// Installs signal handlers for the rest of the process.
    ///
    /// # Errors
    /// If the thread or the handlers cannot be created.
    pub(super) fn new() -> io::Result<Self> {
        let state = Arc::new(AtomicU8::new(ENDS));
        let meaning = state.clone();
        Signals::handle_aside(async move |mut signals| {
            loop {
                let (name, status) = signals.next().await;
                let asks = name != "SIGTERM"
                    && meaning.compare_exchange(LISTENS, ASKED, Ordering::SeqCst, Ordering::SeqCst)
                        != Err(ENDS);
                if !asks {
                    // Behave as if no handler were installed.
                    std::process::exit(status);
                }
            }
        })?;
        Ok(Self(state))
    }

    /// Makes Ctrl-C stop the listening command.
    pub(super) fn begin(&self) {
        self.0.store(LISTENS, Ordering::SeqCst);
    }

    /// Whether the listening command should stop.
    pub(super) fn is_asked(&self) -> bool {
        self.0.load(Ordering::SeqCst) == ASKED
    }

    /// Makes Ctrl-C exit the shell.
    pub(super) fn end(&self) {
        self.0.store(ENDS, Ordering::SeqCst);
    }
}
