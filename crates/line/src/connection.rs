//! The process for one client: reads lines, replies in order, and forwards changes from the client's
//! subscriptions.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use mnemon_otp::ExitReason;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::bucket::BucketError;
use crate::buckets::{Buckets, CreateError};
use crate::command::{Command, is_http};
use crate::feed::{Change, Feed};
use crate::framing::Lines;
use crate::server::Limits;

/// Replies are flushed when this many bytes are buffered, or when no complete line is left to process.
const FLUSH_THRESHOLD_BYTES: usize = 32 << 10;

/// The connection's next step after a command.
#[derive(PartialEq, Eq)]
enum NextStep {
    Continue,
    Close,
}

/// An event that occurs while waiting for the next line.
enum ConnectionEvent {
    /// This many bytes arrived. Zero means that the client closed the connection.
    Read(usize),
    /// A change in a subscribed bucket, or `None` if the subscription has ended.
    FeedUpdate(Option<Change>),
}

/// A client's connection.
pub(crate) struct Connection {
    stream: TcpStream,
    buckets: Buckets,
    limits: Limits,
    lines: Lines,
    out: Vec<u8>,
    /// The client's subscriptions, by bucket name.
    feeds: Vec<(Box<[u8]>, Feed)>,
    /// The feed to poll first. It rotates so that a busy feed cannot starve the others.
    turn: usize,
}

impl Connection {
    pub(crate) fn new(stream: TcpStream, buckets: Buckets, limits: Limits) -> Self {
        let lines = Lines::new(limits.max_line_bytes);
        Self { stream, buckets, limits, lines, out: Vec::new(), feeds: Vec::new(), turn: 0 }
    }

    /// Serves the client until it disconnects or an error occurs.
    pub(crate) async fn serve(mut self) -> ExitReason {
        loop {
            let after = self.answer().await;
            if !self.send().await || after == NextStep::Close {
                return ExitReason::Normal;
            }
            match self.next().await {
                Ok(ConnectionEvent::Read(0)) | Err(_) => return ExitReason::Normal,
                Ok(ConnectionEvent::Read(_)) => {}
                Ok(ConnectionEvent::FeedUpdate(Some(change))) => change.write(&mut self.out),
                Ok(ConnectionEvent::FeedUpdate(None)) => {
                    // The bucket is gone or the queue overflowed. The client must learn that it may have
                    // missed changes.
                    self.out.extend_from_slice(b"ERROR\r\n");
                    self.send().await;
                    return ExitReason::Normal;
                }
            }
        }
    }

    /// Answers the lines that have arrived.
    async fn answer(&mut self) -> NextStep {
        loop {
            if self.out.len() >= FLUSH_THRESHOLD_BYTES && !self.send().await {
                return NextStep::Close;
            }
            let Ok(line) = self.lines.next() else {
                self.out.extend_from_slice(b"ERROR\r\n");
                return NextStep::Close;
            };
            let Some(line) = line else { return NextStep::Continue };
            let Some(command) = Command::parse(line) else {
                if is_http(line) {
                    tracing::warn!("the line port received an HTTP request; disconnecting the client");
                    return NextStep::Close;
                }
                self.out.extend_from_slice(b"UNKNOWN COMMAND\r\n");
                continue;
            };
            let answered = match command {
                Command::Subscribe { bucket } => {
                    let limits = &self.limits;
                    subscribe(&self.buckets, limits, &mut self.feeds, bucket).await
                }
                other => execute(&self.buckets, other, &mut self.out).await,
            };
            match answered {
                Ok(()) => {}
                Err(BucketError::NotFound) => self.out.extend_from_slice(b"NOT FOUND\r\n"),
                Err(BucketError::Failed(cause)) => {
                    tracing::warn!(cause, "a line protocol command failed; disconnecting the client");
                    self.out.extend_from_slice(b"ERROR\r\n");
                    return NextStep::Close;
                }
            }
        }
    }

