//! Serves one connected node: reads its signals, queues its requests, and replies immediately to signals that
//! need no table.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_etf::Reader;
use mnemon_otp::ExitReason;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::answer::ErrorReply;
use crate::envelope::Envelope;
use crate::frames::{Frame, Frames};
use crate::job::{Call, Job, RequestKind};
use crate::monitors::Monitors;
use crate::outbox::{Outbox, outbox};
use crate::queue::Queue;
use crate::reason::Reason;
use crate::service::Service;
use crate::signal::{self, Name, Raw, Signal};

/// The capacity of the channel from the reader to the request queue.
const JOB_CHANNEL_CAPACITY: usize = 64;
/// How long a monitor on an unknown name waits for the cluster. It delays all later signals of the connection.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeouts and the message size limit of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionLimits {
    /// The read timeout. Idle nodes send ticks.
    pub(crate) read_timeout: Duration,
    /// The write timeout.
    pub(crate) write_within: Duration,
    /// The idle time after which a tick is sent.
    pub(crate) idle: Duration,
    pub(crate) max_message_bytes: usize,
}

struct Peer {
    service: Arc<Service>,
    outbox: Outbox,
    monitors: Monitors,
    jobs: mpsc::Sender<Job>,
}

/// A future that completes a node's outstanding requests.
pub(crate) type Unfinished = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// Serves a node after the handshake, until it disconnects or reconnects.
///
/// # Errors
/// Fails if a request panicked.
pub(crate) async fn serve<R, W>(
    (read, write): (R, W),
    service: Arc<Service>,
    connection_limits: ConnectionLimits,
    name: &str,
    replaced: oneshot::Receiver<()>,
) -> io::Result<Unfinished>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let (outbox, outgoing) = outbox();
    let (jobs, taken) = mpsc::channel(JOB_CHANNEL_CAPACITY);
    let mut working: Unfinished = Box::pin(Queue::new(service.clone(), outbox.clone()).run(taken));
    let frames = Frames::new(read, connection_limits.max_message_bytes, connection_limits.read_timeout);
    let peer = Peer { service, outbox, monitors: Monitors::default(), jobs };
    let ended = tokio::select! {
        ended = peer.listen(frames) => ended,
        ended = outgoing.write(write, connection_limits.idle, connection_limits.write_within) => ended,
        ended = peer.notify_dropped_tables() => ended,
        _ = replaced => Err(io::Error::other("the Erlang node replaced this connection with a new one")),
        ended = &mut working => return ended.and(Err(io::Error::other("the request queue has closed"))),
    };
    match ended {
        Ok(()) => tracing::info!(node = name, "an Erlang node has disconnected"),
        Err(cause) => tracing::warn!(node = name, %cause, "the connection to an Erlang node has closed"),
    }
    Ok(working)
}

/// Completes the requests that a node sent before it disconnected.
pub(crate) async fn finish(
    unfinished: io::Result<Unfinished>,
    connection_limits: ConnectionLimits,
) -> ExitReason {
    let finished = async { unfinished?.await };
    match timeout(connection_limits.write_within, finished).await {
        Ok(Ok(())) => ExitReason::Normal,
        Ok(Err(cause)) => ExitReason::error(cause.to_string()),
        Err(_) => ExitReason::error("timed out finishing the requests of a disconnected Erlang node"),
    }
}

impl Peer {
    async fn listen(&self, mut frames: Frames<impl AsyncRead + Unpin>) -> io::Result<()> {
        while let Some(frame) = frames.next().await? {
            match frame {
                // Reply to every tick, because the peer may use a shorter tick time than this node.
                Frame::Tick => self.outbox.tick(),
                Frame::Message(message) => self.take(&message, None).await?,
                Frame::Oversized(head, length) => self.take(&head, Some(length)).await?,
            }
        }
        Ok(())
    }

    /// Fires the monitors of dropped tables.
    async fn notify_dropped_tables(&self) -> io::Result<()> {
        let mut changes = self.service.tables.catalog.watch_tables();
        while changes.changed().await.is_ok() {
            for signal in self.monitors.ended(|name| self.service.exists(name)) {
                self.outbox.send(signal).await;
            }
        }
        std::future::pending().await
    }

