//! A client connection: reads requests, runs them, and writes each batch of replies at once.
//!
//! Invariants: replies are sent in command order. A single request costs one read and one write. If a client
//! stops reading, the server stops reading from it and eventually disconnects it. No client occupies the I/O
//! thread for longer than one batch. A simple command takes no lock and reads no clock here.

mod command_timer;
mod delivery;
mod durable;
mod input;
mod measurement;
mod output;
mod pipeline;
mod sampler;
mod socket_io;
mod waiting;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_table::WriteMark;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::client::Client;
use crate::client_handle::Message;
use crate::command;
use crate::executor::{CatchUpFuture, Execution, Mode, PendingReply};
use crate::host::Host;
use crate::limit::Limit;
use crate::protocol::{Limits, Parser, Progress};
use crate::server::ConnectionSlot;
use crate::stats::ThreadStats;
use command_timer::{CommandTimer, PendingTiming};
use delivery::{EncodeResult, put};
use input::Input;
use output::Output;
use pipeline::{AwaitedReplies, InFlightReply};

/// No further commands run while more than this many bytes are waiting to be written.
const OUTPUT_HIGH: usize = 1 << 20;
/// Bytes read from one client before yielding to others on its thread. A long request takes many reads.
const TURN_BYTES: usize = 1 << 20;
/// A batch of at least this many commands counts as a pipeline. Such a batch takes long enough that the
/// client has probably gone to sleep while waiting for the replies.
const PIPELINE: u64 = 4;

/// Yields to the connections that are ready now, so that their replies are sent together. Waking a sleeping
/// client costs as much as ten commands, and this way a client with many connections is woken only once.
/// `yield_now` would also wait for a poll of all sockets.
async fn let_others_run() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return std::task::Poll::Ready(());
        }
        context.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await;
}

/// A client connection over TCP or TLS.
pub(crate) struct Connection<S> {
    stream: S,
    client: Client,
    parser: Parser,
    input: Input,
    output: Output,
    /// Messages in transit from the mailbox to the output buffer. Empty between polls.
    messages: VecDeque<Message>,
    host: Arc<Host>,
    place: ConnectionSlot,
    /// Whether the client must authenticate. If so, the parser's limits are updated after each command.
    guarded: bool,
    timer: CommandTimer,
    limits: Limits,
    /// A cached copy of the server's limits, reloaded when the server's change counter differs from `epoch`.
    bounds: Arc<Bounds>,
    epoch: u64,
    /// Whether the last write to the client would have blocked.
    stalled: bool,
    /// The last recorded size of the client's buffers.
    recorded_buffer_bytes: usize,
    /// The window in which [`Coalescing`](crate::coalescing::Coalescing) last counted this client.
    seen: u64,
    /// The point since which this client's commands may have committed.
    write_mark: WriteMark,
    awaited: AwaitedReplies,
}

impl<S> Drop for Connection<S> {
    fn drop(&mut self) {
        if self.recorded_buffer_bytes > 0 {
            self.host.client_memory.note(&self.client.handle, 0);
        }
    }
}

/// Why a batch ended.
#[expect(clippy::large_enum_variant, reason = "a box would cost each replicated write an allocation")]
enum BatchEnd {
    /// The next command is incomplete. Holds a hint for how many bytes to read.
    NeedsInput(usize),
    /// The batch limit was reached, or too much output is pending.
    Pause,
    /// Clients are paused by `CLIENT PAUSE`.
    Paused,
    /// A command's reply is pending, for example until its commit completes.
    Later(PendingReply, Option<PendingTiming>),
    /// A command is blocked until an element is available.
    Waiting(PendingReply),
    /// The next command must wait before it runs, for example until the local replica has caught up.
    Behind(CatchUpFuture),
    /// The last reply is slow to encode.
    Long(Answer),
    /// The connection closes once all output is written.
    Close,
    /// The output limit was exceeded.
    Overflow,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Serves this client as another kind of Redis server.
    pub(crate) fn in_mode(mut self, mode: Mode) -> Self {
        self.client.set_mode(mode);
        self
    }

