//! Registers the keys that a client reads while `CLIENT TRACKING` is on.
//!
//! A connection writes invalidations only between commands, so one that follows a registration also follows the reply.

mod no_loop;
mod scripts;

use super::Client;
use crate::command::argument::arg;
use crate::command::script::key_count;
use crate::command::{COMMANDS, Command, Family, Run, flag};
use crate::protocol::{Args, ArgsBuf};
use crate::tracking::{Mode, Moment, Options};
use no_loop::Proof;

#[derive(Debug)]
pub(crate) struct Tracking {
    pub(crate) options: Options,
    /// Whether `CLIENT CACHING` applies to the next command or transaction.
    pub(crate) has_exception: bool,
    /// The last command that has opted in. It is run again after a wait, and must then be registered again.
    opted_in: Option<ArgsBuf>,
    /// Set while a script whose reads are tracked is being started.
    script_start: Option<Moment>,
}

impl Tracking {
    /// Whether the reads of a command are tracked.
    fn covers(&mut self, args: Args<'_>) -> bool {
        let has_exception = std::mem::take(&mut self.has_exception);
        match self.options.mode {
            Mode::Reads => true,
            Mode::Broadcast => false,
            Mode::OptOut => !has_exception,
            Mode::OptIn => {
                let repeated = self.opted_in.take().filter(|last| last.as_args().iter().eq(args.iter()));
                self.opted_in = if has_exception { Some(args.to_buf()) } else { repeated };
                self.opted_in.is_some()
            }
        }
    }
}

impl Client {
    pub(crate) fn start_tracking(&mut self, options: Options) {
        let may_read = |database| self.executor.user.may_read(format!("db{database}").as_bytes());
        self.host().start_tracking(&self.handle, options.clone(), may_read);
        if COMMANDS.get(self.last.0).is_some_and(|running| running.name == "exec") {
            // The transaction's reads were not registered.
            self.host().invalidate_client(self.id());
        }
        self.tracking =
            Some(Box::new(Tracking { options, has_exception: false, opted_in: None, script_start: None }));
    }

    pub(crate) fn stop_tracking(&mut self) {
        if self.tracking.take().is_some() {
            self.host().tracker.remove(self.id());
        }
    }

    /// Registers the keys of a command that is about to run, or those of the transaction for `EXEC`.
    pub(super) fn track(&mut self, command: &Command, args: Args<'_>) {
        let Some(tracking) = &mut self.tracking else { return };
        let mode = tracking.options.mode;
        let mut script_start = None;
        match (self.transaction.queue(), command.name) {
            (Some(queue), "exec") => {
                let mut is_covered = tracking.covers(args);
                for (command, args, database) in queue.with_databases(self.executor.number) {
                    is_covered |= mode == Mode::OptIn && command.name == "client";
                    script_start = self.track_keys(command, args, database, is_covered).or(script_start);
                }
            }
            (Some(_), _) | (None, "multi" | "client") => {}
            (None, _) => {
                let is_covered = tracking.covers(args);
                script_start = self.track_keys(command, args, self.executor.number, is_covered);
            }
        }
        if let Some(tracking) = &mut self.tracking {
            tracking.script_start = script_start;
        }
    }

    /// Returns the start of a script whose undeclared keys are tracked.
    fn track_keys(
        &self,
        command: &Command,
        args: Args<'_>,
        database: usize,
        is_covered: bool,
    ) -> Option<Moment> {
        let is_script = matches!(command.run, Run::Script(_));
        let reads = command.has(flag::READONLY) || is_script;
        let writer =
            (self.transaction.queue().is_none() && Proof::of(command, args).is_some()).then(|| self.id());
        let indexes = command.key_indexes(args).filter(|_| command.family != Family::Table);
        for key in indexes.map(|index| arg(args, index)) {
            if command.may_write() {
                // The change itself may arrive after the reply, too late for the client to read its own write.
                self.host().invalidate_readers(database, key, writer);
            }
            if reads && is_covered {
                self.host().track_key(self.id(), database, key, None);
            }
        }
        if scripts::lists_keys(command, args) {
            return is_covered.then(|| self.host().track_script(self.id(), database));
        }
        let reads_field_ttls = matches!(command.name, "httl" | "hpttl" | "hexpiretime" | "hpexpiretime");
        if is_covered
            && (is_script && key_count(args).is_ok() || reads_field_ttls && !self.learns_all_changes())
        {
            // Below format level 19, a change that outdates the reply may go unnoticed.
            self.host().invalidate_client(self.id());
        }
        None
    }
}
