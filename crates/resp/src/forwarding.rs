//! Forwards commands on tables with no local replica to a node that has one, which runs them and returns the
//! reply.
//!
//! Invariants: permissions are checked on the node that the client is connected to. A command runs once, on a
//! node that has a replica of every table it accesses. A command that needs session state on that node, such
//! as a transaction, is rejected with the names of suitable nodes.

mod reply;

use std::sync::Arc;

use mnemon_table::{TableError, database_number, partition_number};

use crate::answer::Answer;
use crate::command::{Command, Family, START_IDS, find, flag};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Limits, Parser, Progress, Reply, Version, writer};
use crate::session::{Execution, PendingReply, ReplyMerge, Session, join_writes};
pub use reply::ForwardedReply;

/// A command to forward to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forwarded {
    /// The ID of the replication group that holds the command's tables.
    pub group: u32,
    /// The client's selected database, or the number that identifies a partition of a database.
    database: u8,
    is_resp3: bool,
    /// A table that the command accesses. This field is not serialized; the sending node uses it to detect
    /// that the table has moved to another group.
    pub table: Option<String>,
    /// One or more commands from one client, encoded as RESP.
    request: Vec<u8>,
}

impl Forwarded {
    /// Commands on a partition of a database or table.
    pub(crate) fn to_partition(group: u32, name: &str, commands: &[ArgsBuf], version: Version) -> Self {
        let number = partition_number(name).map_or(0, |(_, number)| number);
        let commands = commands.iter().map(ArgsBuf::as_args);
        let command = Self::new(group, u8::try_from(number).unwrap_or_default(), commands, version);
        Self { table: Some(name.to_owned()), ..command }
    }

    fn new<'a>(
        group: u32,
        database: u8,
        commands: impl IntoIterator<Item = Args<'a>>,
        version: Version,
    ) -> Self {
        let mut request = Vec::new();
        for args in commands {
            let words = Reply::Array(args.iter().map(Reply::bulk).collect());
            writer::write(&words, Version::Resp2, &mut request);
        }
        Self { group, database, is_resp3: version == Version::Resp3, table: None, request }
    }

    /// Serializes the command for another node.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { group, database, is_resp3, request, .. } = self;
        [&group.to_le_bytes()[..], &[*database, u8::from(*is_resp3)], request].concat()
    }

    /// Deserializes a command. Returns `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (group, rest) = bytes.split_first_chunk()?;
        let ([database, is_resp3], request) = rest.split_first_chunk()?;
        let (group, is_resp3) = (u32::from_le_bytes(*group), *is_resp3 > 0);
        Some(Self { group, database: *database, is_resp3, table: None, request: request.to_vec() })
    }
}

impl Session {
    /// Forwards a command on remote tables. Returns `None` if it should run locally.
    #[cold]
    pub(crate) fn forward(&mut self, command: &Command, args: Args<'_>) -> Option<Execution> {
        if matches!(command.name, "t.backup" | "t.conflicts" | "t.drop") {
            // These commands always run locally: `T.BACKUP`'s first argument is not a table, `T.CONFLICTS`
            // reports on this node, and `T.DROP` needs only the main group.
            return None;
        }
        let catalog = self.host().catalog.clone();
        let touched =
            self.touched(command, args).into_iter().filter_map(|table| String::from_utf8(table).ok());
        let touched: Vec<(String, Option<u32>)> = touched
            .map(|table| (catalog.remote_group(&table), table))
            .map(|(group, table)| (table, group))
            .collect();
        let (first, group) = touched.iter().find_map(|(table, group)| Some((table, (*group)?)))?;
        let refuse = |error: TableError| Some(Execution::Done(error_reply::from_table_error(&error)));
        let is_lasting =
            command.family == Family::Transactions || matches!(command.name, "subscribe" | "t.subscribe");
        if self.is_on_partition() {
            // The partition has just left this node. The sending node will retry.
            return refuse(TableError::Transforming(first.clone()));
        }
        let is_divided = || match database_number(first) {
            Some(number) => catalog.partitioned(number).is_some(),
            None => catalog.partitioned_table(first).is_some(),
        };
        if is_lasting || self.queued().is_some() || command.name != "flushall" && is_divided() {
            return catalog.table(first).err().and_then(refuse);
        }
        if command.name == "flushall" {
            return self.flush_all(args, &touched);
        }
        if touched.iter().any(|(_, other)| *other != Some(group)) {
            return refuse(TableError::CrossGroup(first.clone()));
        }
        let database = self.planned_database();
        Some(Execution::Later(self.forward_to_group(group, database, args, Some(first.clone()))?))
    }