    /// `ends` holds the client's address and the server address that it connected to.
    pub(crate) fn new(stream: S, ends: [String; 2], place: ConnectionSlot, limits: Limits) -> Self {
        let host = place.host.clone();
        let client = Client::between(&host, place.client, Some(place.number), ends);
        let guarded = !client.is_authenticated();
        let mut connection = Self {
            stream,
            client,
            parser: Parser::new(limits),
            input: Input::default(),
            output: Output::default(),
            messages: VecDeque::new(),
            place,
            guarded,
            timer: CommandTimer::default(),
            limits,
            bounds: host.bounds(),
            epoch: host.tuning.epoch(),
            stalled: false,
            recorded_buffer_bytes: 0,
            seen: 0,
            write_mark: WriteMark::new(&host.catalog),
            awaited: AwaitedReplies::default(),
            host,
        };
        connection.reload_bounds();
        connection
    }

    /// Serves the client until it disconnects or is disconnected.
    pub(crate) async fn serve(mut self) {
        // The error is not logged: the client sees the disconnect, and the operating system gives no further
        // detail.
        if self.turns().await.is_err() {
            self.hang_up().await;
        }
    }

    async fn turns(&mut self) -> io::Result<()> {
        let mut unshared = 0;
        loop {
            let first = self.output.end();
            self.write_mark = WriteMark::new(&self.host.catalog);
            let (turn, commands) = self.run_batch();
            self.show();
            if let Some(reported) = self.client.subscriptions.take_subscriber_report() {
                reported.await;
            }
            if !self.wait_until_durable(first).await? {
                return self.close_gracefully().await;
            }
            if commands >= PIPELINE && matches!(turn, BatchEnd::NeedsInput(_)) {
                let_others_run().await;
            }
            match turn {
                BatchEnd::NeedsInput(hint) => {
                    match poll_fn(|context| self.poll_input(context, hint)).await? {
                        None => return self.close_gracefully().await,
                        // The client may have half-closed the connection and still be reading.
                        Some(0) => return self.flush().await,
                        Some(count) if !self.admit_input(count) => return self.close_gracefully().await,
                        Some(count) => unshared += count,
                    }
                    if unshared >= TURN_BYTES {
                        unshared = 0;
                        tokio::task::yield_now().await;
                    }
                }
                BatchEnd::Pause => {
                    self.flush_below(OUTPUT_HIGH).await?;
                    tokio::task::yield_now().await;
                }
                BatchEnd::Paused => self.wait_out_pause().await?,
                BatchEnd::Waiting(answering) => {
                    let Some(answer) = self.wait_while_connected(answering).await? else {
                        return self.close_gracefully().await;
                    };
                    self.client.executor.freshness.clear();
                    let Some(first) = self.deliver(answer).await? else { return self.overflow() };
                    self.client.executor.touched = true;
                    if !self.wait_until_durable(first).await? {
                        return self.close_gracefully().await;
                    }
                }
                BatchEnd::Behind(caught_up) => {
                    let caught_up = self.wait_while_flushing(caught_up).await?;
                    self.client.caught_up(caught_up);
                }
                BatchEnd::Later(answering, slow) => {
                    let mut answers = VecDeque::from([InFlightReply::pending(answering, slow)]);
                    let is_pipelined = self.client.executor.in_flight.is_some();
                    let began = Instant::now();
                    if is_pipelined {
                        self.run_pipelined(&mut answers).await?;
                    }
                    while let Some(InFlightReply { answering, slow }) = answers.pop_front() {
                        let first = self.wait_for(answering, slow, !is_pipelined).await?;
                        let Some(first) = first.filter(|_| self.take_ready(&mut answers)) else {
                            return self.overflow();
                        };
                        self.awaited.touch_rows(&mut self.client);
                        if !self.wait_until_durable(first).await? {
                            return self.close_gracefully().await;
                        }
                    }
                    self.client.pipeline.replies_arrived(&mut self.client.executor);
                    if std::mem::take(&mut self.awaited.has_outage) && self.has_given_up(began).await? {
                        return self.close_gracefully().await;
                    }
                }
                // No further disk sync is needed: the batch's sync already covered the data in this reply.
                BatchEnd::Long(answer) => match self.deliver(answer).await? {
                    Some(_) => {}
                    None => return self.overflow(),
                },
                BatchEnd::Close => return self.close_gracefully().await,
                BatchEnd::Overflow => return self.overflow(),
            }
        }
    }