    /// Handles one incoming message. If `oversized` is set, it is the full length of the message and `frame`
    /// is only its start.
    async fn take(&self, frame: &[u8], oversized: Option<usize>) -> io::Result<()> {
        let signal = signal::read(frame, self.service.limits);
        match signal.map_err(|cause| io::Error::new(io::ErrorKind::InvalidData, cause))? {
            Signal::Send { from, to, message } => match Envelope::open(&message, self.service.limits) {
                Envelope::Call(caller, at) => {
                    let (wanted, request) = (RequestKind::Answer(to, Some(caller)), at..message.len());
                    self.enqueue_request(from.into(), wanted, (message.into(), request), oversized).await;
                }
                Envelope::Cast(at) => {
                    let (wanted, request) = (RequestKind::Answer(to, None), at..message.len());
                    self.enqueue_request(from.into(), wanted, (message.into(), request), oversized).await;
                }
                Envelope::Other => {
                    tracing::debug!(%to, "dropped a message from an Erlang node that is not a request");
                }
            },
            Signal::Monitor { from, target, reference } => self.monitor(from, target, reference).await,
            Signal::Demonitor { reference } => self.monitors.remove(reference),
            // Links are not supported. A registered name has no real process, and the process of a function
            // call exits as soon as it returns, so reply with `noproc`.
            Signal::Link { from, to } => self.answer(Some(signal::exit(to, from, "noproc"))).await,
            Signal::Unlink { id, from, to } => self.answer(Some(signal::unlinked(id, to, from))).await,
            Signal::Spawn { id, from, module, function, arguments } => {
                let wanted = if module.as_str() == "erpc" {
                    self.parse_erpc_call((id, from), &function, &arguments)
                } else {
                    None
                };
                match wanted {
                    Some((call, given)) => {
                        let is_monitored = call.result.is_some();
                        let spawned = signal::spawned(id, from, Ok((&call.process, is_monitored)));
                        self.outbox.send(spawned).await;
                        let process = call.process.clone().into();
                        self.enqueue_request(
                            process,
                            RequestKind::Call(call),
                            (arguments.into(), given),
                            oversized,
                        )
                        .await;
                    }
                    None => self.answer(Some(signal::spawned(id, from, Err("notsup")))).await,
                }
            }
            // Signals addressed to a pid are dropped, because no process of this node has a mailbox.
            Signal::Deliver { .. } | Signal::Exited { .. } | Signal::Other => {
                tracing::debug!("an Erlang node sent an unsupported signal")
            }
        }
        Ok(())
    }

    /// Adds a monitor. Before it reports `noproc`, catches up with the cluster, because another node may have
    /// just created the table. If that fails, it accepts the monitor, and the reply to the call that follows
    /// reports the cause.
    async fn monitor(&self, from: Raw<'_>, target: Raw<'_>, reference: Raw<'_>) {
        let catalog = &self.service.tables.catalog;
        let mut refused = self.monitors.add(from, target, reference, |name| self.service.exists(name));
        if refused.is_some() && catalog.has_groups() {
            let is_behind =
                !matches!(timeout(CATCH_UP_TIMEOUT, catalog.router().catch_up_on_tables()).await, Ok(Ok(())));
            refused =
                self.monitors.add(from, target, reference, |name| is_behind || self.service.exists(name));
        }
        self.answer(refused).await;
    }

    /// Parses the arguments of `erpc:execute_call(Result, Module, Function,
    /// Arguments)` or `execute_cast`. Returns the call and the byte range of its `Arguments`.
    fn parse_erpc_call(
        &self,
        (id, from): (Raw<'_>, Raw<'_>),
        way: &Name,
        arguments: &[u8],
    ) -> Option<(Call, Range<usize>)> {
        let has_result = match way.as_str() {
            "execute_call" => true,
            "execute_cast" => false,
            _ => return None,
        };
        let head = [108, 0, 0, 0, if has_result { 4 } else { 3 }];
        let mut reader = Reader::new(arguments.strip_prefix(&head)?, self.service.limits);
        let result = if has_result { Some(reader.skip().ok()?.into()) } else { None };
        let (module, function) = (reader.atom().ok()?, reader.atom().ok()?);
        let begin = head.len() + reader.offset();
        // The arguments of an oversized message are truncated and cannot be skipped, so use all remaining
        // bytes.
        let end = reader.skip().map_or(arguments.len(), |given| begin + given.len());
        let (process, caller, monitor) = (self.service.new_process(), from.into(), id.into());
        Some((Call { module, function, process, caller, result, monitor }, begin..end))
    }

    async fn answer(&self, frame: Option<Vec<u8>>) {
        if let Some(frame) = frame {
            self.outbox.send(frame).await;
        }
    }

