//! The client-facing operations on a bucket, which is stored in either a process or a table.

use std::sync::Arc;

use mnemon_otp::{Agent, Error};
use mnemon_table::{Detail, Table, TableError};
use mnemon_term::{Record, Term, TermRef};

use crate::bucket_state::{BucketState, Bytes};
use crate::feed::{self, Feed};

/// A handle to an existing bucket.
pub(crate) enum Bucket {
    /// A bucket stored in a process.
    Process(Agent<BucketState>),
    /// A table and its key limit.
    Table(Arc<Table>, usize),
}

/// An error from a bucket operation.
#[derive(Debug)]
pub(crate) enum BucketError {
    /// The bucket does not exist.
    NotFound,
    /// Any other failure, with its description.
    Failed(String),
}

impl From<Error> for BucketError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoProcess => Self::NotFound,
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<TableError> for BucketError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::NoTable(_) => Self::NotFound,
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<mnemon_term::Error> for BucketError {
    fn from(error: mnemon_term::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

fn full() -> BucketError {
    BucketError::Failed("the bucket has reached its key limit".to_owned())
}

/// Whether a table has at least `max_keys` keys. A remote or partitioned table is counted only once its cached
/// size has reached the limit, so that other writes need no additional request.
async fn is_full(table: &Arc<Table>, max_keys: usize) -> Result<bool, TableError> {
    if let Some(rows) = table.here() {
        return Ok(rows.size() >= max_keys);
    }
    let _watch = table.watch_info();
    Ok(table.recent_info().size >= max_keys && table.current_info().await?.size >= max_keys)
}

impl Bucket {
    pub(crate) async fn put(&self, key: &[u8], value: &[u8]) -> Result<(), BucketError> {
        match self {
            Self::Process(agent) => {
                let (key, value) = (Bytes::from(key), Bytes::from(value));
                agent.get_and_update(|bucket_state| bucket_state.put(key, value)).await?.map_err(|_| full())
            }
            Self::Table(table, max_keys) => {
                // The check is not atomic with the write, so concurrent clients can each exceed the limit by
                // one key.
                if is_full(table, *max_keys).await? && table.read(&Term::Binary(key.into())).await?.is_none()
                {
                    return Err(full());
                }
                let record = Record::new([TermRef::Binary(key), TermRef::Binary(value)])?;
                Ok(table.with_current_schema(|| table.write(record.as_ref())).await?)
            }
        }
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<Bytes>, BucketError> {
        match self {
            Self::Process(agent) => {
                let key = Bytes::from(key);
                Ok(agent.get(move |bucket_state| bucket_state.get(&key)).await?)
            }
            Self::Table(table, _) => {
                let found = table.read(&Term::Binary(key.into())).await?;
                Ok(found.and_then(|object| feed::value(object.record())))
            }
        }
    }

    pub(crate) async fn delete(&self, key: &[u8]) -> Result<(), BucketError> {
        match self {
            Self::Process(agent) => {
                let key = Bytes::from(key);
                Ok(agent.update(move |bucket_state| bucket_state.delete(&key)).await?)
            }
            Self::Table(table, _) => {
                let key = Term::Binary(key.into());
                Ok(table.with_current_schema(|| table.delete(&key)).await.map(drop)?)
            }
        }
    }

    /// Subscribes to future changes, buffering at most `queue` of them.
    pub(crate) async fn subscribe(&self, queue: usize) -> Result<Feed, BucketError> {
        match self {
            Self::Process(agent) => {
                Ok(agent.get_and_update(move |bucket_state| bucket_state.subscribe(queue)).await?)
            }
            Self::Table(table, _) => {
                let (subscription, start) = table.subscribe_with_start(Detail::Simple, Some(queue))?;
                if let Some(start) = start {
                    // The client's next command must not overtake the subscription. The wait also ends if the
                    // table is dropped.
                    drop(start.await);
                }
                Ok(Feed::Table(subscription))
            }
        }
    }
}
