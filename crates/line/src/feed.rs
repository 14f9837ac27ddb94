//! The stream of a bucket's changes to one subscriber.

use mnemon_table::{Event, Subscription};
use mnemon_term::RecordRef;
use tokio::sync::mpsc;

use crate::bucket_state::Bytes;
use crate::command::is_space;

/// A change of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Set { key: Bytes, value: Bytes },
    Deleted { key: Bytes },
}

impl Change {
    /// Writes the notification line for this change.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Set { key, value } => {
                out.extend_from_slice(key);
                out.extend_from_slice(b" SET TO ");
                out.extend_from_slice(value);
            }
            Self::Deleted { key } => {
                out.extend_from_slice(key);
                out.extend_from_slice(b" DELETED");
            }
        }
        out.extend_from_slice(b"\r\n");
    }
}

/// The changes of one bucket, in their order.
#[derive(Debug)]
pub(crate) enum Feed {
    /// From a bucket's process.
    Process(mpsc::Receiver<Change>),
    /// From a bucket's table.
    Table(Subscription),
}

impl Feed {
    /// Returns the next change, or `None` once the bucket is gone or this subscriber has fallen behind.
    /// Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Change> {
        match self {
            Self::Process(changes) => changes.recv().await,
            Self::Table(subscription) => match subscription.recv().await? {
                Event::Row { new: Some(row), .. } => {
                    let record = RecordRef::trusted(row.body());
                    Some(Change::Set { key: key(record)?, value: value(record)? })
                }
                Event::Row { old: Some(row), .. } => {
                    Some(Change::Deleted { key: key(RecordRef::trusted(row.body()))? })
                }
                // The table was cleared or events were lost, so the subscriber's view is stale.
                _ => None,
            },
        }
    }
}

/// Returns a record's key, or `None` if it was written outside this protocol and is not a single word.
fn key(record: RecordRef<'_>) -> Option<Bytes> {
    let key = record.get(0)?.as_bytes()?;
    (!key.is_empty() && !key.iter().any(|byte| is_space(*byte))).then(|| key.into())
}

/// Returns a record's value, or `None` if it was written outside this protocol and is not a string or
/// contains a line break.
pub(crate) fn value(record: RecordRef<'_>) -> Option<Bytes> {
    let value = record.get(1)?.as_bytes()?;
    memchr::memchr2(b'\r', b'\n', value).is_none().then(|| value.into())
}
