//! `MULTI` on a partitioned table or database. All commands must use one partition, and a node that has it
//! runs them as one transaction.
//!
//! Invariant: a transaction is limited to one partition even if several are on the same node, so that it
//! keeps working after partitions move.

use super::exec::Queue;
use super::partitioned_tables::{request, targets};
use super::partitions::{ask_in_order, only_partition};
use super::watching::Watches;
use super::{Execution, Session};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run};
use crate::error_reply;
use crate::protocol::{Args, ArgsBuf};

pub(super) const CROSS_SLOT: Answer = Answer::error(
    "CROSSSLOT a transaction on a partitioned table or database must use only one partition; to keep \
     string keys together, put the same hash tag, such as {tag}, in each key name",
);

/// Commands without keys that any node can run for a client.
const ANYWHERE: [&str; 5] = ["ping", "echo", "time", "publish", "spublish"];
/// The `T.` commands that are allowed in a transaction on a partition.
const KEYED: [&str; 5] = ["t.read", "t.write", "t.delete", "t.deleteobject", "t.counter"];

impl Session {
    /// Queues a command in a transaction on a partition. Returns `None` to leave the command to the ordinary
    /// path.
    #[cold]
    pub(super) fn enqueue_partitioned(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<Answer> {
        if matches!(command.run, Run::Control(_)) || self.serves_node || ANYWHERE.contains(&command.name) {
            return None;
        }
        let target = match command.family {
            Family::Table => self.partition_of_table(command, args),
            _ => self.partition_of_database(command, args),
        };
        let queue = self.queue.as_mut()?;
        let (partition, request) = match target {
            Some(Ok(target)) => target,
            Some(Err(refused)) => return Some(refused),
            None => return queue.partition.is_some().then_some(CROSS_SLOT),
        };
        let is_free = || queue.commands.iter().all(|(command, _)| ANYWHERE.contains(&command.name));
        if !queue.partition.as_ref().map_or_else(is_free, |known| *known == partition) {
            return Some(CROSS_SLOT);
        }
        queue.partition = Some(partition);
        self.enqueue(command, request.as_args())
    }

    /// The partition of a `T.` command, and the command rewritten for it. Returns `None` if it accesses no
    /// records of a partitioned table.
    fn partition_of_table(
        &self,
        command: &Command,
        args: Args<'_>,
    ) -> Option<Result<(String, ArgsBuf), Answer>> {
        let name = std::str::from_utf8(arg(args, 1)).ok().filter(|_| KEYED.contains(&command.name))?;
        let of = self.host.catalog.partitioned_table(name)?;
        let table =
            self.host.catalog.table_anywhere(name).map_err(|refused| error_reply::from_table_error(&refused));
        Some(table.and_then(|table| targets(&of, command, &table, args)).and_then(|places| {
            let place = places.first().filter(|first| places.iter().all(|place| place == *first));
            let partition = &of.names()[*place.ok_or(CROSS_SLOT)?];
            Ok((partition.clone(), request(args, partition, args.skip(2).iter())))
        }))
    }

    /// The partition that a command on the selected database accesses, and the command to run there. Returns
    /// `None` if the command does not use a partition.
    fn partition_of_database(
        &self,
        command: &Command,
        args: Args<'_>,
    ) -> Option<Result<(String, ArgsBuf), Answer>> {
        let of = self.host.catalog.partitioned(self.planned_database())?;
        let databases = self.touched(command, args).len();
        if databases == 0 {
            return None;
        }
        let Some(place) = only_partition(&of, command, args).filter(|_| databases == 1) else {
            return Some(Err(CROSS_SLOT));
        };
        let request = match command.run {
            Run::Script(_) => self.script_for_other_node(command, args),
            _ => Ok(args.to_buf()),
        };
        Some(request.map(|request| (of.names()[place].clone(), request)))
    }

    /// `EXEC` for a transaction on a partition.
    pub(super) fn exec_in_partition(&self, partition: String, queue: Queue, watches: &Watches) -> Execution {
        if !watches.is_empty() {
            return Execution::Done(CROSS_SLOT);
        }
        let word = |word: &str| -> ArgsBuf { [word].iter().collect() };
        let mut commands =
            Vec::from_iter(watches.in_partition.as_ref().and_then(|watches| watches.request()));
        commands.push(word("MULTI"));
        commands.extend(queue.commands.into_iter().map(|(_, args)| args));
        commands.push(word("EXEC"));
        let (host, version) = (self.host.clone(), self.version);
        Execution::Later(Box::pin(async move { ask_in_order(&host, &partition, &commands, version).await }))
    }
}
