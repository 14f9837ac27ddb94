//! The send queue of a connection. Frames are written in order, and ticks are sent while it is idle.
//!
//! The queue is bounded, so a sender waits for capacity. A node that stops reading is disconnected after a
//! timeout.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

/// The maximum number of queued frames.
const QUEUE: usize = 1_024;
/// The total byte budget for queued frames longer than `SMALL_FRAME_BYTES`. A frame that exceeds the budget takes all of
/// it.
const QUEUE_BYTES: u32 = 32 << 20;
/// Frames up to this length do not count against the byte budget.
const SMALL_FRAME_BYTES: usize = 64 << 10;
/// Frames shorter than this are batched into one write.
const WRITE_BUFFER_BYTES: usize = 16 << 10;

const TICK: [u8; 4] = [0; 4];

/// The sending side of the queue.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    frames: mpsc::Sender<QueuedFrame>,
    capacity: Arc<Semaphore>,
}

/// A queued frame, with the share of the byte budget that it holds until it is written.
pub(crate) type QueuedFrame = (Vec<u8>, Option<OwnedSemaphorePermit>);

/// The receiving side of the queue.
pub(crate) struct Outgoing(mpsc::Receiver<QueuedFrame>);

pub(crate) fn outbox() -> (Outbox, Outgoing) {
    let (send_reserved, take) = mpsc::channel(QUEUE);
    (
        Outbox { frames: send_reserved, capacity: Arc::new(Semaphore::new(QUEUE_BYTES as usize)) },
        Outgoing(take),
    )
}

impl Outbox {
    /// Waits for capacity for a frame of `bytes` bytes. Short frames need none.
    pub(crate) async fn capacity(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        if bytes <= SMALL_FRAME_BYTES {
            return None;
        }
        let bytes = u32::try_from(bytes).unwrap_or(QUEUE_BYTES).min(QUEUE_BYTES);
        tokio::select! {
            // The semaphore is never closed.
            capacity = self.capacity.clone().acquire_many_owned(bytes) => capacity.ok(),
            () = self.frames.closed() => None,
        }
    }

    /// Enqueues a frame with its reserved capacity. The frame is dropped if the connection has closed.
    pub(crate) async fn send_reserved(&self, frame: QueuedFrame) {
        drop(self.frames.send(frame).await);
    }

    /// Enqueues a short frame.
    pub(crate) async fn send(&self, frame: Vec<u8>) {
        self.send_reserved((frame, None)).await;
    }

    /// Replies to a tick (Erlang's keepalive). If the queue is full, the queued frames serve as the reply.
    pub(crate) fn tick(&self) {
        drop(self.frames.try_send((TICK.to_vec(), None)));
    }
}

impl Outgoing {
    /// Writes frames until the connection fails, and sends a tick after each `idle` period without frames.
    ///
    /// # Errors
    /// I/O errors, or `TimedOut` if the peer accepts no data for `write_within`.
    pub(crate) async fn write(
        mut self,
        stream: impl AsyncWrite + Unpin,
        idle: Duration,
        write_within: Duration,
    ) -> io::Result<()> {
        let mut stream = BufWriter::with_capacity(WRITE_BUFFER_BYTES, stream);
        loop {
            let mut frame = match timeout(idle, self.0.recv()).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(_) => (TICK.to_vec(), None),
            };
            loop {
                write_all(&mut stream, &frame.0, write_within).await?;
                match self.0.try_recv() {
                    Ok(next) => frame = next,
                    Err(_) => break,
                }
            }
            timeout(write_within, stream.flush()).await??;
        }
    }
}

/// Writes all bytes. The timeout restarts whenever the peer accepts some data.
async fn write_all(to: &mut (impl AsyncWrite + Unpin), mut bytes: &[u8], within: Duration) -> io::Result<()> {
    while !bytes.is_empty() {
        match timeout(within, to.write(bytes)).await?? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            count => bytes = bytes.get(count..).unwrap_or_default(),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    const IDLE: Duration = Duration::from_secs(15);
    const WITHIN: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_sends_ticks() {
        let (mut theirs, ours) = tokio::io::duplex(100);
        let (outbox, outgoing) = outbox();
        let writing = tokio::spawn(outgoing.write(ours, IDLE, WITHIN));
        outbox.send(b"frame".to_vec()).await;
        let mut read = [0; 13];
        let begun = tokio::time::Instant::now();
        theirs.read_exact(&mut read).await.unwrap();
        assert_eq!(read, *b"frame\0\0\0\0\0\0\0\0");
        assert_eq!(begun.elapsed(), IDLE * 2);
        drop(outbox);
        writing.await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn long_frames_wait_for_room_and_short_ones_do_not() {
        let (outbox, outgoing) = outbox();
        let first = outbox.capacity(usize::MAX).await;
        assert!(first.is_some() && timeout(WITHIN, outbox.capacity(SMALL_FRAME_BYTES + 1)).await.is_err());
        assert!(outbox.capacity(SMALL_FRAME_BYTES).await.is_none());
        outbox.send_reserved((vec![0; SMALL_FRAME_BYTES + 1], first)).await;
        let writing = tokio::spawn(outgoing.write(tokio::io::sink(), IDLE, WITHIN));
        assert!(outbox.capacity(SMALL_FRAME_BYTES + 1).await.is_some());
        writing.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_stops_reading_times_out() {
        let (_theirs, ours) = tokio::io::duplex(100);
        let (outbox, outgoing) = outbox();
        let writing = tokio::spawn(outgoing.write(ours, IDLE, WITHIN));
        outbox.send(vec![0; 1 << 20]).await;
        assert_eq!(writing.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
        outbox.send(Vec::new()).await;
    }
}