    /// Runs a command that is not in the command table, and waits for its reply.
    async fn answer_internal(&mut self, command: &Command, args: Args<'_>) -> Answer {
        if let Err(refused) = self.database().check_open() {
            return error_reply::from_table_error(&refused);
        }
        loop {
            match self.forward(command, args).unwrap_or_else(|| self.run_here(command, args)) {
                Execution::Done(answer) => return answer,
                Execution::Later(answering) | Execution::Waiting(answering) => return answering.await,
                Execution::Behind(caught_up) => {
                    let caught_up = caught_up.await;
                    self.caught_up(caught_up);
                }
            }
        }
    }

    /// Sends a command to a node of the group, with this database selected. Returns `None` if this node is
    /// stopping.
    fn forward_to_group(
        &self,
        group: u32,
        database: usize,
        args: Args<'_>,
        table: Option<String>,
    ) -> Option<PendingReply> {
        let database = u8::try_from(database).unwrap_or_default();
        let command = Forwarded::new(group, database, [args], self.version());
        Some(self.host().relay()?.forward(Forwarded { table, ..command }))
    }

    /// Clears the local databases and asks other nodes to clear theirs.
    fn flush_all(&mut self, args: Args<'_>, databases: &[(String, Option<u32>)]) -> Option<Execution> {
        let flush: ArgsBuf = ["FLUSHDB"].iter().collect();
        let elsewhere =
            databases.iter().enumerate().filter_map(|(number, (_, group))| Some((number, (*group)?)));
        let clear = |(number, group)| match self.host().catalog.partitioned(number) {
            Some(of) => Some(self.flush_divided(&of)),
            None => self.forward_to_group(group, number, flush.as_args(), None),
        };
        // Nothing is sent until these futures are polled.
        let mut parts = elsewhere.map(clear).collect::<Option<Vec<PendingReply>>>()?;
        parts.push(match self.run_here(find("flushall".as_bytes())?, args) {
            Execution::Done(answer) if !answer.is_error() => Box::pin(std::future::ready(answer)),
            Execution::Later(answering) | Execution::Waiting(answering) => answering,
            not_applied => return Some(not_applied),
        });
        Some(Execution::Later(join_writes(parts, ReplyMerge::AllOk)))
    }
}

impl Host {
    /// Runs a command forwarded by another node. Returns `None`, without running it, if this node has no
    /// replica of its tables.
    pub async fn run_forwarded(self: Arc<Self>, command: Forwarded) -> Option<ForwardedReply> {
        let mut parser = Parser::new(Limits::default());
        let Ok(Progress::Command { consumed }) = parser.advance(&command.request) else { return None };
        let args = parser.args(&command.request);
        let behind = following(&command.request[consumed..])?;
        let version = if command.is_resp3 { Version::Resp3 } else { Version::Resp2 };
        let mut session = Session::forwarded(&self, command.database.into(), version);
        session.serve_node();
        let is_here = |table: &Vec<u8>| {
            std::str::from_utf8(table)
                .is_ok_and(|table| self.catalog.placed_here(table) == Some(command.group))
        };
        for args in std::iter::once(args).chain(behind.iter().map(ArgsBuf::as_args)) {
            if !session.touched(find_forwarded(args.name())?, args).iter().all(is_here) {
                return None;
            }
        }
        let first = find_forwarded(args.name())?;
        let mut answer = if first.name == START_IDS.name {
            session.answer_internal(first, args).await
        } else {
            session.answer(args).await
        };
        if session.is_on_partition() && session.database().is_remote() && first.has(flag::READONLY) {
            // The table moved off this node during the read, so the result may be stale.
            return None;
        }
        for args in &behind {
            if answer.is_error() {
                // Return this error instead of the less specific `EXECABORT`. For example, it may say that
                // the partition has just moved.
                break;
            }
            answer = session.answer(args.as_args()).await;
        }
        Some(ForwardedReply::new(answer, version))
    }
}

/// Looks up a command that a node may send: a client command or an internal one.
pub(crate) fn find_forwarded(name: &[u8]) -> Option<&'static Command> {
    find(name).or_else(|| (name == START_IDS.name.as_bytes()).then_some(&START_IDS))
}

/// Parses the commands after the first one. Returns `None` if the bytes are malformed.
fn following(mut request: &[u8]) -> Option<Vec<ArgsBuf>> {
    let mut commands = Vec::new();
    while !request.is_empty() {
        let mut parser = Parser::new(Limits::default());
        let Ok(Progress::Command { consumed }) = parser.advance(request) else { return None };
        commands.push(parser.args(request).to_buf());
        request = &request[consumed..];
    }
    Some(commands)
}
