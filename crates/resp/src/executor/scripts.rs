//! Runs scripts, and other commands that read and write in steps.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_table::Table;

use super::{Execution, Executor, Origin, TrackedCall};
use crate::answer::Answer;
use crate::command::Command;
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, Version};
use crate::routing::Caller;
use crate::script::call::Trial;
use crate::script::run::{Run, Work};
use crate::users::User;

/// The user and database for commands that a script or transaction runs on a client's behalf.
pub(crate) struct ScriptContext<'s> {
    pub(crate) user: Cow<'s, Arc<User>>,
    pub(crate) number: usize,
    pub(crate) database: Cow<'s, Arc<Table>>,
    /// The partition to which keys are restricted.
    pub(crate) reach: Option<String>,
    pub(crate) version: Version,
    pub(crate) speaks_cluster: bool,
    pub(crate) tracked: Option<TrackedCall>,
    /// Whether a router has sent the commands, and repeats them if their rows are fenced.
    pub(crate) is_routed: bool,
}

impl ScriptContext<'_> {
    pub(crate) fn caller(&self, host: &Arc<Host>) -> Caller {
        let Self { number: database, version, speaks_cluster, .. } = *self;
        Caller { host: host.clone(), user: Arc::clone(&self.user), database, version, speaks_cluster }
    }

    /// Whether the rows have left the group in which the sender would look for the call's receipt.
    pub(crate) fn has_left_receipts(&self) -> bool {
        let id = self.database.id();
        // A database has the same number in every group.
        let is_destination = |call: TrackedCall| self.reach.is_some() || call.table.number() == id.number();
        self.tracked.is_some_and(|call| is_destination(call) && call.table.slot() != id.slot())
    }

    /// Whether commands that turn out to need other groups may run again as a transaction over all of them.
    pub(crate) fn may_cross_groups(&self, host: &Host) -> bool {
        !self.speaks_cluster && host.catalog.is_in_cluster()
    }

    /// Whether this node runs that transaction. The sender of a tracked call does so itself, to know its outcome.
    pub(crate) fn may_coordinate(&self, host: &Host) -> bool {
        self.tracked.is_none() && self.may_cross_groups(host)
    }

    /// Whether commands that a move or a restore has rejected must go to the router, because no caller will repeat them.
    pub(crate) fn needs_router(&self, host: &Host) -> bool {
        let has_left = || host.catalog.directory().remote_group(&self.database.name()).is_some();
        self.tracked.is_none() && self.reach.is_none() && (!self.is_routed || has_left())
    }

    pub(crate) fn into_owned(self) -> ScriptContext<'static> {
        let Self { user, number, database, reach, version, speaks_cluster, tracked, is_routed } = self;
        let (user, database) = (Cow::Owned(user.into_owned()), Cow::Owned(database.into_owned()));
        ScriptContext { user, number, database, reach, version, speaks_cluster, tracked, is_routed }
    }
}

impl Executor {
    pub(super) fn base(&self) -> ScriptContext<'_> {
        let user =
            if let Origin::Router { script_user, .. } = &self.origin { script_user } else { &self.user };
        ScriptContext {
            user: Cow::Borrowed(user),
            number: self.number,
            database: Cow::Borrowed(&self.database),
            reach: self
                .host
                .catalog
                .has_remote_tables()
                .then(|| self.database.name())
                .filter(|name| mnemon_table::partition_number(name).is_some()),
            version: self.version,
            speaks_cluster: self.speaks_cluster(),
            tracked: self.tracked(),
            is_routed: self.serves_node(),
        }
    }

    /// An executor with the user and database from `base`.
    pub(crate) fn from_script_context(host: &Arc<Host>, base: &ScriptContext<'_>) -> Self {
        let (user, database) = (Arc::clone(&base.user), Arc::clone(&base.database));
        Self { user, database, ..Self::new(host, base.number, base.version) }
    }

    /// Runs a script as the caller's own executor would.
    pub(crate) async fn run_detached(caller: &Caller, command: &'static Command, args: Args<'_>) -> Answer {
        let mut executor = Self::new(&caller.host, caller.database, caller.version);
        (executor.user, executor.mode) = (caller.user.clone(), caller.mode());
        executor.start_with(|executor| executor.run_anywhere(command, args)).await.await
    }

    /// Runs work that reads and writes in steps.
    pub(crate) fn run_steps(&mut self, work: Work, args: Args<'_>) -> Execution {
        // Check availability before the script starts. A failure inside it would be an ordinary script error,
        // which the forwarding node cannot retry on another replica.
        if self.serves_node()
            && let Err(refused) = self.database.check_open()
        {
            return Execution::Done(error_reply::from_table_error(&refused));
        }
        self.touched = true;
        let may_call = Trial::begin(&self.host, &self.database, args).is_some();
        if may_call && !self.freshness.allows_stale_reads && work.is_call(&self.host, args) {
            return Execution::Later(self.run_of(work).start_on_leader(args));
        }
        if !self.database.answers_at_once()
            && let Some(behind) = self.freshness.catch_up(&self.database)
        {
            return behind;
        }
        let now_ms = self.cached_clock.now_ms(&self.database);
        match self.run_of(work).start(args, now_ms, may_call) {
            Ok(answer) => Execution::Done(answer),
            Err(answering) => Execution::Later(answering),
        }
    }

    pub(super) fn run_of(&self, work: Work) -> Run<'_> {
        Run { host: Cow::Borrowed(&self.host), base: self.base(), work }
    }
}
