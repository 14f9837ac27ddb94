//! Write pipelining: while a commit is in flight, subsequent write-only commands are submitted without
//! waiting for its reply.
//!
//! A pipeline of writes to a strongly consistent table therefore waits once instead of once per command.
//! Replies are sent in command order.

use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures_util::future::Either;
use tokio::io::{AsyncRead, AsyncWrite};

use super::command_timer::PendingTiming;
use super::delivery::{EncodeResult, put};
use super::{Connection, TURN_BYTES};
use crate::answer::Answer;
use crate::client::Client;
use crate::command;
use crate::executor::{CatchUpFuture, Execution, PendingReply, Started};
use crate::failure::Failure;
use crate::protocol::Progress;
use crate::stats::ThreadStats;

/// A pending reply.
pub(super) struct InFlightReply {
    pub(super) answering: Started,
    pub(super) slow: Option<PendingTiming>,
}

impl InFlightReply {
    pub(super) fn pending(answering: PendingReply, slow: Option<PendingTiming>) -> Self {
        Self { answering: Either::Right(answering), slow }
    }
}

/// Describes the pending replies that have arrived. Each field is reset when it is used.
#[derive(Default)]
pub(super) struct AwaitedReplies {
    pub(super) has_outage: bool,
    /// Whether a command may have read rows that were written after its batch started, so that its reply must wait
    /// for another sync. A refusal need not.
    may_show_rows: bool,
}

impl AwaitedReplies {
    pub(super) fn record(&mut self, answer: &Answer) {
        self.has_outage |= answer.is_outage();
        self.may_show_rows |= !matches!(answer, Answer::Failed(Failure::Rejected(_), _));
    }

    /// Makes the client wait for that sync, if it is needed.
    pub(super) fn touch_rows(&mut self, client: &mut Client) {
        if std::mem::take(&mut self.may_show_rows) {
            client.executor.touched = true;
        }
    }
}

/// Why no further command was started.
enum Stop {
    /// The next command is incomplete. Holds a hint for how many bytes to read.
    NeedsInput(usize),
    /// The next command can run once the local replica has caught up.
    Behind(CatchUpFuture),
    /// The next command must wait for the pending replies.
    NeedsReplies,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Runs received commands until one must wait for earlier replies. That command is parsed again later.
    pub(super) async fn run_pipelined(&mut self, answers: &mut VecDeque<InFlightReply>) -> io::Result<()> {
        let mut unshared = 0;
        while unshared < TURN_BYTES {
            match self.run_buffered(answers) {
                Stop::NeedsInput(hint) => {
                    match poll_fn(|context| Poll::Ready(self.poll_read(context, hint))).await? {
                        // The main loop detects the end of the stream again on its next read.
                        Poll::Pending | Poll::Ready(0) => break,
                        Poll::Ready(count) => unshared += count,
                    }
                }
                Stop::Behind(caught_up) => {
                    self.client.pipeline.send_stretch();
                    let caught_up = self.wait_while_flushing(caught_up).await?;
                    let has_failed = caught_up.is_err();
                    self.client.caught_up(caught_up);
                    if has_failed {
                        // Do not delay the earlier replies by another timeout.
                        break;
                    }
                }
                Stop::NeedsReplies => break,
            }
        }
        self.client.pipeline.send_stretch();
        Ok(())
    }

    /// Runs the commands in the read buffer until one must wait.
    fn run_buffered(&mut self, answers: &mut VecDeque<InFlightReply>) -> Stop {
        let Self { client, parser, input, output, host, place, timer, bounds, .. } = self;
        let stats = place.stats();
        let ahead = answers.len();
        let (mut stop, mut looked_at) = (Stop::NeedsReplies, 0);
        while (answers.len() as u64) < bounds.batch_commands {
            let unread = input.unread();
            if answers.len() as u64 >= looked_at && !unread.is_empty() {
                looked_at = answers.len() as u64 + client.executor.look_ahead_on_partitions(unread);
            }
            let consumed = match parser.advance(unread) {
                Ok(Progress::Command { consumed }) => consumed,
                Ok(Progress::Incomplete { consumed, hint }) => {
                    input.consume(consumed);
                    stop = Stop::NeedsInput(hint);
                    break;
                }
                Err(_) => break,
            };
            let args = parser.args(unread);
            if host.pause.is_on() && client.must_wait(args) {
                break;
            }
            let found = command::find_with_index(args.name());
            let timing = timer.begin(found, consumed);
            output.awaits_write |= client.may_change_data(found);
            let Some(execution) = client.execute_pipelined(found, args) else {
                timer.postpone(timing);
                break;
            };
            let slow = timer.end(timing, client, args, &execution, stats, bounds);
            let answering = match execution {
                Execution::Later(answering) => Either::Right(answering),
                Execution::Done(answer) => Either::Left(ready(answer)),
                Execution::Behind(caught_up) => {
                    stop = Stop::Behind(caught_up);
                    break;
                }
                Execution::Waiting(_) => break,
            };
            input.consume(consumed);
            answers.push_back(InFlightReply { answering, slow });
        }
        ThreadStats::count(&stats.commands, (answers.len() - ahead) as u64);
        stop
    }

