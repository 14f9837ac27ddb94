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

use super::call::{Observation, Trial};
use super::pending_commit::PendingCommit;
use super::sequence::is_sequence;
use super::used_keys::{self, UsedKeys};
use super::workspace::{Messages, NOT_ALLOWED, Workspace};
use super::{Scripts, reply};
use crate::answer::Answer;
use crate::command::script::{ScriptCall, parse_script_call};
use crate::command::{Run as CommandRun, find};
use crate::executor::{PendingReply, ScriptContext};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf};
use crate::routing::{Routed, run_across_groups};

/// Maximum run time of a script.
pub(crate) const MAX_RUN_TIME: Duration = Duration::from_secs(60);
/// Maximum run time on an I/O thread. A script that takes longer restarts on a blocking thread.
const MAX_INLINE_RUN_TIME: Duration = Duration::from_micros(500);

/// A script, or a built-in command such as `SORT`, that reads and writes in several steps.
pub(crate) enum Work {
    Script(ScriptCall),
    /// The commands of a [sequence](super::sequence).
    Sequence,
    /// A built-in command.
    Steps(fn(&mut Workspace<'_>, Args<'_>) -> Answer),
}

impl Work {
    /// A command whose plan reads before it writes.
    pub(crate) const PLANNED: Self = Self::Steps(|workspace, args| workspace.run_planned(args));

    /// The work of `EVAL` and its variants.
    ///
    /// # Errors
    /// Returns the error reply for the client.
    pub(crate) fn of_script(host: &Host, args: Args<'_>) -> Result<Self, Answer> {
        match parse_script_call(host, args) {
            Err(_) if is_sequence(args) => Ok(Self::Sequence),
            parsed => parsed.map(Self::Script),
        }
    }

    /// The work of a command that another node has admitted.
    pub(super) fn of(host: &Host, args: Args<'_>) -> Result<Self, Answer> {
        match find(args.name()).filter(|command| command.takes(args.len())).map(|command| &command.run) {
            Some(CommandRun::Script(_)) => Self::of_script(host, args),
            Some(CommandRun::Stepwise(steps)) => Ok(Self::Steps(*steps)),
            Some(CommandRun::Data(_)) => Ok(Self::PLANNED),
            _ => Err(NOT_ALLOWED),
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
    /// The work should be a [call](super::call).
    ForLeader,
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
    let words: SmallVec<&[u8], 32> = request.skip(3).iter().collect();
    let words = words.split_at((*keys).min(words.len()));
    let mut interpreter = scripts.interpreter()?;
    workspace.host().stats.script_runs.fetch_add(1, Ordering::Relaxed);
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
    fn attempt(
        &self,
        request: Args<'_>,
        turn: &mut Turn,
        (within, now_ms): (Duration, u64),
        may_call: bool,
    ) -> Tried {
        let commit = PendingCommit::on_replica(std::mem::take(turn), &self.base.database, now_ms);
        let (mut workspace, trial) =
            (Workspace::new(&self.host, &self.base, commit), may_call.then(Trial::restart));
        let ended = match self.execute(request, &mut workspace, within) {
            Continue(answer) => {
                let observation = trial.map(|trial| workspace.observe(trial));
                observation.inspect(|observation| self.record(request, *observation));
                if !matches!(observation, Some(Observation::SuitsLeader)) {
                    let submitted = workspace.submit(Vec::new(), || answer.clone());
                    return Tried::Submitted(submitted, answer, workspace.take_messages());
                }
                Tried::ForLeader
            }
            Break(ended) => ended,
        };
        *turn = workspace.into_commit().attempt.into_turn();
        ended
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

    fn into_owned(self) -> Run<'static> {
        Run { host: Cow::Owned(self.host.into_owned()), base: self.base.into_owned(), work: self.work }
    }

    fn is_long(&self) -> bool {
        match &self.work {
            Work::Script(call) => call.known.is_long.load(Ordering::Relaxed),
            Work::Sequence => true,
            Work::Steps(_) => false,
        }
    }

    /// Runs the script on this thread if it is quick, and on a blocking thread otherwise.
    pub(crate) fn start(
        self,
        request: Args<'_>,
        now_ms: u64,
        may_call: bool,
    ) -> Result<Answer, PendingReply> {
        let quick = || self.attempt(request, &mut Turn::default(), (MAX_INLINE_RUN_TIME, now_ms), may_call);
        match if self.is_long() { Tried::TooLong } else { quick() } {
            Tried::Answered(answer) => Ok(answer),
            Tried::Submitted(CommitResult::Ready(Ok(_)), answer, messages) => {
                messages.publish(&self.host);
                Ok(answer)
            }
            Tried::Submitted(CommitResult::Ready(Err(rejection)), ..) if is_final(&rejection) => {
                Ok(Answer::refused(&rejection.into_error()))
            }
            first => Err(Box::pin(self.into_owned().finish(request.to_buf(), first, may_call))),
        }
    }

    /// Sends the work to the leader without running it here.
    pub(crate) fn start_on_leader(self, request: Args<'_>) -> PendingReply {
        Box::pin(self.into_owned().finish(request.to_buf(), Tried::ForLeader, false))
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
    async fn finish(self, request: ArgsBuf, first: Tried, may_call: bool) -> Answer {
        let host = Arc::clone(&self.host);
        let running =
            Running { call: Arc::new((self, request)), first: Some(first), needs_thread: false, may_call };
        retry(&host.catalog, Turn::default(), running).await.unwrap_or_else(|cause| Answer::refused(&cause))
    }

    /// The reply after the commit on this node's replica has failed. The work may need other nodes.
    async fn continue_elsewhere(&self, request: Args<'_>, cause: TableError) -> Answer {
        let caller = || self.base.caller(&self.host);
        match (cause, find(request.name())) {
            (TableError::CrossGroup(_), Some(command)) if self.base.may_coordinate(&self.host) => {
                run_across_groups(caller(), command, request).await
            }
            (TableError::Transforming(_), Some(command)) if self.base.needs_router(&self.host) => {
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
    /// Whether the next run decides if the work becomes a call.
    may_call: bool,
}

impl Retried for Running {
    type Output = Answer;

    async fn attempt(&mut self, mut turn: Turn) -> Result<Answer, Rejection> {
        let (run, request) = &*self.call;
        let (mut is_trial, mut tried) = (std::mem::take(&mut self.may_call), self.first.take());
        let (submitted, answer, messages) = loop {
            tried = match tried {
                Some(Tried::Answered(answer)) => return Ok(answer),
                Some(Tried::Submitted(submitted, answer, messages)) => break (submitted, answer, messages),
                Some(Tried::ForLeader) => {
                    is_trial = false;
                    match run.on_leader(request.as_args()).await {
                        None => run.base.database.caught_up().await.err().map(Tried::failed),
                        ended => ended,
                    }
                }
                None if !self.needs_thread => {
                    let time = (MAX_INLINE_RUN_TIME, run.base.database.now_ms());
                    Some(run.attempt(request.as_args(), &mut turn, time, false))
                }
                None | Some(Tried::TooLong) => {
                    self.needs_thread = true;
                    let call = self.call.clone();
                    let attempt = move |mut turn| {
                        let (run, request) = &*call;
                        run.attempt(
                            request.as_args(),
                            &mut turn,
                            (MAX_RUN_TIME, run.base.database.now_ms()),
                            is_trial,
                        )
                    };
                    Some(on_script_thread(&run.host, std::mem::take(&mut turn), attempt).await?)
                }
            };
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
