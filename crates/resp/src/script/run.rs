//! Runs a script, retrying until its commit succeeds.

use std::borrow::Cow;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_script::{ScriptError, Stop, Value};
use mnemon_store::CommitResult;
use mnemon_table::{Committing, Rejection, Retried, Stop as Stopped, TableError, Turn, retry};
use smallvec::SmallVec;

use super::pending_commit::PendingCommit;
use super::used_keys::{self, UsedKeys};
use super::workspace::{Messages, Workspace};
use super::{Scripts, reply};
use crate::answer::Answer;
use crate::command::script::ScriptCall;
use crate::command::{Command, find, flag};
use crate::executor::{PendingReply, ScriptContext};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf};
use crate::routing::{Routed, run_across_groups};

/// Maximum run time of a script.
pub(crate) const MAX_RUN_TIME: Duration = Duration::from_secs(60);
/// Maximum run time on an I/O thread. A script that takes longer restarts on a blocking thread.
pub(super) const MAX_INLINE_RUN_TIME: Duration = Duration::from_micros(500);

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

/// The result of running the work once.
pub(crate) enum Tried {
    /// The reply is final and does not depend on a commit.
    Answered(Answer),
    /// The commit is in flight. Holds the reply and the messages to publish if it succeeds.
    Submitted(Committing, Answer, Messages),
    /// The work is too slow for this thread.
    TooLong,
}

impl Tried {
    /// An attempt whose commit was refused.
    pub(super) fn failed(cause: TableError) -> Self {
        Self::Submitted(CommitResult::Ready(Err(Rejection::failed(cause))), Answer::NULL, Messages::default())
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
    let words: SmallVec<&[u8], 8> = request.skip(3).iter().collect();
    let words = words.split_at((*keys).min(words.len()));
    let mut interpreter = scripts.interpreter()?;
    let signals = (within >= MAX_RUN_TIME).then(|| interpreter.signals().clone());
    if let Some(signals) = &signals {
        scripts.running.lock().push(signals.clone());
    }
    let database = workspace.selected();
    workspace.used_keys = used_keys::is_requested(request).then(Box::<UsedKeys>::default);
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
    let Some(mut used) = workspace.used_keys.take() else { return answer };
    words.0.iter().for_each(|declared| used.remove(database, declared));
    used.attach(answer)
}

impl Run<'_> {
    /// Runs the script or command once, for at most `within`. Unless it has submitted a commit, it leaves the turn.
    fn attempt(&self, request: Args<'_>, turn: &mut Turn, within: Duration, now_ms: u64) -> Tried {
        let commit = PendingCommit::on_replica(std::mem::take(turn), &self.base.database, now_ms);
        let mut workspace = Workspace::new(&self.host, &self.base, commit);
        match self.execute(request, &mut workspace, within) {
            Continue(answer) => {
                let submitted = workspace.submit(Vec::new(), || answer.clone());
                Tried::Submitted(submitted, answer, workspace.take_messages())
            }
            Break(ended) => {
                *turn = workspace.into_commit().attempt.into_turn();
                ended
            }
        }
    }

