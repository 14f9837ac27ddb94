//! An established, authenticated connection: reads frames, writes frames and sends heartbeats. Both ends use
//! the same code.
//!
//! One task runs the connection. Queued frames are written in batches: small frames are copied into one
//! buffer, and large frames are written without copying. Time is counted in beats. Each side sends one
//! heartbeat per beat, and closes the connection if it receives no bytes for [`SILENT_BEATS`]. A paused
//! process counts no beats, so it does not consider its peers dead when it resumes.
//!
//! Writes have no timeout. The kernel wakes a blocked writer only after much of the socket buffer has
//! drained, which can take many beats on a slow link. If the data does not arrive, the peer closes the
//! connection and stops its heartbeats.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use crate::endpoint::{End, Endpoint, Next};
use crate::frame::{Decoder, Kind, encode_head};
use crate::handshake::HandshakeResult;
use crate::hello::check_same_cluster;
use crate::identity::NodeId;
use crate::queue::{Entry, Queue};
use crate::shared_state::SharedState;

/// The heartbeat interval. Connection timeouts are counted in these beats.
pub(crate) const BEAT: Duration = Duration::from_millis(500);
/// Number of beats without incoming data after which the connection is closed: three seconds.
pub(crate) const SILENT_BEATS: u32 = 6;
/// Number of beats without incoming data after which the peer is suspected to be down.
pub(crate) const HUSHED_BEATS: u32 = 2;

/// The maximum size of a TLS record, and so of one read.
const RECORD: usize = 16 << 10;
/// The approximate size of a write batch.
const BATCH: usize = 64 << 10;
/// Frames of at least this length are written without copying.
const ZERO_COPY_BYTES: usize = 16 << 10;

/// One end of a connection.
pub(crate) struct Connection<'a> {
    node: NodeId,
    address: SocketAddr,
    /// The cluster that the peer last reported.
    cluster: Mutex<Option<NodeId>>,
    queue: &'a Queue,
    shared_state: &'a SharedState,
    /// Whether anything was received since the last beat.
    heard: AtomicBool,
    has_sent: AtomicBool,
    needs_heartbeat: AtomicBool,
    is_finishing: AtomicBool,
    /// The write side was shut down.
    has_finished: AtomicBool,
    has_sent_message: AtomicBool,
}

impl<'a> Connection<'a> {
    /// Creates a connection to the peer `met` that sends the frames in `queue`.
    pub(crate) fn new(met: &HandshakeResult, queue: &'a Queue, shared_state: &'a SharedState) -> Self {
        let no = || AtomicBool::new(false);
        Self {
            node: met.peer.node,
            address: met.peer.address,
            cluster: Mutex::new(met.cluster),
            queue,
            shared_state,
            heard: no(),
            has_sent: no(),
            needs_heartbeat: no(),
            is_finishing: no(),
            has_finished: no(),
            has_sent_message: no(),
        }
    }

    /// Whether any message sent on this connection may not have arrived.
    pub(crate) fn may_have_lost(&self, end: &End) -> bool {
        let has_read_all = self.has_finished.load(Relaxed) && matches!(end, End::Closed);
        self.has_sent_message.load(Relaxed) && !has_read_all
    }

    /// Transfers frames in both directions until the connection ends.
    pub(crate) async fn run(&self, stream: impl AsyncRead + AsyncWrite, endpoint: &impl Endpoint) -> End {
        let (from, mut to) = tokio::io::split(stream);
        let end = tokio::select! {
            end = self.read(from, endpoint) => end,
            Err(cause) = self.write(&mut to, endpoint) => End::Broken(cause),
            end = self.watch(endpoint) => end,
        };
        if matches!(end, End::Closed) {
            // Confirm to the peer that everything was read. Failure is harmless if the peer is gone.
            let _ = timeout(BEAT, to.shutdown()).await;
        }
        end
    }

