//! Socket reads and writes, and delivery of push messages.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Connection, OUTPUT_HIGH};
use crate::answer::write_message;
use crate::client_handle::{CloseReason, RETAINED_CAPACITY};
use crate::limit::Limit;
use crate::stats::ThreadStats;

/// Messages delivered to one client before yielding to others on its thread.
const BATCH_PUSHES: usize = 1_000;
/// Bytes written to one client before yielding to others on its thread.
const WRITE_TURN: usize = 4 << 20;
/// The length from which an incomplete request is refused if the rest does not fit in memory.
const LONG_REQUEST_BYTES: usize = 1 << 20;
/// Buffers up to this size do not count towards total client memory.
const UNTRACKED_BUFFER_BYTES: usize = 128 * 1024;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Writes pending output and reads more input. Returns the number of bytes read (0 at the end of the
    /// stream), or `None` once the server is stopping and all received commands have been answered.
    pub(super) fn poll_input(
        &mut self,
        context: &mut Context<'_>,
        hint: usize,
    ) -> Poll<io::Result<Option<usize>>> {
        let arrived = self.poll_socket(context, hint)?;
        if arrived.is_pending() && self.client.handle.is_close_requested() {
            return Poll::Ready(Ok(None));
        }
        arrived.map(|count| Ok(Some(count)))
    }

    /// Writes pending output and reads more input. Returns the number of bytes read, or 0 at the end of the
    /// stream.
    pub(super) fn poll_socket(&mut self, context: &mut Context<'_>, hint: usize) -> Poll<io::Result<usize>> {
        self.client.register_waker(context.waker());
        self.check_close_reason()?;
        let more = self.poll_pushes(context)?;
        let written = self.poll_write_all(context)?;
        if written.is_pending() && self.output.len() > OUTPUT_HIGH {
            return Poll::Pending;
        }
        if more && written.is_ready() {
            // More messages are queued, and there is now space for them.
            context.waker().wake_by_ref();
        }
        self.poll_read(context, hint)
    }

    /// Checks that there is memory for more of a long request, of which `count` bytes have just arrived. If not, writes
    /// the error reply and returns `false`. All earlier requests must have been answered.
    #[inline]
    pub(super) fn admit_input(&mut self, count: usize) -> bool {
        let is_long = self.input.unread().len() >= LONG_REQUEST_BYTES;
        let Some(Err(refusal)) =
            is_long.then(|| crate::memory::reserve(&self.client.executor.database, count))
        else {
            return true;
        };
        refusal.write(self.client.version(), self.output.buffer());
        false
    }

    /// Checks whether the connection must close because the client was killed or exceeded a limit.
    ///
    /// # Errors
    /// Returns an I/O error if the connection must close.
    pub(super) fn check_close_reason(&self) -> io::Result<()> {
        let Some(order) = self.client.handle.ordered() else { return Ok(()) };
        let (limit, kind) = match order {
            CloseReason::Kill => {
                tracing::info!(client = %self.client.handle.peer, "disconnected a client because of CLIENT KILL or a change to its user");
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            CloseReason::Outage => return Err(io::ErrorKind::ConnectionAborted.into()),
            CloseReason::Overflow => (Limit::Output, io::ErrorKind::QuotaExceeded),
            CloseReason::Stalled => (Limit::Stalled, io::ErrorKind::TimedOut),
            CloseReason::Idle => (Limit::Idle, io::ErrorKind::TimedOut),
            CloseReason::Evict => (Limit::ClientMemory, io::ErrorKind::OutOfMemory),
        };
        self.host.stats.limits.hit(limit, &self.client.handle.peer, self.host.heartbeat_ms());
        Err(kind.into())
    }

    pub(super) fn poll_read(&mut self, context: &mut Context<'_>, hint: usize) -> Poll<io::Result<usize>> {
        let mut room = ReadBuf::new(self.input.room(hint));
        let polled = Pin::new(&mut self.stream).poll_read(context, &mut room);
        let count = room.filled().len();
        self.input.arrived(count);
        if count > 0 {
            self.client.executor.freshness.clear();
        }
        self.record_buffer_size();
        ready!(polled)?;
        ThreadStats::count(&self.stats().bytes_in, count as u64);
        self.host.catalog.maintenance().memory().record_growth(count);
        Poll::Ready(Ok(count))
    }

    /// Moves push messages to the output while there is space, and returns whether more may remain. Channel
    /// messages can stay queued cheaply, because subscribers share their bytes. Table events keep rows in
    /// memory, so they are encoded even if the output is full.
    pub(super) fn poll_pushes(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        if !self.client.subscriptions.has_pushes() && !self.client.handle.gets_invalidations.load(Relaxed) {
            return Ok(false);
        }
        self.take_messages();
        for _ in 0..BATCH_PUSHES {
            if self.output.len() > OUTPUT_HIGH && self.client.subscriptions.followed_count() == 0 {
                return Ok(true);
            }
            let Poll::Ready(push) = self.client.poll_push(context) else { return Ok(false) };
            push.write(self.client.version(), self.output.buffer());
            let hard = self.bounds.output_pubsub.hard;
            if hard > 0 && self.output.len() > hard {
                self.overflow()?;
            }
        }
        Ok(true)
    }

    /// Takes all messages at once if they fit. Otherwise they are taken one at a time.
    fn take_messages(&mut self) {
        let hard = self.bounds.output_pubsub.hard;
        let most = if hard > 0 { hard.min(OUTPUT_HIGH) } else { OUTPUT_HIGH };
        let room = most.saturating_sub(self.output.len());
        if self.client.handle.take_messages(BATCH_PUSHES, room, &mut self.messages) {
            let (version, buffer) = (self.client.version(), self.output.buffer());
            self.messages.drain(..).for_each(|message| write_message(&message, version, buffer));
            self.messages.shrink_to(RETAINED_CAPACITY);
        }
    }

    /// Writes until nothing is pending or the socket would block.
    pub(super) fn poll_write_all(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut total = 0;
        let done = loop {
            if self.output.len() == 0 {
                self.output.return_to_pool();
                // TLS buffers the last record until it is flushed.
                break Pin::new(&mut self.stream).poll_flush(context);
            }
            if total >= WRITE_TURN {
                context.waker().wake_by_ref();
                break Poll::Pending;
            }
            match Pin::new(&mut self.stream).poll_write(context, self.output.pending()) {
                Poll::Ready(Ok(0)) => break Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(count)) => {
                    self.output.wrote(count);
                    total += count;
                }
                Poll::Ready(Err(error)) => break Poll::Ready(Err(error)),
                Poll::Pending => {
                    self.output.settle();
                    break Poll::Pending;
                }
            }
        };
        if total > 0 {
            ThreadStats::count(&self.stats().bytes_out, total as u64);
        }
        self.record_stall(done.is_pending(), total > 0);
        if total > 0 {
            self.record_buffer_size();
        }
        done
    }

    /// Records the size of large buffers, and evicts clients if total client memory exceeds its limit.
    #[inline]
    pub(super) fn record_buffer_size(&mut self) {
        let held = self.input.held() + self.output.held();
        if held > UNTRACKED_BUFFER_BYTES || self.recorded_buffer_bytes > 0 {
            self.record_large_buffers(if held > UNTRACKED_BUFFER_BYTES { held } else { 0 });
        }
    }

    fn record_large_buffers(&mut self, held: usize) {
        let grown = held > std::mem::replace(&mut self.recorded_buffer_bytes, held);
        self.host.client_memory.note(&self.client.handle, held);
        if grown && self.bounds.client_bytes().is_some_and(|max| self.host.client_memory.held() as u64 > max)
        {
            self.host.evict_clients();
        }
    }

    /// Records when the client stopped reading. Reading part of a long reply counts as activity, like sending
    /// a command.
    fn record_stall(&mut self, pending: bool, progress: bool) {
        if !pending && !self.stalled {
            return;
        }
        let client_handle = &self.client.handle;
        client_handle.pending.store(self.output.len(), Relaxed);
        if progress {
            client_handle.active_ms.store(self.host.heartbeat_ms(), Relaxed);
        }
        if !pending {
            client_handle.stalled_since_ms.store(0, Relaxed);
        } else if progress || !self.stalled {
            client_handle.stalled_since_ms.store(self.host.heartbeat_ms().max(1), Relaxed);
        }
        self.stalled = pending;
    }

    /// Writes all pending output, without adding messages that arrive in the meantime.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            self.client.register_waker(context.waker());
            self.check_close_reason()?;
            self.poll_write_all(context)
        })
        .await
    }

    /// Writes until at most `limit` bytes are pending.
    pub(super) async fn flush_below(&mut self, limit: usize) -> io::Result<()> {
        poll_fn(|context| {
            self.client.register_waker(context.waker());
            self.check_close_reason()?;
            self.poll_pushes(context)?;
            let written = self.poll_write_all(context)?;
            if written.is_pending() && self.output.len() > limit {
                Poll::Pending
            } else {
                Poll::Ready(Ok(()))
            }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::ManualClock;
    use mnemon_table::Catalog;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::host::{Host, Settings};
    use crate::protocol::Limits;
    use crate::server::ConnectionSlot;

    /// The socket's buffer size.
    const ROOM: usize = 64 << 10;
    const VALUE: usize = 4 << 20;

    /// A client with its own socket, and a manual clock.
    struct Site {
        host: Arc<Host>,
        clock: Arc<ManualClock>,
        client: DuplexStream,
    }

    impl Site {
        /// Serves a client on the test's runtime, with an idle timeout of ten seconds and a write timeout of
        /// `write_timeout_s`.
        async fn new(write_timeout_s: u64) -> Self {
            let clock = Arc::new(ManualClock::at(1_000_000));
            let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
            let mut settings = Settings::default();
            (settings.bounds.idle_timeout_s, settings.bounds.write_timeout_s) = (10, write_timeout_s);
            let host = Arc::new(Host::new(catalog, settings));
            let (client, stream) = tokio::io::duplex(ROOM);
            let place = ConnectionSlot::take(host.clone(), 0);
            tokio::spawn(Connection::new(stream, Default::default(), place, Limits::default()).serve());
            let mut site = Self { host, clock, client };
            site.client.write_all(format!("SETRANGE k {} x\r\n", VALUE - 1).as_bytes()).await.unwrap();
            let mut answer = vec![0; format!(":{VALUE}\r\n").len()];
            site.client.read_exact(&mut answer).await.unwrap();
            site
        }

        /// Sends commands and lets the server reply as far as it can.
        async fn ask(&mut self, commands: &str) {
            self.client.write_all(commands.as_bytes()).await.unwrap();
            settle().await;
        }

        /// Advances time and runs the server's client checks.
        async fn pass(&self, seconds: u64) {
            self.clock.advance(seconds * 1_000);
            tokio::time::advance(std::time::Duration::from_secs(seconds)).await;
            self.host.beat();
            self.host.check_clients();
            settle().await;
        }

        /// Reads `len` bytes or until the end of the stream, pausing before each chunk.
        async fn read_slowly(&mut self, pause_s: u64, len: usize) -> Vec<u8> {
            let (mut all, mut part) = (Vec::new(), vec![0; ROOM]);
            while all.len() < len {
                self.pass(pause_s).await;
                match self.client.read(&mut part).await.unwrap() {
                    0 => break,
                    count => all.extend_from_slice(&part[..count]),
                }
                settle().await;
            }
            all
        }
    }

    /// Yields to the runtime's other tasks until the connection has done all it can.
    async fn settle() {
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    }

    /// The length of the reply to `GET k`.
    fn answer_len() -> usize {
        format!("${VALUE}\r\n\r\n").len() + VALUE
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_a_long_answer_slowly_gets_all_of_it() {
        // With a write timeout, pauses may last up to that timeout.
        for (write_timeout_s, pause_s) in [(0, 8), (60, 50)] {
            let mut site = Site::new(write_timeout_s).await;
            site.ask("GET k\r\n").await;
            assert_eq!(site.read_slowly(pause_s, answer_len()).await.len(), answer_len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_starts_after_the_last_reply_chunk() {
        let mut site = Site::new(0).await;
        site.ask("GET k\r\n").await;
        site.read_slowly(8, answer_len()).await;
        site.pass(1).await;
        site.ask("PING\r\n").await;
        let mut pong = [0; 7];
        site.client.read_exact(&mut pong).await.unwrap();
        site.pass(11).await;
        assert_eq!(site.client.read(&mut pong).await.unwrap(), 0, "it is closed for its silence");
        assert_eq!(site.host.stats().totals().idle, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_a_reply_is_disconnected() {
        for (write_timeout_s, idle, stalled) in [(0, 1, 0), (5, 0, 1)] {
            let mut site = Site::new(write_timeout_s).await;
            site.ask("GET k\r\n").await;
            site.pass(11).await;
            let mut rest = Vec::new();
            site.client.read_to_end(&mut rest).await.unwrap();
            let totals = site.host.stats().totals();
            assert_eq!((rest.len(), totals.idle, totals.stalled), (ROOM, idle, stalled));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn last_answers_are_delivered_whole_however_slowly_they_are_read() {
        for (last, answer) in [("QUIT", "+OK\r\n"), ("*1\r\n:1", "-ERR Protocol error")] {
            let mut site = Site::new(0).await;
            site.ask(&format!("GET k\r\n{last}\r\n")).await;
            let all = site.read_slowly(8, usize::MAX).await;
            let rest = all.get(answer_len()..).unwrap_or_default();
            assert!(rest.starts_with(answer.as_bytes()), "{last}: {} bytes, {rest:?}", all.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_half_closed_client_still_gets_its_replies() {
        let mut site = Site::new(0).await;
        site.client.write_all(b"GET k\r\n").await.unwrap();
        site.client.shutdown().await.unwrap();
        let mut rest = Vec::new();
        site.client.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest.len(), answer_len());
    }
}
