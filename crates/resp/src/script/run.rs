//! Runs a script, retrying until its commit succeeds.

use std::borrow::Cow;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_script::{ScriptError, Stop, Value};
use mnemon_store::{Applied, CommitResult};
use mnemon_table::{Contender, TableError};
use smallvec::SmallVec;

use super::workspace::{Messages, Workspace};
use super::{Scripts, reply};
use crate::answer::Answer;
use crate::command::script::ScriptCall;
use crate::command::{Command, find, flag};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf};
use crate::routing::{Routed, run_across_groups};
use crate::session::{PendingReply, ScriptContext, too_many_conflicts};

/// Maximum run time of a script.
pub(crate) const MAX_RUN_TIME: Duration = Duration::from_secs(60);
/// Maximum run time on an I/O thread. A script that takes longer restarts on a blocking thread.
pub(super) const MAX_INLINE_RUN_TIME: Duration = Duration::from_micros(500);
/// Maximum number of attempts on an I/O thread.
const QUICK_ATTEMPTS: usize = 8;
/// Maximum number of attempts by a read-only command to see a consistent state.
const READER_ATTEMPTS: usize = 4;
/// Maximum number of conflicting attempts before a script fails.
pub(super) const ATTEMPTS: usize = 1_000;

/// A script, or a built-in command such as `SORT`, that reads and writes in several steps.
pub(crate) enum Work {
    Script(ScriptCall),
    /// The scripts of a [sequence](super::sequence).
    Sequence,
    /// A built-in command.
    Steps(fn(&mut Workspace<'_>, Args<'_>) -> Answer),
}

impl Work {
    pub(crate) fn may_write(&self, command: &Command) -> bool {
        match self {
            Self::Script(call) => call.may_write && call.known.script.writes(),
            Self::Sequence => true,
            Self::Steps(_) => command.has(flag::WRITE),
        }
    }
}

/// One invocation of a `Work`.
pub(crate) struct Run<'s> {
    pub(crate) host: Cow<'s, Arc<Host>>,
    pub(crate) base: ScriptContext<'s>,
    pub(crate) work: Work,
}

/// The result of an attempt.
pub(crate) enum Attempt {
    /// The reply is final and does not depend on a commit.
    Answered(Answer),
    /// The commit is in flight. Holds the reply and the messages to publish if it succeeds.
    Submitted(CommitResult<Result<Applied, TableError>>, Answer, Messages),
    /// The attempt is too slow for this thread.
    TooLong,
}

impl Attempt {
    /// An attempt whose commit was refused.
    pub(super) fn failed(cause: TableError) -> Self {
        Self::Submitted(CommitResult::Ready(Err(cause)), Answer::NULL, Messages::default())
    }
}

/// The error reply for a script that failed.
pub(crate) fn refused(error: ScriptError) -> Answer {
    match error {
        ScriptError::Raised(text) => Answer::RawError(text),
        ScriptError::Stopped(Stop::Killed) => {
            Answer::error("ERR Script killed by user with SCRIPT KILL. No writes were applied.")
        }
        ScriptError::Stopped(Stop::TimedOut) => Answer::error(
            "ERR the script was stopped after running for one minute. No writes were applied; split it \
             into shorter scripts",
        ),
        ScriptError::Memory => Answer::error(
            "ERR the script exceeded the script memory limit. No writes were applied; process less data \
             per call",
        ),
        ScriptError::ReplyTooLarge(cause) => {
            Answer::failure(format!("ERR {cause}. No writes were applied; return less data per call"))
        }
        other => Answer::RawError(format!("ERR {other}").into_bytes()),
    }
}

/// Runs a request's script on a workspace.
pub(crate) fn run_in(
    scripts: &Scripts,
    ScriptCall { known, keys, may_write }: &ScriptCall,
    request: Args<'_>,
    within: Duration,
    workspace: &mut Workspace<'_>,
) -> Result<Value, ScriptError> {
    (workspace.is_script, workspace.may_write) = (true, *may_write && known.script.writes());
    let words: SmallVec<[&[u8]; 8]> = request.skip(3).iter().collect();
    let words = words.split_at((*keys).min(words.len()));
    let mut interpreter = scripts.interpreter()?;
    let signals = (within >= MAX_RUN_TIME).then(|| interpreter.signals().clone());
    if let Some(signals) = &signals {
        scripts.running.lock().push(signals.clone());
    }
    let answer = interpreter.run_within(&known.script, words, within, workspace);
    // The measured time includes the commands that the script called.
    let is_long = interpreter.signals().took() > MAX_INLINE_RUN_TIME;
    if known.is_long.load(Ordering::Relaxed) != is_long {
        known.is_long.store(is_long, Ordering::Relaxed);
    }
    if let Some(signals) = signals {
        scripts.running.lock().retain(|running| !Arc::ptr_eq(running, &signals));
    }
    if !matches!(answer, Err(ScriptError::Memory | ScriptError::Interpreter(_))) {
        scripts.return_to_pool(interpreter);
    }
    answer
}