    async fn read(&self, mut from: impl AsyncRead + Unpin, endpoint: &impl Endpoint) -> End {
        let mut chunk = vec![0; RECORD];
        let mut decoder = Decoder::default();
        loop {
            let length = match from.read(&mut chunk).await {
                Ok(0) => return End::Closed,
                Ok(length) => length,
                Err(cause) if cause.kind() == io::ErrorKind::UnexpectedEof => return End::Gone,
                Err(cause) => return End::Broken(cause),
            };
            self.shared_state.wait_until_receivable(self.node).await;
            self.heard.store(true, Relaxed);
            let mut input = &chunk[..length];
            loop {
                match decoder.next(&mut input) {
                    Ok(Some((Kind::Heartbeat, cluster))) => self.record_cluster(&cluster),
                    Ok(Some((kind, body))) => endpoint.receive(kind, body),
                    Ok(None) => break,
                    Err(bad) => return End::Malformed(bad),
                }
            }
        }
    }

    /// Writes queued frames and heartbeats. Returns only on failure; in a graceful close, the reader ends the
    /// connection once the peer has read everything.
    async fn write(
        &self,
        mut to: impl AsyncWrite + Unpin,
        endpoint: &impl Endpoint,
    ) -> io::Result<Infallible> {
        let mut batch = Vec::new();
        loop {
            if self.needs_heartbeat.swap(false, Relaxed) {
                self.shared_state.wait_until_sendable(self.node).await;
                self.fill_heartbeat(&mut batch);
                to.write_all(&batch).await?;
                to.flush().await?;
                self.queue.count_beat();
            } else if !self.queue.is_empty() && !self.is_finishing.load(Relaxed) {
                // A request on a connection that is finishing would get no reply, so it waits for the next one.
                self.shared_state.wait_until_sendable(self.node).await;
                let mut waiting = self.queue.take().filter(|entry| endpoint.is_wanted(entry));
                loop {
                    let large = self.fill(&mut batch, &mut waiting);
                    if batch.is_empty() {
                        break;
                    }
                    self.shared_state.count_write();
                    to.write_all(&batch).await?;
                    if let Some(body) = large {
                        to.write_all(&body).await?;
                    }
                }
                to.flush().await?;
            } else if self.is_finishing.load(Relaxed) || self.queue.is_closed() {
                to.shutdown().await?;
                self.has_finished.store(true, Relaxed);
                return pending().await;
            } else {
                self.queue.woken().await;
            }
        }
    }

    /// A heartbeat carries the sender's current cluster ID, if it has one.
    fn fill_heartbeat(&self, batch: &mut Vec<u8>) {
        batch.clear();
        let cluster = self.shared_state.cluster().map(|cluster| cluster.0.to_be_bytes());
        self.shared_state.count_write();
        encode_head(Kind::Heartbeat, cluster.map_or(0, |bytes| bytes.len()), batch);
        batch.extend(cluster.into_iter().flatten());
    }

    fn record_cluster(&self, heartbeat: &[u8]) {
        if let Ok(bytes) = heartbeat.try_into() {
            *self.cluster.lock() = Some(NodeId(u128::from_be_bytes(bytes)));
        }
    }

    /// Copies frames into `batch` until it is full or a large frame is reached. Returns the large frame's
    /// body, which must be written next.
    fn fill(&self, batch: &mut Vec<u8>, waiting: &mut impl Iterator<Item = Entry>) -> Option<Vec<u8>> {
        batch.clear();
        while batch.len() < BATCH {
            let Entry { kind, body } = waiting.next()?;
            self.has_sent.store(true, Relaxed);
            if kind == Kind::Message {
                self.has_sent_message.store(true, Relaxed);
            }
            encode_head(kind, body.len(), batch);
            if body.len() >= ZERO_COPY_BYTES {
                return Some(body);
            }
            batch.extend_from_slice(&body);
        }
        None
    }

