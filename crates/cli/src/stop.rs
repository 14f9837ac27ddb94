//! Stops a long-running command early on Ctrl-C or SIGTERM.
//!
//! The first signal requests a graceful stop, and the second terminates the process.

use std::io::{self, Write as _};
use std::sync::{Arc, OnceLock};

use crate::signals::Signals;

/// Whether a stop has been requested.
#[derive(Clone, Default)]
pub(crate) struct Stop(Arc<OnceLock<u8>>);

impl Stop {
    /// Installs signal handlers for the rest of the process.
    ///
    /// # Errors
    /// If the thread or the handlers cannot be created.
    pub(crate) fn on_signals() -> io::Result<Self> {
        let stop = Self::default();
        let asked = stop.0.clone();
        Signals::spawn_handler(async move |mut signals| {
            let (name, status) = signals.next().await;
            drop(writeln!(
                io::stderr(),
                "mnemon: {name}: stopping; a second signal forces an immediate exit"
            ));
            // Only this thread sets the value, and only once.
            let _ = asked.set(u8::try_from(status).unwrap_or(1));
            let (_, status) = signals.next().await;
            std::process::exit(status);
        })?;
        Ok(stop)
    }

    /// The exit status to use, once a stop has been requested.
    pub(crate) fn status(&self) -> Option<u8> {
        self.0.get().copied()
    }
}
