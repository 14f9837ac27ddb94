//! A session store for `tower-sessions`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use mnemon_store::When;
use serde::{Deserialize, Serialize};
use tower_sessions_core::SessionStore;
use tower_sessions_core::session::{Id, Record};
use tower_sessions_core::session_store::{Error, Result};

use crate::table::to_ms;
use crate::{Consistency, Table};

/// The record type of a table for [`Sessions`].
#[derive(Serialize, Deserialize)]
pub struct SessionRecord {
    id: String,
    /// The session as JSON.
    session: String,
}

/// A `tower-sessions` store in a table of any placement. Sessions are deleted when they expire.
///
/// Saving a session that was deleted has no effect, so a slow request cannot undo a logout. In an eventual table, this holds
/// only once the deletion has reached the node that saves.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = mnemon::Node::builder().start_for_development().await?;
/// use mnemon::{Placement, Sessions};
///
/// // Pass this to `SessionManagerLayer::new`.
/// let store = Sessions::new(node.open_or_create("sessions").copies(Placement::All).await?);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Sessions(Table<SessionRecord>);

impl Sessions {
    /// Stores sessions in this table.
    #[must_use]
    pub fn new(table: Table<SessionRecord>) -> Self {
        Self(table)
    }

    fn is_eventual(&self) -> bool {
        self.0.untyped().schema().consistency() == Consistency::Eventual
    }

    /// The time until a session expires, by the table's clock.
    fn time_left(&self, session: &Record) -> Option<Duration> {
        let now = UNIX_EPOCH + Duration::from_millis(self.0.untyped().now_ms());
        SystemTime::from(session.expiry_date).duration_since(now).ok().filter(|left| !left.is_zero())
    }
}

fn encode(session: &Record) -> Result<SessionRecord> {
    let json = serde_json::to_string(session).map_err(|cause| Error::Encode(cause.to_string()))?;
    Ok(SessionRecord { id: session.id.to_string(), session: json })
}

fn backend(cause: crate::Error) -> Error {
    Error::Backend(cause.to_string())
}

#[async_trait]
impl SessionStore for Sessions {
    async fn create(&self, session: &mut Record) -> Result<()> {
        let Some(ttl) = self.time_left(session) else { return Ok(()) };
        // An eventual table cannot detect a collision, so it relies on the 128 random bits of an ID.
        if self.is_eventual() {
            return self.0.write_with_ttl(&encode(session)?, ttl).await.map_err(backend);
        }
        while !self.0.insert_new_with_ttl(&encode(session)?, ttl).await.map_err(backend)? {
            session.id = Id::default();
        }
        Ok(())
    }

    async fn save(&self, session: &Record) -> Result<()> {
        let Some(ttl) = self.time_left(session) else { return self.delete(&session.id).await };
        let (record, when) =
            (encode(session)?, if self.is_eventual() { When::Always } else { When::Present });
        if when == When::Present || self.0.contains_key(&record.id).await.map_err(backend)? {
            self.0.put(&record, Some(to_ms(ttl)), when).await.map_err(backend)?;
        }
        Ok(())
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let Some(stored) = self.0.read(&id.to_string()).await.map_err(backend)? else { return Ok(None) };
        serde_json::from_str(&stored.session).map(Some).map_err(|cause| Error::Decode(cause.to_string()))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.0.delete(&id.to_string()).await.map(drop).map_err(backend)
    }
}