impl Run<'_> {
    /// Runs the script or command once. `lost` is the number of earlier attempts that conflicted. Without a
    /// `contender`, the attempt runs on an I/O thread and has a short time limit.
    fn attempt(
        &self,
        request: Args<'_>,
        contender: Option<&mut Contender>,
        lost: usize,
        now_ms: u64,
    ) -> Attempt {
        let within = if contender.is_some() { MAX_RUN_TIME } else { MAX_INLINE_RUN_TIME };
        let mut workspace = Workspace::new(&self.host, &self.base, now_ms);
        let answer = match self.execute(request, &mut workspace, within) {
            Continue(answer) => answer,
            Break(ended) => return ended,
        };
        if matches!(self.work, Work::Steps(_)) && lost >= READER_ATTEMPTS && !workspace.has_written() {
            // The rows keep changing, so return the values as read, without validation.
            return Attempt::Answered(answer);
        }
        let submitted = workspace.submit(contender, Vec::new(), || answer.clone());
        Attempt::Submitted(submitted, answer, workspace.take_messages())
    }

    /// Returns the reply that holds if the workspace commits. Otherwise the attempt has ended, and must not commit.
    pub(super) fn execute(
        &self,
        request: Args<'_>,
        workspace: &mut Workspace<'_>,
        within: Duration,
    ) -> ControlFlow<Attempt, Answer> {
        workspace.must_be_quick = within < MAX_RUN_TIME;
        let result = match &self.work {
            Work::Script(call) => {
                run_in(&self.host.scripts, call, request, within, workspace).map(reply::answer_of)
            }
            Work::Sequence => match workspace.run_script(request, within) {
                Err(refusal) if !workspace.is_too_slow => return Break(Attempt::Answered(refusal)),
                Ok(answer) | Err(answer) => Ok(answer),
            },
            Work::Steps(steps) => Ok(steps(workspace, request)),
        };
        match result {
            _ if workspace.is_too_slow => Break(Attempt::TooLong),
            Ok(answer) => Continue(answer),
            // As in Redis, writes made before the error are kept.
            Err(ScriptError::Raised(text)) => Continue(Answer::RawError(text)),
            Err(ScriptError::Stopped(Stop::TimedOut)) if workspace.must_be_quick => Break(Attempt::TooLong),
            Err(error) => Break(Attempt::Answered(refused(error))),
        }
    }

    pub(super) fn into_owned(self) -> Run<'static> {
        Run { host: Cow::Owned(self.host.into_owned()), base: self.base.into_owned(), work: self.work }
    }

    pub(super) fn is_long(&self) -> bool {
        match &self.work {
            Work::Script(call) => call.known.is_long.load(Ordering::Relaxed),
            Work::Sequence => true,
            Work::Steps(_) => false,
        }
    }

    /// Runs the script on this thread if it is quick, and on a blocking thread otherwise.
    pub(crate) fn start(self, request: Args<'_>, now_ms: u64) -> Result<Answer, PendingReply> {
        let mut first = None;
        if !self.is_long() {
            for lost in 0..QUICK_ATTEMPTS {
                match self.attempt(request, None, lost, now_ms) {
                    Attempt::Answered(answer) => return Ok(answer),
                    Attempt::Submitted(CommitResult::Ready(Ok(_)), answer, messages) => {
                        messages.publish(&self.host);
                        return Ok(answer);
                    }
                    Attempt::Submitted(CommitResult::Ready(Err(TableError::Conflict)), ..) => {}
                    Attempt::Submitted(CommitResult::Ready(Err(error)), ..)
                        if !matches!(error, TableError::CrossGroup(_) | TableError::Transforming(_)) =>
                    {
                        return Ok(error_reply::from_table_error(&error));
                    }
                    later @ Attempt::Submitted(..) => {
                        first = Some(later);
                        break;
                    }
                    Attempt::TooLong => break,
                }
            }
        }
        Err(Box::pin(self.into_owned().finish(request.to_buf(), first)))
    }
}

impl Run<'static> {
    /// Awaits a commit, publishes its messages and returns the reply. Returns `None` on a conflict.
    async fn settle(&self, request: &ArgsBuf, attempt: Attempt) -> Option<Answer> {
        let (submitted, answer, messages) = match attempt {
            Attempt::Answered(answer) => return Some(answer),
            Attempt::Submitted(submitted, answer, messages) => (submitted, answer, messages),
            Attempt::TooLong => return None,
        };
        match submitted.await {
            Ok(_) => {
                messages.publish(&self.host);
                Some(answer)
            }
            Err(TableError::Conflict) => None,
            Err(TableError::CrossGroup(_)) if self.base.may_coordinate(&self.host) => {
                let command = find(request.as_args().name())?;
                Some(run_across_groups(self.base.caller(&self.host), command, request.as_args()).await)
            }
            Err(TableError::Transforming(_)) if self.base.has_lost_replica(&self.host) => {
                let command = find(request.as_args().name())?;
                Some(Routed::new(self.base.caller(&self.host), command, request.as_args()).run().await)
            }
            Err(error) => Some(error_reply::from_table_error(&error)),
        }
    }

    /// Runs the script on blocking threads until it completes. `first` is an attempt that is already in
    /// flight.
    pub(super) async fn finish(self, request: ArgsBuf, first: Option<Attempt>) -> Answer {
        if let Some(first) = first
            && let Some(answer) = self.settle(&request, first).await
        {
            return answer;
        }
        let (run, request) = (Arc::new(self), Arc::new(request));
        let mut contender = Contender::new(run.host.catalog.clone(), MAX_RUN_TIME);
        for lost in 0..ATTEMPTS {
            let (own, args) = (run.clone(), request.clone());
            // After a conflict, other writers may be waiting for this script.
            let thread = if lost == 0 { Some(run.host.long_work.scripts.reserve().await) } else { None };
            let running = mnemon_platform::spawn_blocking(move || {
                let _thread = thread;
                let now_ms = own.base.database.now_ms();
                (own.attempt(args.as_args(), Some(&mut contender), lost, now_ms), contender)
            });
            let attempt;
            (attempt, contender) = match running.await {
                Ok(ended) => ended,
                Err(stopped) => return Answer::failure(format!("ERR the script was aborted: {stopped}")),
            };
            if let Some(answer) = run.settle(&request, attempt).await {
                return answer;
            }
            contender.conflicted().await;
        }
        too_many_conflicts()
    }
}
