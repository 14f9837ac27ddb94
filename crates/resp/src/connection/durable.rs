//! Holds replies back until the data in them is durable.
//!
//! Commands run immediately, even on tables whose commits are synced before they are acknowledged. Only the
//! replies wait, and a whole batch waits for one sync. Pipelined commands therefore share syncs with each
//! other and with other clients (group commit). Commits that need no sync are written to the operating system
//! before their replies, with one call for all clients that were ready in this round of the event loop.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::Connection;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Waits until everything the client has accessed since the last call is as durable as its tables require. If the
    /// disk fails or stalls, the replies from output offset `first` onward are replaced by an `OUTCOMEUNKNOWN` error. Returns `false`
    /// if the connection must close.
    pub(super) async fn wait_until_durable(&mut self, first: usize) -> io::Result<bool> {
        let mut waited = match self.write_mark.advance(&self.host.catalog) {
            Some(written) => written.await,
            None => Ok(()),
        };
        if std::mem::take(&mut self.client.executor.touched) {
            let mut took = Duration::ZERO;
            if let Some(synced) = self.host.catalog.unsynced() {
                let (_suspension, began) = (self.stats().coalescing.suspension(), Instant::now());
                waited = waited.and(self.stats().syncing.wait(synced).await);
                took = began.elapsed();
            }
            self.timer.end_unsynced(took, &self.client, self.place.stats(), &self.bounds);
        }
        let Err(cause) = waited else { return Ok(true) };
        // A stall is logged once for all clients.
        if !cause.is_retryable() {
            tracing::error!(client = self.client.id(), %cause, "the disk failed before a client's commands \
                were synced; closing its connection");
        }
        self.output.discard_from(first);
        let text = format!(
            "-OUTCOMEUNKNOWN the disk failed before the commands were synced: {cause}; check whether they \
             were applied before retrying\r\n"
        );
        self.output.buffer().extend_from_slice(text.as_bytes());
        Ok(false)
    }
}
