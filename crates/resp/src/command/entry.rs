//! An entry of the command table: a command's name, arguments and properties.

use crate::client::Client;
use crate::command::argument::{arg, integer, is};
use crate::command::plan::{Context, Plan};
use crate::command::sort::store_key_index;
use crate::command::splitting::Splitting;
use crate::command::table_schema::SchemaFuture;
use crate::executor::{Execution, Executor};
use crate::host::Host;
use crate::protocol::Args;
use crate::script::used_keys::key_count_text;
use crate::script::workspace::Workspace;

/// Flags of commands, in the order in which `COMMAND` lists them.
pub(crate) mod flag {
    /// The command may change rows.
    pub(crate) const WRITE: u32 = 1;
    /// The command only reads rows.
    pub(crate) const READONLY: u32 = 1 << 1;
    /// The command may allocate, so it is rejected when memory is short.
    pub(crate) const DENYOOM: u32 = 1 << 2;
    /// The command administers the server.
    pub(crate) const ADMIN: u32 = 1 << 3;
    /// The command belongs to publish/subscribe.
    pub(crate) const PUBSUB: u32 = 1 << 4;
    /// Scripts may not call the command.
    pub(crate) const NOSCRIPT: u32 = 1 << 5;
    /// Allowed while data is loading.
    pub(crate) const LOADING: u32 = 1 << 6;
    /// Allowed on stale replicas.
    pub(crate) const STALE: u32 = 1 << 7;
    /// Not recorded in the slow log.
    pub(crate) const SKIP_SLOWLOG: u32 = 1 << 8;
    /// The command takes O(1) or O(log n) time.
    pub(crate) const FAST: u32 = 1 << 9;
    /// Allowed before authentication.
    pub(crate) const NO_AUTH: u32 = 1 << 10;
    /// Allowed while a script runs.
    pub(crate) const ALLOW_BUSY: u32 = 1 << 11;
    /// Blocks until an element is available.
    pub(crate) const BLOCKING: u32 = 1 << 16;
    /// Key positions depend on the arguments, such as `numkeys`.
    pub(crate) const MOVABLE_KEYS: u32 = 1 << 17;
    /// The flags that `COMMAND` lists, with their names.
    pub(crate) const NAMES: [(u32, &str); 14] = [
        (WRITE, "write"),
        (READONLY, "readonly"),
        (DENYOOM, "denyoom"),
        (ADMIN, "admin"),
        (PUBSUB, "pubsub"),
        (NOSCRIPT, "noscript"),
        (BLOCKING, "blocking"),
        (LOADING, "loading"),
        (STALE, "stale"),
        (SKIP_SLOWLOG, "skip_slowlog"),
        (FAST, "fast"),
        (NO_AUTH, "no_auth"),
        (MOVABLE_KEYS, "movablekeys"),
        (ALLOW_BUSY, "allow_busy"),
    ];
    /// The command is rejected inside `MULTI`. `COMMAND` does not list this flag.
    pub(crate) const NO_MULTI: u32 = 1 << 12;
    /// A RESP2 client may run the command while it has subscriptions. `COMMAND` does not list this flag.
    pub(crate) const SUBSCRIBER: u32 = 1 << 13;
    /// The command is in the `@dangerous` ACL category. `COMMAND` does not list this flag.
    pub(crate) const DANGEROUS: u32 = 1 << 14;
    /// The command has constant cost although Redis does not flag it as fast, so its latency is sampled like
    /// that of a fast command. `COMMAND` does not list this flag.
    pub(crate) const CONSTANT_COST: u32 = 1 << 15;
    /// The command is recorded in the audit log; for `EXEC`, those of its commands that are. `COMMAND` does not list this flag.
    pub(crate) const AUDITED: u32 = 1 << 18;
    /// The command reads before it writes, and its cost does not depend on the size of its values. In a pipeline, it can
    /// therefore share a [sequence](crate::script::sequence). `COMMAND` does not list this flag.
    pub(crate) const SHORT_UPDATE: u32 = 1 << 19;
}

/// A command's family, which determines its source file, group and category.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    String,
    Bitmap,
    Generic,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
    HyperLogLog,
    Scripting,
    Connection,
    PubSub,
    Server,
    Transactions,
    Table,
}

impl Family {
    /// All families, in discriminant order.
    pub(crate) const ALL: [Self; 15] = [
        Self::String,
        Self::Bitmap,
        Self::Generic,
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Stream,
        Self::HyperLogLog,
        Self::Scripting,
        Self::Connection,
        Self::PubSub,
        Self::Server,
        Self::Transactions,
        Self::Table,
    ];

    /// The name used in `COMMAND DOCS` and in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Generic => "generic",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::HyperLogLog => "hyperloglog",
            Self::Scripting => "scripting",
            Self::Connection => "connection",
            Self::PubSub => "pubsub",
            Self::Server => "server",
            Self::Transactions => "transactions",
            Self::Table => "table",
        }
    }
}

/// A command of two words, such as `CLIENT ID`.
#[derive(Debug)]
pub(crate) struct Subcommand {
    /// The subcommand's name in lower case.
    pub(crate) name: &'static str,
    /// Number of arguments, including the command and subcommand names. A negative value `-n` means at least
    /// `n`.
    pub(crate) arity: i16,
}

/// Keys whose positions depend on the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MovableKeys {
    /// All keys of the command are at fixed positions.
    None,
    /// The keys follow a `numkeys` argument at this index.
    Counted(usize),
    /// The keys are the first half of the arguments after `STREAMS`.
    Streams,
    /// The destination key of `SORT … STORE`.
    Stored,
}