    /// Flushes the buffered replies. Returns `false` if the client does not read them.
    async fn send(&mut self) -> bool {
        if self.out.is_empty() {
            return true;
        }
        let sent = write_all_with_timeout(&mut self.stream, &self.out, self.limits.write_within).await;
        self.out.clear();
        self.out.shrink_to(FLUSH_THRESHOLD_BYTES * 2);
        sent
    }

    /// Waits for more input or for a change in a subscribed bucket.
    async fn next(&mut self) -> std::io::Result<ConnectionEvent> {
        let Self { stream, lines, feeds, turn, .. } = self;
        *turn = turn.wrapping_add(1);
        let first = *turn;
        let next_change = poll_fn(|cx| {
            for step in 0..feeds.len() {
                let at = (first + step) % feeds.len();
                if let Some((_, feed)) = feeds.get_mut(at)
                    && let Poll::Ready(change) = pin!(feed.next()).poll(cx)
                {
                    return Poll::Ready(change);
                }
            }
            Poll::Pending
        });
        tokio::select! {
            read = stream.read_buf(lines.input_buffer()) => read.map(ConnectionEvent::Read),
            change = next_change => Ok(ConnectionEvent::FeedUpdate(change)),
        }
    }
}

/// Writes all of `bytes`. Returns `false` if the write fails or makes no progress for `within`.
async fn write_all_with_timeout(
    to: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    within: Duration,
) -> bool {
    while !bytes.is_empty() {
        match tokio::time::timeout(within, to.write(bytes)).await {
            Ok(Ok(count @ 1..)) => bytes = bytes.get(count..).unwrap_or_default(),
            _ => return false,
        }
    }
    true
}

async fn subscribe(
    buckets: &Buckets,
    limits: &Limits,
    feeds: &mut Vec<(Box<[u8]>, Feed)>,
    name: &[u8],
) -> Result<(), BucketError> {
    let bucket = buckets.open(name).await?;
    if feeds.iter().any(|(known, _)| **known == *name) {
        return Ok(());
    }
    if feeds.len() >= limits.max_subscriptions {
        return Err(BucketError::Failed("the client has reached its subscription limit".to_owned()));
    }
    feeds.push((name.into(), bucket.subscribe(limits.subscriber_queue).await?));
    Ok(())
}

/// Executes a command that has an immediate reply.
async fn execute(buckets: &Buckets, command: Command<'_>, out: &mut Vec<u8>) -> Result<(), BucketError> {
    match command {
        Command::Create { bucket } => {
            buckets
                .create(bucket)
                .await
                .map_err(|cause: CreateError| BucketError::Failed(cause.to_string()))?;
        }
        Command::Put { bucket, key, value } => buckets.open(bucket).await?.put(key, value).await?,
        Command::Get { bucket, key } => {
            let value = buckets.open(bucket).await?.get(key).await?;
            out.extend_from_slice(value.as_deref().unwrap_or_default());
            out.extend_from_slice(b"\r\n");
        }
        Command::Delete { bucket, key } => buckets.open(bucket).await?.delete(key).await?,
        // A subscription has no reply other than the changes that follow.
        Command::Subscribe { .. } => return Ok(()),
    }
    out.extend_from_slice(b"OK\r\n");
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn a_long_reply_is_written_for_as_long_as_the_client_takes_some_of_it() {
        let (mut client, mut stream) = tokio::io::duplex(100);
        let writing =
            tokio::spawn(async move { write_all_with_timeout(&mut stream, &[b'x'; 1_000], WITHIN).await });
        let mut piece = [0; 100];
        for _ in 0..10 {
            tokio::time::sleep_until(Instant::now() + WITHIN - Duration::from_secs(1)).await;
            client.read_exact(&mut piece).await.expect("it goes on");
        }
        assert!(writing.await.expect("it does not panic"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_times_out() {
        let (_client, mut stream) = tokio::io::duplex(100);
        assert!(!write_all_with_timeout(&mut stream, &[b'x'; 1_000], WITHIN).await);
    }
}