    /// Returns the reply that holds if the workspace commits. Otherwise the attempt has ended, and must not commit.
    pub(super) fn execute(
        &self,
        request: Args<'_>,
        workspace: &mut Workspace<'_>,
        within: Duration,
    ) -> ControlFlow<Tried, Answer> {
        workspace.must_be_quick = within < MAX_RUN_TIME;
        let result = match &self.work {
            Work::Script(call) => {
                run_in(&self.host.scripts, call, request, within, workspace).map(reply::answer_of)
            }
            Work::Sequence => match workspace.run_script(request, within) {
                Err(refusal) if !workspace.is_too_slow => return Break(Tried::Answered(refusal)),
                Ok(answer) | Err(answer) => Ok(answer),
            },
            Work::Steps(steps) => Ok(steps(workspace, request)),
        };
        match result {
            _ if workspace.is_too_slow => Break(Tried::TooLong),
            Ok(answer) => Continue(answer),
            // As in Redis, writes made before the error are kept.
            Err(ScriptError::Raised(text)) => Continue(Answer::RawError(text)),
            Err(ScriptError::Stopped(Stop::TimedOut)) if workspace.must_be_quick => Break(Tried::TooLong),
            Err(error) => Break(Tried::Answered(refused(error))),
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
        let quick = || self.attempt(request, &mut Turn::default(), MAX_INLINE_RUN_TIME, now_ms);
        match if self.is_long() { Tried::TooLong } else { quick() } {
            Tried::Answered(answer) => Ok(answer),
            Tried::Submitted(CommitResult::Ready(Ok(_)), answer, messages) => {
                messages.publish(&self.host);
                Ok(answer)
            }
            Tried::Submitted(CommitResult::Ready(Err(rejection)), ..) if is_final(&rejection) => {
                Ok(Answer::refused(&rejection.into_error()))
            }
            first => Err(Box::pin(self.into_owned().finish(request.to_buf(), first))),
        }
    }
}

/// Whether the work cannot succeed in another attempt, or in another place.
fn is_final(rejection: &Rejection) -> bool {
    !matches!(
        rejection.stop(),
        Stopped::Again(_) | Stopped::Failed(TableError::CrossGroup(_) | TableError::Transforming(_))
    )
}

impl Run<'static> {
    /// Continues after the `first` attempt, until the script completes.
    pub(super) async fn finish(self, request: ArgsBuf, first: Tried) -> Answer {
        let host = Arc::clone(&self.host);
        let running = Running { call: Arc::new((self, request)), first: Some(first), needs_thread: false };
        retry(&host.catalog, Turn::default(), running).await.unwrap_or_else(|cause| Answer::refused(&cause))
    }

    /// The reply after the commit on this node's replica has failed. The work may need other nodes.
    async fn continue_elsewhere(&self, request: Args<'_>, cause: TableError) -> Answer {
        let caller = || self.base.caller(&self.host);
        match (cause, find(request.name())) {
            (TableError::CrossGroup(_), Some(command)) if self.base.may_coordinate(&self.host) => {
                run_across_groups(caller(), command, request).await
            }
            (TableError::Transforming(_), Some(command)) if self.base.has_lost_replica(&self.host) => {
                Routed::new(caller(), command, request).run().await
            }
            (cause, _) => Answer::refused(&cause),
        }
    }
}

/// A script that has not completed at once.
struct Running {
    call: Arc<(Run<'static>, ArgsBuf)>,
    first: Option<Tried>,
    needs_thread: bool,
}

impl Retried for Running {
    type Output = Answer;

    async fn attempt(&mut self, mut turn: Turn) -> Result<Answer, Rejection> {
        let (run, request) = &*self.call;
        let mut tried = match self.first.take() {
            Some(first) => first,
            None if self.needs_thread => Tried::TooLong,
            None => {
                run.attempt(request.as_args(), &mut turn, MAX_INLINE_RUN_TIME, run.base.database.now_ms())
            }
        };
        if matches!(tried, Tried::TooLong) {
            self.needs_thread = true;
            let call = self.call.clone();
            let attempt = move |mut turn| {
                let (run, request) = &*call;
                run.attempt(request.as_args(), &mut turn, MAX_RUN_TIME, run.base.database.now_ms())
            };
            tried = on_script_thread(&run.host, turn, attempt).await?;
        }
        let (submitted, answer, messages) = match tried {
            Tried::Answered(answer) => return Ok(answer),
            Tried::Submitted(submitted, answer, messages) => (submitted, answer, messages),
            Tried::TooLong => unreachable!("a script thread stops a script instead"),
        };
        match submitted.await {
            Ok(_) => messages.publish(&run.host),
            Err(rejection) => {
                return Ok(run.continue_elsewhere(request.as_args(), rejection.unless_conflict()?).await);
            }
        }
        Ok(answer)
    }
}

/// Runs an attempt on a blocking thread. It does not wait for the limit on those while other writers wait for it.
pub(crate) async fn on_script_thread<T: Send + 'static>(
    host: &Host,
    turn: Turn,
    attempt: impl FnOnce(Turn) -> T + Send + 'static,
) -> Result<T, Rejection> {
    let thread = if turn.is_held() { None } else { Some(host.long_work.scripts.reserve().await) };
    let running = mnemon_platform::spawn_blocking(move || {
        let _thread = thread;
        attempt(turn)
    });
    running.await.map_err(|stopped| Rejection::failed(TableError::Aborted(stopped.to_string())))
}
