//! The first attempt of a blocking command, which must not overtake the clients that are already blocked.
//!
//! Only the replica that has the queue knows those clients, so the attempt runs there. If the command must queue,
//! the attempt replies with null, as if it had found no element. A command on several partitions has no single queue,
//! so its first attempt may overtake.

use mnemon_store::{Awaited, Demand};
use mnemon_table::Table;
use serde_bytes::ByteBuf;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::stream::read;
use crate::command::timeout::timeout_index;
use crate::command::{Command, Family, Plan, Run};
use crate::executor::{Execution, Executor};
use crate::protocol::{Args, ArgsBuf};
use crate::routing::{only_partition, partitioning, slots};

/// Replaces the timeout in a forwarded first attempt, to distinguish it from the attempt of a client that has its
/// turn. The receiving node never waits, so it needs no timeout.
const FIRST_ATTEMPT: &[u8] = b"first";

/// The keys and the kind of element that a blocking command waits for.
pub(crate) fn awaited_by(command: &Command, args: Args<'_>) -> Awaited {
    // For commands such as `BLMOVE`, wait only on the source key, not on the destination.
    let sources = if command.keys == (1, 2, 1) { 1 } else { usize::MAX };
    let keys = command.key_indexes(args).take(sources).map(|place| ByteBuf::from(arg(args, place))).collect();
    let demand = match command.family {
        Family::List => Demand::ListElement,
        Family::SortedSet => Demand::SortedSetMember,
        _ => read::consuming_group(args)
            .map_or(Demand::StreamEntry, |group| Demand::GroupEntry(ByteBuf::from(group))),
    };
    Awaited { keys, demand }
}

/// Whether a blocking command is marked as a forwarded first attempt.
pub(crate) fn is_first_attempt(command: &Command, args: Args<'_>) -> bool {
    timeout_index(command, args).is_some_and(|place| arg(args, place) == FIRST_ATTEMPT)
}

/// Copies a blocking command with another timeout.
pub(crate) fn with_timeout(command: &Command, args: Args<'_>, timeout: &[u8]) -> ArgsBuf {
    let index = timeout_index(command, args);
    args.iter().enumerate().map(|(place, word)| if Some(place) == index { timeout } else { word }).collect()
}

impl Executor {
    /// The result of a first attempt that must wait for its turn or run elsewhere; `None` if it can run as usual.
    pub(crate) fn divert_first_attempt(
        &self,
        command: &'static Command,
        args: Args<'_>,
        awaited: &Awaited,
    ) -> Option<Execution> {
        let is_queued = awaited.demand.is_exclusive() && self.is_in_one_partition(command, args);
        match self.database.queue_replica(awaited.keys.first().filter(|_| is_queued)?) {
            Some(replica) => {
                self.must_queue(&replica, command, args, awaited).then_some(Execution::Done(Answer::NULL))
            }
            None => Some(self.forward_first_attempt(command, args)),
        }
    }

    fn forward_first_attempt(&self, command: &'static Command, args: Args<'_>) -> Execution {
        let remote = self
            .partition_of(command, args)
            .filter(|on| self.host.catalog.directory().partition_here(on.name()).is_none());
        if let Some(moved) = remote.and_then(|on| self.redirection(&on)) {
            return Execution::Done(moved);
        }
        let marked = with_timeout(command, args, FIRST_ATTEMPT);
        Execution::Later(self.routed(command, marked.as_args()).on_first_replica().run())
    }

    /// Whether a forwarded command is a first attempt that must wait for its turn.
    #[cold]
    pub(crate) fn defers_forwarded(&self, command: &'static Command, args: Args<'_>) -> bool {
        self.serves_node()
            && is_first_attempt(command, args)
            && self.must_queue(&self.database, command, args, &awaited_by(command, args))
    }

    /// Whether a command must wait for its turn. An invalid command does not wait, so it fails immediately.
    fn must_queue(
        &self,
        replica: &Table,
        command: &'static Command,
        args: Args<'_>,
        awaited: &Awaited,
    ) -> bool {
        let Run::Data(plan) = command.run else { return false };
        replica.here().is_some_and(|rows| rows.must_queue(awaited))
            && !matches!(plan(&self.context(), args), Plan::Answered(_))
    }

    fn is_in_one_partition(&self, command: &Command, args: Args<'_>) -> bool {
        partitioning(&self.host.catalog, command, args, self.number).is_none_or(|of| {
            slots(&self.host.catalog, command, args)
                .is_ok_and(|slots| only_partition(&of, command, &slots).is_some())
        })
    }
}