/// A command's handler.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// Reads or writes rows by building a plan.
    Data(for<'a> fn(&Context<'_>, Args<'a>) -> Plan<'a>),
    /// Acts on the client. Replies immediately, also inside `EXEC`.
    Client(fn(&mut Client, Args<'_>) -> crate::Answer),
    /// Like `Client`, but needs only the user, the mode or the selected database.
    Executor(fn(&mut Executor, Args<'_>) -> crate::Answer),
    /// Acts on the server. Replies immediately; inside `EXEC` it runs once the transaction has committed.
    Host(fn(&Host, Args<'_>) -> crate::Answer),
    /// Changes the client's mode, as `EXEC` and `QUIT` do. Never queued by `MULTI`.
    Control(fn(&mut Client, Args<'_>) -> Execution),
    /// Runs a script. Inside `MULTI` it runs together with the other commands.
    Script(fn(&mut Executor, Args<'_>) -> Execution),
    /// Runs a command whose keys depend on the values it reads, such as `SORT`, or that must queue for a contended
    /// key, such as `PFADD`. All its steps form one commit.
    Stepwise(fn(&mut Workspace<'_>, Args<'_>) -> crate::Answer),
    /// Changes the schema, or waits. Rejected inside `MULTI`, except for `WAIT`.
    Schema(fn(&Context<'_>, Args<'_>) -> Result<SchemaFuture, crate::Answer>),
}

/// An entry of the command table.
pub(crate) struct Command {
    /// The command's name in lower case.
    pub(crate) name: &'static str,
    /// Number of arguments including the name. A negative value `-n` means at least `n`.
    pub(crate) arity: i16,
    /// A combination of [`flag`] bits.
    pub(crate) flags: u32,
    /// Key positions: first, last (counted from the end if negative) and step. 0 means no keys.
    pub(crate) keys: (i16, i16, i16),
    /// Keys whose positions vary.
    pub(crate) movable: MovableKeys,
    /// Position of a blocking command's timeout, counted from the end if negative. 0 means it does not block.
    pub(crate) waits: i16,
    /// How the command is split over partitions, and how the replies are merged.
    pub(crate) splitting: Splitting,
    pub(crate) family: Family,
    pub(crate) summary: &'static str,
    /// Time complexity, as reported by `COMMAND DOCS`.
    pub(crate) complexity: &'static str,
    /// Differences from the Redis command of the same name. Empty if it is identical or Redis has no such
    /// command.
    pub(crate) differs: &'static str,
    pub(crate) subcommands: &'static [Subcommand],
    pub(crate) run: Run,
}

/// Whether `count` arguments fit an arity.
pub(crate) fn fits(arity: i16, count: usize) -> bool {
    let least = usize::from(arity.unsigned_abs());
    if arity >= 0 { count == least } else { count >= least }
}

impl Run {
    /// Whether a transaction's [`Owner`](crate::executor::transaction::Owner) runs the command.
    pub(crate) fn needs_owner(&self) -> bool {
        matches!(self, Self::Client(_) | Self::Executor(_))
    }

    /// Whether the command reads and writes in several steps that form one commit, as scripts and `SORT` do.
    pub(crate) fn has_steps(&self) -> bool {
        matches!(self, Self::Script(_) | Self::Stepwise(_))
    }
}

impl Command {
    /// Whether the command accepts `count` arguments, including its name.
    #[inline]
    pub(crate) fn takes(&self, count: usize) -> bool {
        fits(self.arity, count)
    }

    #[inline]
    pub(crate) fn has(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    /// Whether the command writes, or runs a script that is allowed to.
    pub(crate) fn may_write(&self) -> bool {
        self.has(flag::WRITE) || matches!(self.run, Run::Script(_)) && !self.has(flag::READONLY)
    }

    /// The indexes of the keys among the arguments.
    pub(crate) fn key_indexes(&self, args: Args<'_>) -> impl Iterator<Item = usize> + Clone + use<> {
        let (first, last, step) = self.keys;
        let place = |number: i16| usize::from(number.unsigned_abs());
        let last = if last < 0 { args.len().saturating_sub(place(last)) } else { place(last) };
        let behind = if first == 0 { 0 } else { last + 1 };
        let movable = match self.movable {
            MovableKeys::None => 0..0,
            MovableKeys::Counted(at) => {
                let text =
                    if matches!(self.run, Run::Script(_)) { key_count_text(args) } else { arg(args, at) };
                let count = integer(text).and_then(|count| usize::try_from(count).ok());
                let first = at + 1;
                first..first.saturating_add(count.unwrap_or(0)).min(args.len().max(first))
            }
            MovableKeys::Streams => {
                let first =
                    args.iter().position(|word| is("STREAMS", word)).map_or(args.len(), |word| word + 1);
                first..first + (args.len() - first) / 2
            }
            MovableKeys::Stored => store_key_index(args).map_or(0..0, |place| place..place + 1),
        };
        (place(first)..behind).step_by(place(step).max(1)).chain(movable)
    }

    /// Whether the command may have keys.
    pub(crate) fn has_keys(&self) -> bool {
        self.keys.0 > 0 || self.movable != MovableKeys::None
    }

    /// The subcommand that the second argument names.
    pub(crate) fn subcommand(&self, name: &[u8]) -> Option<&'static Subcommand> {
        self.subcommands.iter().find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))
    }
}
