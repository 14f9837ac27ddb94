//! Decides whether a client's command runs now, is queued, or is rejected.

use std::sync::atomic::Ordering;

use super::Client;
use crate::answer::Answer;
use crate::command::script::{parse_script_call, unknown_script};
use crate::command::sentinel::SENTINEL_COMMANDS;
use crate::command::{Command, Family, Found, Run, connection, find, flag};
use crate::executor::admission::unknown_command;
use crate::executor::{Executor, Mode};
use crate::host::Host;
use crate::protocol::Args;
use crate::script::sequence::is_sequence;

impl Client {
    /// The reply for a command that must not run now.
    #[inline]
    pub(super) fn admit(&mut self, command: &'static Command, args: Args<'_>) -> Option<Answer> {
        match self.executor.check_arguments(command, args) {
            Ok(subcommand) => self.last.1 = subcommand,
            Err(refusal) => return Some(self.refuse(command, refusal)),
        }
        // Only a node may send a sequence.
        if matches!(command.run, Run::Script(_)) && is_sequence(args) {
            return Some(self.refuse(command, unknown_script()));
        }
        let Executor { host, database, local_writes, freshness, mode, .. } = &mut self.executor;
        if host.catalog.has_groups() {
            local_writes.record(&host.catalog, database, command, args);
            if *mode != Mode::Cluster {
                freshness.begin_command(command.family != Family::Connection);
            }
        }
        if (self.needs_extra_checks || host.is_over_memory() || host.catalog.has_closed_tables())
            && let Some(answer) = self.intercept(command, args)
        {
            return Some(answer);
        }
        self.executor.commit_size_error(command, args)
    }

    /// Recomputes whether commands need extra checks. Called after each command that may change the client's state.
    pub(super) fn refresh_state(&mut self) {
        self.needs_extra_checks = !self.authenticated
            || self.executor.mode == Mode::Sentinel
            || self.transaction.queue().is_some()
            || self.return_to.is_some()
            || self.is_subscriber()
            || self.tracking.is_some()
            || !self.executor.user.may_do_everything();
    }

    /// The reply for a command that must not run now, because the client is unauthenticated, in subscriber mode, or queuing
    /// a transaction.
    #[cold]
    pub(super) fn intercept(&mut self, command: &'static Command, args: Args<'_>) -> Option<Answer> {
        self.restore_if_rejected();
        if self.executor.mode == Mode::Sentinel && !SENTINEL_COMMANDS.contains(&command.name) {
            let text = "ERR this is the Sentinel port; send other commands to the address of the master";
            return Some(self.refuse(command, Answer::error(text)));
        }
        if !self.authenticated && !command.has(flag::NO_AUTH) {
            return Some(self.refuse(command, Answer::error("NOAUTH Authentication required.")));
        }
        let Self { executor, transaction, handle, .. } = &*self;
        let forbidden = executor.forbidden(command, args, transaction.planned_database(executor));
        if let Some(refusal) =
            forbidden.or_else(|| executor.oom_error(command, transaction.queue(), &handle.peer))
        {
            return Some(self.refuse(command, refusal));
        }
        if self.is_subscriber() && !command.has(flag::SUBSCRIBER) {
            let kinds = if self.subscriptions.has_channels() {
                "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE"
            } else {
                "T.SUBSCRIBE / T.UNSUBSCRIBE"
            };
            let text = format!(
                "ERR Can't execute '{}': only {kinds} / PING / QUIT / RESET are allowed in this context",
                command.name
            );
            return Some(self.refuse(command, Answer::failure(text)));
        }
        if self.transaction.queue().is_some()
            && self.executor.host.catalog.has_remote_tables()
            && !command.has(flag::NO_MULTI)
            && let Err(refusal) = self.transaction.check_partition(&self.executor, command, args)
        {
            return Some(self.refuse(command, refusal));
        }
        if let Some(refusal) = self.executor.unavailable_error(command) {
            return Some(self.refuse(command, refusal));
        }
        self.track(command, args);
        self.transaction.enqueue(&self.executor, command, args)
    }

    /// Restores the database and client name if the last transaction was rejected. Called before the next
    /// command, when the transaction's outcome is known.
    fn restore_if_rejected(&mut self) {
        if let Some((number, name, is_refused)) = self.return_to.take() {
            if is_refused.load(Ordering::SeqCst) {
                if number != self.executor.number {
                    self.executor.select(number);
                }
                self.handle.set_name(&name);
            }
            self.refresh_state();
        }
    }

    /// Rejects a command before it runs, which also fails any open transaction.
    #[cold]
    fn refuse(&mut self, command: &Command, refusal: Answer) -> Answer {
        self.refused = true;
        let answer = self.transaction.reject(command.name.as_bytes(), refusal);
        self.refresh_state();
        answer
    }

    #[cold]
    pub(super) fn refuse_unknown(&mut self, args: Args<'_>) -> Answer {
        self.last = (usize::MAX, None);
        if connection::is_http(args.name()) {
            tracing::warn!(
                client = self.handle.id,
                peer = self.handle.peer,
                "closed a connection that sent HTTP to the RESP port: possible cross-protocol attack \
                 through a browser"
            );
            self.closing = true;
            return Answer::Static(b"");
        }
        if !args.is_empty() {
            self.transaction.fail();
        }
        unknown_command(args)
    }

    /// Whether the command must wait for the end of a pause. O(queued commands) for `EXEC`.
    #[cold]
    pub(crate) fn must_wait(&self, args: Args<'_>) -> bool {
        let (host, queue) = (self.host(), self.transaction.queue());
        if host.pause.left_ms(host.monotonic_ms()) == 0 {
            return false;
        }
        let Some(command) = find(args.name()) else { return host.pause.pauses_all_commands() };
        let writes = |command: &Command, args: Args<'_>| may_write(host, command, args);
        let executes = || command.name == "exec" && queue.is_some_and(|queue| queue.any(writes));
        host.pause.pauses_all_commands() || writes(command, args) || executes()
    }

    /// Whether running this command now may change data. O(queued commands) for `EXEC`.
    #[inline]
    pub(crate) fn may_change_data(&self, found: Found) -> bool {
        found.is_some_and(|(_, command)| match self.transaction.queue() {
            None => command.may_write(),
            Some(queue) => command.name == "exec" && queue.any(|queued, _| queued.may_write()),
        })
    }
}

fn may_write(host: &Host, command: &Command, args: Args<'_>) -> bool {
    match command.run {
        // An unknown script fails at once.
        Run::Script(_) if command.takes(args.len()) => {
            parse_script_call(host, args).is_ok_and(|call| call.may_write && call.known.script.writes())
        }
        _ => command.may_write() || matches!(command.name, "publish" | "spublish"),
    }
}
