//! The requests that a table handle sends to a replica, and their replies.

use mnemon_store::history::HistoryLimits;
use mnemon_store::{Awaited, Fence, StoreError, When};
use mnemon_term::{Collation, Record, Term};
use serde::{Deserialize, Serialize};

use super::error::RemoteError;
use crate::error::TableError;
use crate::local::reading::{KeyRange, Step};
use crate::object::Object;
use crate::query::{Pattern, Query};
use crate::router::Address;
use crate::router::remote_events::EventImage;
use crate::schema::{AccessMode, Column, Configuration, Placement};
use crate::search_limit;
use crate::table_version::TableInfo;
use crate::transaction::TransactionStep;
use crate::transaction::cross_group::ReadState;

/// A request as it travels to another node.
#[derive(Serialize, Deserialize)]
pub(super) struct Envelope<R> {
    pub(super) address: Address,
    /// The schema version that the request was prepared for: see `TableCall::schema_version`.
    pub(super) schema: Option<u64>,
    /// Whether the request continues a session on the receiving node.
    pub(super) is_in_session: bool,
    pub(super) request: R,
}

/// An operation on a table. Numbers named `session` come from a [`Reply::Session`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Only checks that the schema is current.
    Schema,
    Size,
    Info,
    Read(Read),
    Write(Write),
    Clear,
    /// An encoded [`mnemon_store::Commit`]. Its table IDs are ignored.
    Commit(#[serde(with = "serde_bytes")] Vec<u8>),
    Alter(Alteration),
    /// Returns the current schema, unless a restore has locked the table.
    Definition,
    /// Fences the rows: see `admin/migration/fencing.rs`.
    Fence(Fence, FencePurpose),
    /// Opens a stream of rows: see `row_stream.rs`.
    OpenStream {
        is_live: bool,
    },
    Page {
        session: u64,
        page: u32,
    },
    /// Starts a subscription: see `remote_events.rs`.
    Subscribe {
        is_detailed: bool,
    },
    Events {
        session: u64,
        batch: u64,
    },
    /// Reads a key, and takes its lease if it is absent: see `fetch/lease.rs`.
    TakeLease(Term),
    CheckLease {
        session: u64,
    },
    Fill {
        session: u64,
        record: Record,
        ttl_ms: Option<u64>,
    },
    /// Joins the queue of clients that wait for elements under these keys: see `key_queue.rs`.
    JoinQueue(Awaited),
    AwaitElement {
        session: u64,
    },
    /// One step of a transaction: see `transaction/closure/sessions.rs`.
    Transaction(TransactionStep),
    /// Resets a session's idle time.
    KeepAlive {
        session: u64,
    },
    Close {
        session: u64,
    },
    /// Gives a partition the current settings of its table: see `admin/alter/partition_settings.rs`.
    ApplySettings,
    /// Reserves new rows with this schema, as JSON: see `admin/migration/staging.rs`.
    OpenStaging(#[serde(with = "serde_bytes")] Vec<u8>),
    Stage {
        session: u64,
        step: StagingStep,
    },
    /// Reads the remaining lifetime of a key: see `operations/expiry.rs`.
    TimeToLive(Term),
    Expire {
        key: Term,
        ttl_ms: Option<u64>,
    },
    /// A search or, without one, a count: see `cross_group/read_states.rs`.
    ReadIn(ReadState, Option<Read>),
    /// The records of up to this many keys after the listed key, or from the start if the list is empty.
    RecordsAfter(Vec<Term>, usize),
    /// Succeeds once no staging session that has fenced the table can still switch it.
    SettleStaging,
    /// Opens a stream of the rows that match, and returns its first page. If that is the last, there is no session.
    OpenSearch(Query),
    /// Like `Subscribe`, for events without values.
    SubscribeKeys,
    /// Needs format level 19.
    BagRecords,
    /// An encoded question about the history: see `history/questions.rs`. Needs format level 19.
    History(#[serde(with = "serde_bytes")] Vec<u8>),
    /// An encoded [`HistoryStep`](mnemon_store::history::HistoryStep) of a migration. Needs format level 19.
    HistoryStep(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// A read of records or keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Read {
    Lookup(Term),
    Range(KeyRange),
    Index {
        attribute: String,
        value: Term,
    },
    Match(Pattern),
    Select(Query),
    /// Finds the first, last, next or previous key. The list holds the starting key, and is empty for first
    /// and last.
    Step(Step, Vec<Term>),
}

/// A write of one key.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Write {
    Put { record: Record, ttl_ms: Option<u64> },
    InsertNew(Record),
    Delete(Term),
    DeleteObject(Record),
    Count { key: Term, attribute: u16, by: i64 },
    PutIf { record: Record, ttl_ms: Option<u64>, when: When },
}

/// A change of a table's schema.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Alteration {
    AddIndex(String),
    DropIndex(String),
    TimeToLive {
        ttl_ms: Option<u64>,
    },
    Access(AccessMode),
    /// Records in the schema that the table's group has moved to this placement.
    Placed(Placement),
    /// A transformation from the schema `source` to `schema`, both as JSON.
    Reshape {
        source: String,
        schema: String,
        columns: Vec<Column>,
    },
    Bounds {
        max_entries: Option<u64>,
        max_bytes: Option<u64>,
    },
    AddUniqueIndex(String),
    LoadOrder(i32),
    Annotation {
        old: String,
        new: String,
    },
    Collations(Vec<(String, Collation)>),
    LockEpoch {
        old: Option<u64>,
        new: Option<u64>,
    },
    Protection(bool),
    /// From format level 19: a definition's change, which applies only to the configuration `old`.
    Configuration {
        old: Box<Configuration>,
        new: Box<Configuration>,
    },
    /// Needs format level 19.
    History(Option<HistoryLimits>),
}

impl Request {
    /// Whether the request is safe to repeat when its outcome is unknown.
    pub(super) fn is_repeatable(&self) -> bool {
        match self {
            Self::Write(_) | Self::Clear | Self::Commit(_) | Self::Alter(_) | Self::Fill { .. } => false,
            Self::OpenStaging(_) | Self::Stage { .. } | Self::Expire { .. } => false,
            // The lost reply may have carried events or a notification.
            Self::Events { .. } | Self::AwaitElement { .. } => false,
            Self::Transaction(step) => step.is_repeatable(),
            Self::Schema
            | Self::Size
            | Self::BagRecords
            | Self::Info
            | Self::Read(_)
            | Self::ReadIn(..)
            | Self::RecordsAfter(..)
            | Self::TimeToLive(_)
            | Self::Fence(..)
            | Self::Definition
            | Self::SettleStaging
            | Self::OpenStream { .. }
            | Self::OpenSearch(_)
            | Self::Page { .. }
            | Self::Subscribe { .. }
            | Self::SubscribeKeys
            | Self::TakeLease(_)
            | Self::CheckLease { .. }
            | Self::JoinQueue(_)
            | Self::KeepAlive { .. }
            | Self::ApplySettings
            | Self::History(_)
            | Self::HistoryStep(_)
            | Self::Close { .. } => true,
        }
    }

    pub(super) fn may_add_record(&self) -> bool {
        match self {
            Self::Write(write) => !matches!(write, Write::Delete(_) | Write::DeleteObject(_)),
            other => matches!(other, Self::Commit(_) | Self::Fill { .. }),
        }
    }

    /// Whether the request is a plain read or write, which waits only for its replica.
    pub(super) fn is_plain(&self) -> bool {
        matches!(
            self,
            Self::Size
                | Self::BagRecords
                | Self::Info
                | Self::Read(_)
                | Self::ReadIn(..)
                | Self::RecordsAfter(..)
                | Self::OpenSearch(_)
                | Self::History(_)
                | Self::Write(_)
                | Self::Commit(_)
                | Self::TimeToLive(_)
                | Self::Expire { .. }
        )
    }

    /// Whether the request or its reply is meaningless if the caller has an outdated schema.
    pub(super) fn uses_schema(&self) -> bool {
        !matches!(
            self,
            Self::Size
                | Self::BagRecords
                | Self::Info
                | Self::Fence(..)
                | Self::Definition
                | Self::CheckLease { .. }
                | Self::JoinQueue(_)
                | Self::AwaitElement { .. }
                | Self::KeepAlive { .. }
                | Self::ApplySettings
                | Self::OpenStaging(_)
                | Self::SettleStaging
                | Self::HistoryStep(_)
                | Self::Stage { .. }
                | Self::TimeToLive(_)
                | Self::Expire { .. }
                | Self::Close { .. }
        )
    }

    /// Whether the request must fail if the table's attributes have changed since it was prepared.
    pub(super) fn depends_on_attributes(&self) -> bool {
        match self {
            Self::Write(write) => !matches!(write, Write::Delete(_)),
            Self::Commit(_) | Self::Fill { .. } | Self::Page { .. } | Self::Transaction(_) => true,
            _ => false,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// Whether something was written or deleted, or whether a condition holds.
    Flag(bool),
    Count(i64),
    /// Records, each with the clock of the commit that wrote it.
    Records(Vec<(u64, Record)>),
    /// At most one key.
    Keys(Vec<Term>),
    /// A page of a row stream.
    Rows {
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
        ends_round: bool,
    },
    /// A schema as JSON, and the lowest version that the next schema may have.
    Definition {
        #[serde(with = "serde_bytes")]
        schema: Vec<u8>,
        next_version: u64,
    },
    Events(Vec<EventImage>),
    Info(#[serde(with = "InfoImage")] TableInfo),
    /// The request ran in the session with this ID, and had this reply.
    Session {
        id: u64,
        reply: Box<Reply>,
    },
    /// The replica does not have the request's session.
    NoSession,
    /// The request was not executed because the schema differs. Holds the current schema as JSON, and the
    /// clock after which records were written with it.
    OtherSchema {
        schema: String,
        since: u64,
    },
    Refused(RemoteError),
    /// A step of a transaction has moved its attempt to a later state, and had this reply.
    Advanced(Box<Reply>),
    /// An encoded [`mnemon_store::Commit`].
    Commit(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The reply to a search of a transaction, with what it has read: see `cross_group/groups/scans.rs`.
    Searched {
        reply: Box<Reply>,
        #[serde(with = "serde_bytes")]
        reads: Vec<u8>,
    },
    /// The encoded answer to a [`Request::History`].
    History(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// The wire form of [`TableInfo`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "TableInfo")]
struct InfoImage {
    size: usize,
    memory_bytes: usize,
    disc_bytes: Option<u64>,
    expiring: usize,
    subscribers: usize,
    expired: u64,
    evicted: u64,
}

/// The error for a malformed reply, which leaves the outcome of the request unknown.
pub(crate) fn undecodable() -> TableError {
    let cause =
        "cannot decode the reply of the node that has the table; it may run a different version of Mnemon";
    StoreError::OutcomeUnknown(cause.to_owned()).into()
}

impl Reply {
    pub(crate) fn of_objects(objects: &[Object]) -> Result<Self, TableError> {
        search_limit::check(objects.iter().map(Object::bytes).sum())?;
        let record = |object: &Object| Ok((object.version(), object.to_record()?));
        objects.iter().map(record).collect::<Result<_, TableError>>().map(Self::Records)
    }

    pub(crate) fn of_count(count: u64) -> Self {
        Self::Count(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Whether the reply has records, which only their schema can decode.
    pub(super) fn has_records(&self) -> bool {
        match self {
            Self::Session { reply, .. } | Self::Advanced(reply) | Self::Searched { reply, .. } => {
                reply.has_records()
            }
            other => matches!(other, Self::Records(_) | Self::Events(_) | Self::History(_)),
        }
    }

    /// The size of the records.
    pub(super) fn record_bytes(&self) -> usize {
        match self {
            Self::Session { reply, .. } | Self::Advanced(reply) | Self::Searched { reply, .. } => {
                reply.record_bytes()
            }
            Self::Records(records) => records.iter().map(|(_, record)| record.as_bytes().len()).sum(),
            _ => 0,
        }
    }

    /// Adds to the versions of the records. Version 0 stays, because it marks a transaction's own write.
    pub(crate) fn offset_versions(&mut self, offset: u64) {
        match self {
            Self::Session { reply, .. } | Self::Advanced(reply) | Self::Searched { reply, .. } => {
                reply.offset_versions(offset)
            }
            Self::Records(records) if offset > 0 => {
                records
                    .iter_mut()
                    .filter(|(version, _)| *version > 0)
                    .for_each(|(version, _)| *version += offset);
            }
            _ => {}
        }
    }

    /// The error for a reply that is not of the expected kind.
    pub(crate) fn unexpected(&self) -> TableError {
        match self {
            Self::NoSession => StoreError::SnapshotExpired(
                "the node that has the snapshot is unreachable or has closed it, or the table has moved",
            )
            .into(),
            Self::OtherSchema { .. } => {
                let cause = "the table's replicas have different schemas, because it is being changed; retry";
                StoreError::NoQuorum(cause.to_owned()).into()
            }
            _ => undecodable(),
        }
    }

    pub(crate) fn flag(self) -> Result<bool, TableError> {
        if let Self::Flag(flag) = self { Ok(flag) } else { Err(self.unexpected()) }
    }

    pub(crate) fn count(self) -> Result<i64, TableError> {
        if let Self::Count(count) = self { Ok(count) } else { Err(self.unexpected()) }
    }

    /// A count that is never negative.
    pub(crate) fn size(self) -> Result<u64, TableError> {
        self.count().map(|count| u64::try_from(count).unwrap_or(0))
    }

    pub(crate) fn info(self) -> Result<TableInfo, TableError> {
        if let Self::Info(info) = self { Ok(info) } else { Err(self.unexpected()) }
    }

    pub(crate) fn records(self) -> Result<Vec<(u64, Record)>, TableError> {
        if let Self::Records(records) = self { Ok(records) } else { Err(self.unexpected()) }
    }

    pub(crate) fn objects(self) -> Result<Vec<Object>, TableError> {
        Ok(self.records()?.into_iter().map(|(version, record)| Object::own(record, version)).collect())
    }

    pub(crate) fn key(self) -> Result<Option<Term>, TableError> {
        if let Self::Keys(keys) = self { Ok(keys.into_iter().next()) } else { Err(self.unexpected()) }
    }
}

/// Why rows are fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FencePurpose {
    Move,
    /// The rows are not needed, so lost partitions are skipped, and the lock of a restore or a transformation is
    /// overridden.
    Discard,
}

/// A request in a staging session.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StagingStep {
    /// Applies an encoded [`Commit`] to the staged rows.
    Write(#[serde(with = "serde_bytes")] Vec<u8>),
    /// Blocks writes to the table.
    Fence,
    /// Replaces the fenced table with the staged rows.
    Switch,
    /// Returns a [`Commit`] whose check does the same in a joint switch. Needs format level 19.
    Describe,
    /// Applies an encoded [`HistoryStep`](mnemon_store::history::HistoryStep) to the staged rows. Needs format level 19.
    History(#[serde(with = "serde_bytes")] Vec<u8>),
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_record;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_record::<Envelope<Request>>("request");
        pin_record::<(Reply,)>("reply");
    }
}
