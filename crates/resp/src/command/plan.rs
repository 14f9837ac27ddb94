//! Plans: a command's store operations as data, with a function that turns their outcomes into the reply.
//!
//! Separating planning from execution lets `EXEC` combine many commands into one commit.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use mnemon_store::{Op, OpError, Outcome, Row, TableOp};
use mnemon_table::{Catalog, Table, TableError, partition_number};

use crate::answer::Answer;
use crate::command::request::Request;
use crate::host::Host;
use crate::long_work::LongWork;
use crate::protocol::Args;
use crate::random_source::RandomSource;

/// The state available to a planner.
pub(crate) struct Context<'s> {
    pub(crate) catalog: &'s Arc<Catalog>,
    /// The selected database.
    pub(crate) database: &'s Arc<Table>,
    /// The source of random numbers.
    pub(crate) rng: &'s RandomSource,
    pub(crate) long_work: &'s LongWork,
    /// The catalog's schema epoch just before the command first looked up a table, so that the commit can
    /// detect a schema change since then. It stays `u64::MAX` if no table is looked up.
    pub(crate) schema_epoch: Cell<u64>,
    /// Whether the command is part of a transaction over several groups, which needs no local replicas.
    pub(crate) is_cross_group: bool,
    /// For `WAIT`: whether some of the preceding writes went to a local table.
    pub(crate) has_local_writes: bool,
}

impl<'s> Context<'s> {
    pub(crate) fn new(host: &'s Host, database: &'s Arc<Table>) -> Self {
        let schema_epoch = Cell::new(u64::MAX);
        let Host { catalog, rng, long_work, .. } = host;
        Self {
            catalog,
            database,
            rng,
            long_work,
            schema_epoch,
            is_cross_group: false,
            has_local_writes: false,
        }
    }

    /// The time of the selected database. Other tables may be in groups with another time.
    pub(crate) fn now_ms(&self) -> u64 {
        self.database.now_ms()
    }

    /// Looks up a database by number. If the command runs on a partition of that database, returns the partition.
    pub(crate) fn numbered(&self, number: usize) -> Arc<Table> {
        if self.is_cross_group {
            return self.catalog.directory().cross_group_database(number);
        }
        let is_own = partition_number(&self.database.name()).is_some_and(|(database, _)| database == number);
        Arc::clone(if is_own { self.database } else { self.catalog.database(number) })
    }
}

/// The outcomes of a plan's operations, in order.
pub(crate) type Outcomes<'o> = dyn Iterator<Item = Result<Outcome, OpError>> + 'o;
/// Builds the reply from one outcome, the table that the operation ran on, and the command's arguments.
pub(crate) type FinishOne = fn(&Table, Args<'_>, Result<Outcome, OpError>) -> Answer;
/// Builds the reply from several outcomes. Must consume one outcome per operation.
pub(crate) type FinishMany = fn(&Table, Args<'_>, &mut Outcomes<'_>) -> Answer;
/// Decides what to do, given the current rows of the requested keys.
pub(crate) type Decide = for<'a> fn(&Table, Args<'a>, &[Option<Row>]) -> Decision<'a>;

/// Decides what to do, given the current rows of keys in several tables. Each key is paired with its table.
pub(crate) type DecideAcross = for<'a> fn(&[TableKey<'a>], Args<'a>, &[Option<Row>]) -> Decision<'a>;
/// Builds the reply from the row at one key.
pub(crate) type FinishRead = Box<dyn FnOnce(Option<Row>) -> Answer + Send>;
/// A key of a table.
pub(crate) type TableKey<'a> = (Arc<Table>, Cow<'a, [u8]>);

/// The table that a plan's operations are for.
pub(crate) enum Target {
    /// The selected database.
    Database,
    /// A table named by the command.
    Table(Arc<Table>),
}

/// The store operations that a command needs.
pub(crate) enum Plan<'a> {
    /// No operation; the reply is already known.
    Answered(Answer),
    /// One operation.
    One(Target, Op<'a>, FinishOne),
    /// A read of one row in the selected database. Unlike in `One`, a closure builds the reply, so it can
    /// capture parsed options.
    Read(&'a [u8], FinishRead),
    /// Operations that must be applied together.
    Many(Target, Vec<TableOp<'a>>, FinishMany),
    /// Operations on the selected database that depend on rows: read these keys, decide, and commit only if
    /// they are unchanged (optimistic concurrency control).
    Guarded(Vec<&'a [u8]>, Decide),
    /// Operations that depend on rows in several databases: read these keys, decide, and commit only if the
    /// rows are unchanged.
    Across(Vec<TableKey<'a>>, DecideAcross),
    /// A read of several rows of a table.
    Query(Box<Request>),
}

/// The next step of a `Guarded` or `Across` plan, once its rows have been read.
pub(crate) enum Decision<'a> {
    /// No operation; the reply is already known.
    Answered(Answer),
    /// Commit these operations on the selected database.
    Commit(Vec<Op<'a>>, FinishMany),
    /// Commit these operations on their tables.
    CommitAcross(Vec<TableOp<'a>>, FinishMany),
    /// Fail, and discard the rest of the transaction too.
    Refused(Box<TableError>),
}

impl Decision<'_> {
    /// Decides with `bytes` of memory reserved for the values that `decide` builds.
    pub(crate) fn reserving(table: &Table, bytes: usize, decide: impl FnOnce() -> Self) -> Self {
        crate::memory::reserve(table, bytes).map_or_else(Self::Answered, |_reservation| decide())
    }
}

impl<'a> Plan<'a> {
    /// The keys that the plan reads or writes, as far as they are known. `None` stands for all keys.
    pub(crate) fn keys(&self) -> Vec<Option<&[u8]>> {
        match self {
            Self::Answered(_) => Vec::new(),
            Self::One(_, op, _) => vec![op.key()],
            Self::Read(key, _) => vec![Some(key)],
            Self::Many(_, ops, _) => ops.iter().map(|op| op.op.key()).collect(),
            Self::Guarded(keys, _) => keys.iter().copied().map(Some).collect(),
            Self::Across(places, _) => places.iter().map(|(_, key)| Some(&**key)).collect(),
            Self::Query(_) => vec![None],
        }
    }

    /// One operation on the selected database.
    #[inline]
    pub(crate) fn on_database(op: Op<'a>, finish: FinishOne) -> Self {
        Self::One(Target::Database, op, finish)
    }

    /// Several operations on the selected database.
    pub(crate) fn all_on_database(
        context: &Context<'_>,
        ops: impl IntoIterator<Item = Op<'a>>,
        finish: FinishMany,
    ) -> Self {
        let table = context.database.id();
        let ops: Vec<TableOp<'a>> = ops.into_iter().map(|op| TableOp { table, op }).collect();
        if ops.len() > 1
            && let Some(rows) = context.database.here()
        {
            rows.prefetch(ops.iter().filter_map(|op| op.op.key()));
        }
        Self::Many(Target::Database, ops, finish)
    }
}

impl From<Answer> for Plan<'_> {
    fn from(answer: Answer) -> Self {
        Self::Answered(answer)
    }
}
