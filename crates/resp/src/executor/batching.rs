//! Decides where a command that reads before it writes joins a [batch](crate::script::batch).

use mnemon_table::router::Outcome;

use super::{Executor, PendingReply};
use crate::answer::Answer;
use crate::command::{Command, find};
use crate::failure::is_cross_group;
use crate::lanes::Footprint;
use crate::protocol::Args;
use crate::script::run::Work;

/// A command with keys that may write to a replicated database.
pub(super) struct Batchable<'a> {
    command: &'static Command,
    args: Args<'a>,
    footprint: Footprint,
}

impl<'a> Batchable<'a> {
    pub(super) fn of(
        executor: &Executor,
        args: Args<'a>,
        may_write: impl FnOnce(&Command) -> bool,
    ) -> Option<Self> {
        let command = (!executor.database.answers_at_once()).then(|| find(args.name()))??;
        let footprint = may_write(command).then(|| Footprint::of(command, args, executor.number))??;
        Some(Self { command, args, footprint })
    }

    /// Whether this node is running a batch on the keys.
    pub(super) fn has_batch(&self, executor: &Executor) -> bool {
        executor.host.batches.is_busy(&self.footprint)
    }

    /// Whether the keys have recently conflicted, and all nodes choose another replica for them first.
    pub(super) fn belongs_elsewhere(&self, executor: &Executor) -> bool {
        let first_key = || self.args.get(self.command.key_indexes(self.args).next()?);
        !executor.serves_node()
            && executor.host.batches.is_contended(&self.footprint)
            && first_key().is_some_and(|key| executor.database.queue_replica(key).is_none())
    }

    /// Joins a batch on this node once the result is polled. The replica must have caught up by then.
    pub(super) fn run_here(self, executor: &Executor, work: Work) -> PendingReply {
        executor.run_of(work).in_batch(self.args.to_buf(), self.footprint)
    }

    /// Joins a batch on the first replica. Work that it rejects, or that turns out to need another group, runs here
    /// instead.
    pub(super) fn run_elsewhere(self, executor: &mut Executor, work: Work) -> PendingReply {
        executor.freshness.keep_only_outages();
        let forwarded = executor.routed(self.command, self.args).on_first_replica().run();
        let (here, database) = (self.run_here(executor, work), executor.database.clone());
        Box::pin(async move {
            let answer = forwarded.await;
            if answer.is_outage() {
                return answer;
            }
            let has_run = !is_cross_group(&answer) && !matches!(answer.outcome(), Outcome::Rejected(_));
            // Dirty reads on this node must see the writes that were made through it.
            match database.caught_up().await {
                _ if has_run => answer,
                Ok(()) => here.await,
                Err(cause) => Answer::refused(&cause),
            }
        })
    }
}