    /// Runs the complete commands that have arrived, and counts them.
    fn run_batch(&mut self) -> (BatchEnd, u64) {
        if self.epoch != self.host.tuning.epoch() {
            self.reload_bounds();
        }
        let Self { client, parser, input, output, host, place, timer, bounds, seen, .. } = self;
        let stats = place.stats();
        client.executor.cached_clock.begin_batch();
        output.awaits_write &= output.len() > 0;
        timer.begin_batch(host, bounds);
        let (mut commands, mut looked_at) = (0, 0);
        let turn = loop {
            if commands >= bounds.batch_commands || output.len() > OUTPUT_HIGH {
                break BatchEnd::Pause;
            }
            let unread = input.unread();
            if commands >= looked_at && commands > 0 && !unread.is_empty() {
                looked_at = commands + client.executor.look_ahead(unread);
            }
            match parser.advance(unread) {
                Ok(Progress::Command { consumed }) => {
                    let args = parser.args(unread);
                    if host.pause.is_on() && client.must_wait(args) {
                        // The input is not consumed, so the command is parsed again later.
                        break BatchEnd::Paused;
                    }
                    commands += 1;
                    let found = command::find_with_index(args.name());
                    let timing = timer.begin(found, consumed);
                    client.pipeline.is_followed = consumed < unread.len();
                    output.awaits_write |= client.may_change_data(found);
                    let execution = client.execute_found(found, args);
                    if let Execution::Behind(caught_up) = execution {
                        // The input is not consumed, so the command is parsed again later.
                        commands -= 1;
                        timer.postpone(timing);
                        break BatchEnd::Behind(caught_up);
                    }
                    let slow = timer.end(timing, client, args, &execution, stats, bounds);
                    match client.request_sender.take() {
                        // A send error only means that the task that wanted the request bytes has ended.
                        Some(request_sender) => drop(request_sender.send(input.take(consumed))),
                        None => input.consume(consumed),
                    }
                    if self.guarded {
                        parser.set_authenticated(client.is_authenticated());
                    }
                    match execution {
                        Execution::Done(answer) => match put(answer, client, output, bounds) {
                            EncodeResult::Done => {}
                            EncodeResult::Long(answer) => break BatchEnd::Long(answer),
                            EncodeResult::Disconnect => break BatchEnd::Overflow,
                        },
                        Execution::Later(answering) => break BatchEnd::Later(answering, slow),
                        Execution::Waiting(answering) => break BatchEnd::Waiting(answering),
                        Execution::Behind(caught_up) => break BatchEnd::Behind(caught_up),
                    }
                    if client.is_closing() {
                        break BatchEnd::Close;
                    }
                }
                Ok(Progress::Incomplete { consumed, hint }) => {
                    input.consume(consumed);
                    break BatchEnd::NeedsInput(hint);
                }
                Err(error) => {
                    host.stats.limits.hit(Limit::Request, &client.handle.peer, host.heartbeat_ms());
                    error.write_reply(output.buffer());
                    break BatchEnd::Close;
                }
            }
        };
        ThreadStats::count(&stats.commands, commands);
        if commands > 0 {
            stats.coalescing.serve(seen);
        }
        if let Some(lookups) = client.executor.lookups.take() {
            ThreadStats::count(&stats.hits, lookups.hits);
            ThreadStats::count(&stats.misses, lookups.misses);
        }
        (turn, commands)
    }

    /// Applies changed limits.
    #[cold]
    fn reload_bounds(&mut self) {
        self.epoch = self.host.tuning.epoch();
        self.bounds = self.host.bounds();
        let (bounds, limits) = (&self.bounds, &mut self.limits);
        (limits.max_bulk_len, limits.max_request_len) = (bounds.max_bulk_len, bounds.max_request_len);
        self.parser.set_limits(*limits);
        self.parser.set_authenticated(self.client.is_authenticated());
    }

    /// Publishes the client's state to its shared handle.
    fn show(&mut self) {
        self.client.show();
        let client_handle = &self.client.handle;
        client_handle.unread.store(self.input.unread().len(), Relaxed);
        client_handle.pending.store(self.output.len(), Relaxed);
        self.record_buffer_size();
    }

    fn stats(&self) -> &ThreadStats {
        self.place.stats()
    }

    /// Ends the connection, by default because of its output limit.
    fn overflow(&self) -> io::Result<()> {
        self.check_close_reason()?;
        self.host.stats.limits.hit(Limit::Output, &self.client.handle.peer, self.host.heartbeat_ms());
        Err(io::ErrorKind::QuotaExceeded.into())
    }
}
