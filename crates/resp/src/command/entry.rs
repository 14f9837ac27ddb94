//! An entry of the command table: what a command is called, takes and is.

use crate::command::argument::{arg, integer, is};
use crate::command::plan::{Context, Plan};
use crate::command::sort::store_place;
use crate::command::table_schema::SchemaFuture;
use crate::host::Host;
use crate::protocol::Args;
use crate::script::workspace::Workspace;
use crate::session::{Execution, Session};

/// Flags of commands, in the order in which `COMMAND` lists them.
pub(crate) mod flag {
    /// May change rows.
    pub(crate) const WRITE: u32 = 1;
    /// Reads rows only.
    pub(crate) const READONLY: u32 = 1 << 1;
    /// May need memory.
    pub(crate) const DENYOOM: u32 = 1 << 2;
    /// Administers the server.
    pub(crate) const ADMIN: u32 = 1 << 3;
    /// Concerns channels.
    pub(crate) const PUBSUB: u32 = 1 << 4;
    /// Not for scripts.
    pub(crate) const NOSCRIPT: u32 = 1 << 5;
    /// Allowed while data are loaded.
    pub(crate) const LOADING: u32 = 1 << 6;
    /// Allowed on stale replicas.
    pub(crate) const STALE: u32 = 1 << 7;
    /// Not for the slow log.
    pub(crate) const SKIP_SLOWLOG: u32 = 1 << 8;
    /// O(1) or O(log n).
    pub(crate) const FAST: u32 = 1 << 9;
    /// Allowed before authentication.
    pub(crate) const NO_AUTH: u32 = 1 << 10;
    /// Allowed while a script runs.
    pub(crate) const ALLOW_BUSY: u32 = 1 << 11;
    /// Waits until there is something to take.
    pub(crate) const BLOCKING: u32 = 1 << 16;
    /// The keys stand behind their number.
    pub(crate) const MOVABLE_KEYS: u32 = 1 << 17;
    /// The flags that are shown, with their names.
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
    /// Refused inside `MULTI`. Not shown.
    pub(crate) const NO_MULTI: u32 = 1 << 12;
    /// Allowed to a RESP2 client that has subscriptions. Not shown.
    pub(crate) const SUBSCRIBER: u32 = 1 << 13;
    /// Of the category `@dangerous`. Not shown.
    pub(crate) const DANGEROUS: u32 = 1 << 14;
    /// Of constant cost, although Redis does not call it fast; timed as seldom as those. Not shown.
    pub(crate) const BRISK: u32 = 1 << 15;
}

/// What a command is about: the file it stands in, its group and its category.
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
    Scripting,
    Connection,
    PubSub,
    Server,
    Transactions,
    Table,
}

impl Family {
    /// All of them, in the order of their numbers.
    pub(crate) const ALL: [Self; 14] = [
        Self::String,
        Self::Bitmap,
        Self::Generic,
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Stream,
        Self::Scripting,
        Self::Connection,
        Self::PubSub,
        Self::Server,
        Self::Transactions,
        Self::Table,
    ];

    /// The name, as `COMMAND DOCS` and the metrics have it.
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
    /// Lower case.
    pub(crate) name: &'static str,
    /// As of a command; the command's own name counts.
    pub(crate) arity: i16,
}

/// Keys whose places depend on the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Movable {
    /// There are none.
    None,
    /// Behind their number, which stands at this place.
    Counted(usize),
    /// The first half of what stands behind the word `STREAMS`.
    Streams,
    /// The one that `SORT` stores its result under.
    Stored,
}

/// What runs a command.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// Reads or writes rows: makes a plan.
    Data(for<'a> fn(&Context<'_>, Args<'a>) -> Plan<'a>),
    /// Concerns the session or the server; answers at once, also inside `EXEC`.
    Session(fn(&mut Session, Args<'_>) -> crate::Answer),
    /// Concerns the server; answers at once, inside `EXEC` once the transaction stands.
    Host(fn(&Host, Args<'_>) -> crate::Answer),
    /// Governs the session; never queued.
    Control(fn(&mut Session, Args<'_>) -> Execution),
    /// Runs a script; inside `MULTI` with the other commands.
    Script(fn(&mut Session, Args<'_>) -> Execution),
    /// Reads keys that depend on what it has read, in steps that become one commit.
    Stepwise(fn(&mut Workspace<'_>, Args<'_>) -> crate::Answer),
    /// Changes what tables there are, or waits; refused inside `MULTI`, but for `WAIT`.
    Schema(fn(&Context<'_>, Args<'_>) -> Result<SchemaFuture, crate::Answer>),
}

/// An entry of the command table.
pub(crate) struct Command {
    /// Lower case.
    pub(crate) name: &'static str,
    /// Arguments with the name: exactly so many, or, negative, at least so many.
    pub(crate) arity: i16,
    /// Of [`flag`].
    pub(crate) flags: u32,
    /// Places of the keys: the first, the last (from the end when negative) and the step; 0: no keys.
    pub(crate) keys: (i16, i16, i16),
    /// Keys that do not stand at the same places each time.
    pub(crate) movable: Movable,
    /// Where the time-out of a command stands that waits for elements, from the end when negative; 0: it does not wait.
    pub(crate) waits: i16,
    pub(crate) family: Family,
    pub(crate) summary: &'static str,
    /// Time by the size of what is concerned, as `COMMAND DOCS` gives it.
    pub(crate) complexity: &'static str,
    /// How it differs from Redis's command of this name; empty when it does not, or there is none.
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
    /// Whether the command runs in steps that become one commit.
    pub(crate) fn has_steps(&self) -> bool {
        matches!(self, Self::Script(_) | Self::Stepwise(_))
    }
}

impl Command {
    /// Whether the command takes so many arguments, its name included.
    #[inline]
    pub(crate) fn takes(&self, count: usize) -> bool {
        fits(self.arity, count)
    }

    #[inline]
    pub(crate) fn has(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    /// The places of the keys among the arguments.
    pub(crate) fn key_places(&self, args: Args<'_>) -> impl Iterator<Item = usize> + Clone + use<> {
        let (first, last, step) = self.keys;
        let place = |number: i16| usize::from(number.unsigned_abs());
        let last = if last < 0 { args.len().saturating_sub(place(last)) } else { place(last) };
        let behind = if first == 0 { 0 } else { last + 1 };
        let movable = match self.movable {
            Movable::None => 0..0,
            Movable::Counted(at) => {
                let count = integer(arg(args, at)).and_then(|count| usize::try_from(count).ok());
                let first = at + 1;
                first..first.saturating_add(count.unwrap_or(0)).min(args.len().max(first))
            }
            Movable::Streams => {
                let first =
                    args.iter().position(|word| is("STREAMS", word)).map_or(args.len(), |word| word + 1);
                first..first + (args.len() - first) / 2
            }
            Movable::Stored => store_place(args).map_or(0..0, |place| place..place + 1),
        };
        (place(first)..behind).step_by(place(step).max(1)).chain(movable)
    }

    /// Whether the command may have keys.
    pub(crate) fn has_keys(&self) -> bool {
        self.keys.0 > 0 || self.movable != Movable::None
    }

    /// The subcommand that the second argument names.
    pub(crate) fn subcommand(&self, name: &[u8]) -> Option<&'static Subcommand> {
        self.subcommands.iter().find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))
    }
}
