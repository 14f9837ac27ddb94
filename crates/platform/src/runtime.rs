//! Runs async code for blocking code.

use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::simulation::{self, is_simulated};

/// Like [`Handle::block_on`].
///
/// # Panics
/// If called from async code.
pub fn block_on<F: Future>(runtime: &Handle, future: F) -> F::Output {
    if is_simulated() { simulation::wait(future) } else { runtime.block_on(future) }
}

/// A runtime that one dedicated thread drives. In a simulation, its tasks run on the caller's runtime.
#[derive(Debug)]
pub struct ThreadRuntime {
    handle: Handle,
    own: Option<Runtime>,
}

impl ThreadRuntime {
    /// Builds the runtime.
    ///
    /// # Errors
    /// As [`Builder::build`].
    pub fn build(builder: &mut Builder) -> io::Result<Self> {
        let own = (!is_simulated()).then(|| builder.build()).transpose()?;
        let handle = own.as_ref().map_or_else(Handle::current, |own| own.handle().clone());
        Ok(Self { handle, own })
    }

    /// The handle for spawning tasks.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs the tasks until `main` completes, then waits at most `grace` for blocking work.
    pub fn run(self, main: impl Future<Output = ()>, grace: Duration) {
        let Some(own) = self.own else { return simulation::wait(main) };
        own.block_on(main);
        own.shutdown_timeout(grace);
    }
}