    async fn enqueue_request(
        &self,
        process: Box<[u8]>,
        wanted: RequestKind,
        message: (Vec<u8>, Range<usize>),
        oversized: Option<usize>,
    ) {
        let job = Job { process, wanted, message };
        match oversized {
            None => drop(self.jobs.send(job).await),
            Some(length) => {
                let text = format!(
                    "the message of {length} bytes exceeds this node's size limit; split the request"
                );
                self.answer(job.refuse(&self.service, ErrorReply::new(Reason::TooLarge, text))).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_etf::Limits;
    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;
    use mnemon_table::schema::Schema;
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::encoding;
    use crate::functions::Functions;
    use crate::rights::Everything;
    use crate::tables::Tables;

    const CONNECTION_LIMITS: ConnectionLimits = ConnectionLimits {
        read_timeout: Duration::from_secs(60),
        write_within: Duration::from_secs(60),
        idle: Duration::from_secs(15),
        max_message_bytes: 1 << 20,
    };
    const PID: &[u8] = b"Xw\x03a@b\0\0\0\x01\0\0\0\0\0\0\0\x07";
    const REF: &[u8] = b"Z\0\x01w\x03a@b\0\0\0\x07\0\0\0\x09";

    async fn service() -> Arc<Service> {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
        let tables = Tables::new(catalog, Arc::new(Everything), 1 << 20);
        Arc::new(Service::new(("m@b", 0x100), tables, Functions::default(), Limits::default()))
    }

    /// The bytes sent by a node that monitors a table, queries it, calls a function and disconnects.
    fn session() -> Vec<u8> {
        let call = |request: &[u8]| {
            let envelope: &[&[u8]] =
                &[b"h\x03w\x09$gen_callh\x02", PID, b"l\0\0\0\x01w\x05alias", REF, request];
            encoding::frame(&[b"a\x06", PID, b"w\0", b"w\x01t"], Some(envelope))
        };
        let execute: &[&[u8]] = &[b"l\0\0\0\x04", REF, b"w\x06mnemonw\x04readl\0\0\0\x02w\x01ta\x01jj"];
        [
            encoding::frame(&[b"a\x13", PID, b"w\x01t", REF], None),
            call(b"h\x02w\x05writeh\x03w\x01ta\x01m\0\0\0\x03abc"),
            call(b"h\x02w\x0cmatch_objecth\x03w\x01tw\x01_w\x02$1"),
            vec![0; 4],
            encoding::frame(
                &[b"a\x1d", REF, PID, PID, b"h\x03w\x04erpcw\x0cexecute_calla\x04", b"j"],
                Some(execute),
            ),
            encoding::frame(&[b"a\x01", PID, PID], None),
            encoding::frame(&[b"a\x23", b"a\x01", PID, PID], None),
            encoding::frame(&[b"a\x14", PID, b"w\x01t", REF], None),
        ]
        .concat()
    }

    /// Returns the bytes sent back and the connection's exit reason.
    async fn served(service: &Arc<Service>, sent: &[u8]) -> (Vec<u8>, ExitReason) {
        let (mut theirs, ours) = tokio::io::duplex(1 << 20);
        let (_open, replaced) = oneshot::channel();
        let serving = async {
            finish(
                serve((sent, ours), service.clone(), CONNECTION_LIMITS, "a@b", replaced).await,
                CONNECTION_LIMITS,
            )
            .await
        };
        let mut answers = Vec::new();
        let (ended, read) = tokio::join!(serving, theirs.read_to_end(&mut answers));
        read.unwrap();
        (answers, ended)
    }

    #[tokio::test]
    async fn each_signal_gets_its_expected_reply() {
        // The expected signals: a tick, the exit for the link, the `DOWN` for the call, the spawn reply, two
        // replies, and the unlink acknowledgement.
        let expected = [None, Some(3), Some(21), Some(31), Some(33), Some(33), Some(36)];
        let (mut theirs, ours) = tokio::io::duplex(1 << 20);
        let (_open, replaced) = oneshot::channel();
        let service = service().await;
        let serving = async {
            finish(
                serve(tokio::io::split(ours), service, CONNECTION_LIMITS, "a@b", replaced).await,
                CONNECTION_LIMITS,
            )
            .await
        };
        let asking = async move {
            theirs.write_all(&session()).await.unwrap();
            let mut kinds = Vec::new();
            while kinds.len() < expected.len() {
                let mut frame = vec![0; theirs.read_u32().await.unwrap() as usize];
                theirs.read_exact(&mut frame).await.unwrap();
                // The number of the signal; a tick has none.
                kinds.push(frame.get(5).copied());
            }
            kinds.sort_unstable();
            kinds
        };
        let (ended, kinds) = tokio::join!(serving, asking);
        assert_eq!(kinds, expected);
        assert!(matches!(ended, ExitReason::Normal));
    }

    #[tokio::test]
    async fn pending_requests_complete_after_a_disconnect() {
        let service = service().await;
        let cast = encoding::frame(
            &[b"a\x06", PID, b"w\0", b"w\x01t"],
            Some(&[b"h\x02w\x09$gen_casth\x02w\x05writeh\x03w\x01ta\x01a\x02"]),
        );
        let (_, ended) = served(&service, &cast).await;
        assert!(matches!(ended, ExitReason::Normal));
        assert_eq!(service.tables.catalog.directory().replica("t").unwrap().local().unwrap().size(), 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn arbitrary_input_does_not_crash_the_connection(
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            end in any::<prop::sample::Index>(),
            is_cut in any::<bool>(),
        ) {
            let mut sent = session();
            for (place, byte) in changes {
                let place = place.index(sent.len());
                sent[place] = byte;
            }
            if is_cut {
                sent.truncate(end.index(sent.len()));
            }
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let (_, ended) = runtime.block_on(async { served(&service().await, &sent).await });
            prop_assert!(matches!(ended, ExitReason::Normal), "{ended:?}");
        }
    }
}