    /// Moves replies that are already complete to the output. Returns `false` if the output limit is
    /// exceeded.
    pub(super) fn take_ready(&mut self, answers: &mut VecDeque<InFlightReply>) -> bool {
        // A reply that is not ready is awaited next, which polls it again with a real waker.
        let context = &mut Context::from_waker(Waker::noop());
        while let Some(next) = answers.front_mut()
            && let Poll::Ready(answer) = Pin::new(&mut next.answering).poll(context)
        {
            let slow = answers.pop_front().and_then(|next| next.slow);
            self.timer.end_later(slow, &self.client, &answer, self.place.stats(), &self.bounds);
            self.awaited.record(&answer);
            match put(answer, &self.client, &mut self.output, &self.bounds) {
                EncodeResult::Done => {}
                // Requeue the reply, so that it is delivered when it is awaited.
                EncodeResult::Long(answer) => {
                    let answering = Either::Left(ready(answer));
                    answers.push_front(InFlightReply { answering, slow: None });
                    return true;
                }
                EncodeResult::Disconnect => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use mnemon_store::ManualClock;
    use mnemon_table::Catalog;
    use mnemon_testkit::{Late, Random, Seed};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use crate::connection::Connection;
    use crate::host::{Host, Settings};
    use crate::protocol::Limits;
    use crate::server::ConnectionSlot;

    /// Sends each part once the server has done all it can with the previous ones, and returns the replies.
    async fn talk(catalog: Arc<Catalog>, parts: &[String]) -> String {
        let host = Arc::new(Host::new(catalog, Settings::default()));
        let (mut client, stream) = tokio::io::duplex(1 << 20);
        let place = ConnectionSlot::take(host, 0);
        tokio::spawn(Connection::new(stream, Default::default(), place, Limits::default()).serve());
        for part in parts {
            client.write_all(part.as_bytes()).await.unwrap();
            for _ in 0..5 {
                tokio::task::yield_now().await;
            }
        }
        client.shutdown().await.unwrap();
        let mut answers = String::new();
        client.read_to_string(&mut answers).await.unwrap();
        answers
    }

    fn clock() -> Box<ManualClock> {
        Box::new(ManualClock::at(1_000_000))
    }

    #[tokio::test]
    async fn pipelined_writes_are_under_way_together() {
        let (catalog, late) = Late::catalog(clock());
        let together = Arc::new(AtomicUsize::new(0));
        let (group, most) = (late.clone(), together.clone());
        late.before_next(move || most.store(group.proposed(), Ordering::SeqCst));
        let answers = talk(catalog, &["INCR k\r\n".repeat(500)]).await;
        assert_eq!(together.load(Ordering::SeqCst), 500);
        assert_eq!(answers, (1..=500).map(|sum| format!(":{sum}\r\n")).collect::<String>());
    }

    #[tokio::test]
    async fn a_command_that_reads_rows_waits_for_the_writes_before_it() {
        let (catalog, _late) = Late::catalog(clock());
        let commands = "SET a 1\r\nINCR a\r\nGET a\r\nMSET a 5 b 6\r\nRENAME a b\r\nINCR b\r\nMGET a b\r\n";
        let answers = talk(catalog, &[commands.to_owned()]).await;
        assert_eq!(answers, "+OK\r\n:2\r\n$1\r\n2\r\n+OK\r\n+OK\r\n:6\r\n*2\r\n$-1\r\n$1\r\n6\r\n");
    }

    #[tokio::test]
    async fn a_blocking_command_is_not_submitted_as_an_ordinary_write() {
        let (catalog, _late) = Late::catalog(clock());
        let answers = talk(catalog, &["SET a 1\r\nBLPOP q never\r\n".to_owned()]).await;
        assert_eq!(answers, "+OK\r\n-ERR timeout is not a float or out of range\r\n");
    }

    fn command(random: &mut Random) -> &'static str {
        const COMMANDS: [&str; 24] = [
            "SET a 1",
            "SET b x",
            "INCR a",
            "INCR b",
            "INCR c",
            "APPEND b yz",
            "DEL a b",
            "MSET a 2 c 3",
            "GET a",
            "GET b",
            "MGET a b c",
            "RENAME a b",
            "SETRANGE c 2 z",
            "STRLEN b",
            "HSET h f 1",
            "HGET h f",
            "HSET a f 1",
            "SELECT 1",
            "SELECT 0",
            "MULTI",
            "EXEC",
            "WATCH a",
            "NOPE",
            "INCR",
        ];
        COMMANDS[random.below(COMMANDS.len() as u64) as usize]
    }

    #[tokio::test]
    async fn pipelines_are_answered_as_a_local_database_answers_them() {
        let seed = Seed::of("pipelines_are_answered_as_a_local_database_answers_them");
        for round in 0..200 {
            let mut random = seed.random(round);
            let mut part = || {
                let count = random.below(12);
                (0..count).map(|_| format!("{}\r\n", command(&mut random))).collect::<String>()
            };
            let parts: Vec<String> = (0..6).map(|_| part()).collect();
            let (catalog, _late) = Late::catalog(clock());
            let local = talk(Arc::new(Catalog::local(clock())), &parts).await;
            assert_eq!(talk(catalog, &parts).await, local, "{parts:?}");
        }
    }
}