    async fn watch(&self, endpoint: &impl Endpoint) -> End {
        let mut beats = interval_at(Instant::now() + BEAT, BEAT);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut silent, mut idle) = (0, 0);
        loop {
            beats.tick().await;
            let count = |beats: u32, is_over: bool| if is_over { 0 } else { beats + 1 };
            silent = count(silent, self.heard.swap(false, Relaxed));
            idle = count(idle, self.has_sent.swap(false, Relaxed));
            if silent == HUSHED_BEATS {
                endpoint.on_silence();
            }
            if silent >= SILENT_BEATS {
                return End::Silent;
            }
            let (ours, theirs) = (self.shared_state.cluster(), *self.cluster.lock());
            if let Err(reason) = check_same_cluster(ours, theirs, &self.address.to_string()) {
                return End::ClusterMismatch(reason);
            }
            match endpoint.next(idle) {
                Next::Go => self.needs_heartbeat.store(true, Relaxed),
                Next::Finish => self.is_finishing.store(true, Relaxed),
            }
            self.queue.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;
    use crate::identity::Peer;

    /// Ignores frames, and finishes after the given number of idle beats.
    struct Quiet(u32);

    impl Endpoint for Quiet {
        fn receive(&self, _: Kind, _: Vec<u8>) {}

        fn next(&self, idle: u32) -> Next {
            if idle >= self.0 { Next::Finish } else { Next::Go }
        }
    }

    fn met(node: u128) -> HandshakeResult {
        let peer = Peer {
            node: NodeId(node),
            name: String::new(),
            address: ([127, 0, 0, 1], 1).into(),
            incarnation: 0,
            level: 0,
        };
        HandshakeResult { peer, cluster: None }
    }

    const NEVER: Quiet = Quiet(u32::MAX);

    #[tokio::test(start_paused = true)]
    async fn heartbeats_keep_an_idle_connection_open_until_it_closes_gracefully() {
        let (queues, shared_state) = ([Queue::new(100), Queue::new(100)], SharedState::default());
        let [one, two] =
            [1, 2].map(|node| Connection::new(&met(node), &queues[node as usize - 1], &shared_state));
        queues[0].push(Kind::Message, vec![1; 10]);
        let (here, there) = duplex(1_000);
        let began = Instant::now();
        let ends = tokio::join!(one.run(here, &Quiet(100)), two.run(there, &NEVER));
        assert!(matches!(ends, (End::Closed, End::Closed)), "{ends:?}");
        assert_eq!(began.elapsed(), 101 * BEAT);
        assert!(!one.may_have_lost(&ends.0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_is_disconnected_after_three_seconds() {
        let (queue, shared_state) = (Queue::new(100), SharedState::default());
        queue.push(Kind::Message, vec![1; 10]);
        let connection = Connection::new(&met(1), &queue, &shared_state);
        let (here, _there) = duplex(1_000);
        let began = Instant::now();
        let end = connection.run(here, &NEVER).await;
        assert!(matches!(end, End::Silent) && connection.may_have_lost(&end), "{end:?}");
        assert_eq!(began.elapsed(), Duration::from_secs(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_never_reads_is_disconnected_despite_heartbeats() {
        let (queues, states) = ([Queue::new(100), Queue::new(100)], [(); 2].map(|()| SharedState::default()));
        queues[0].push(Kind::Message, vec![1; 5_000]);
        states[1].cut_off(&[NodeId(1)], true);
        let one = Connection::new(&met(2), &queues[0], &states[0]);
        let two = Connection::new(&met(1), &queues[1], &states[1]);
        let (here, there) = duplex(1_000);
        let began = Instant::now();
        let ends = tokio::join!(one.run(here, &NEVER), two.run(there, &NEVER));
        assert!(matches!(ends.1, End::Silent) && one.may_have_lost(&ends.0), "{ends:?}");
        assert_eq!(began.elapsed(), Duration::from_secs(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_write_does_not_close_the_connection_while_a_large_frame_arrives() {
        let (queue, shared_state) = (Queue::new(100), SharedState::default());
        queue.push(Kind::Message, vec![1; 5_000]);
        let connection = Connection::new(&met(1), &queue, &shared_state);
        let (here, mut there) = duplex(1_000);
        let mut head = Vec::new();
        encode_head(Kind::Message, 1 << 20, &mut head);
        there.write_all(&head).await.unwrap();
        let mut beats = tokio::time::interval(BEAT);
        let trickle = async {
            for _ in 0..3 * SILENT_BEATS {
                beats.tick().await;
                there.write_all(&[0]).await.unwrap();
            }
        };
        tokio::select! {
            end = connection.run(here, &NEVER) => panic!("the connection was closed: {end}"),
            () = trickle => {}
        }
    }
}
