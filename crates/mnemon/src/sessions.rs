//! A session store for `tower-sessions`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tower_sessions_core::SessionStore;
use tower_sessions_core::session::{Id, Record};
use tower_sessions_core::session_store::{Error, Result};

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
        if self.0.untyped().schema().consistency() == Consistency::Eventual {
            return self.save(session).await;
        }
        while !self.0.insert_new_with_ttl(&encode(session)?, ttl).await.map_err(backend)? {
            session.id = Id::default();
        }
        Ok(())
    }

    async fn save(&self, session: &Record) -> Result<()> {
        match self.time_left(session) {
            Some(ttl) => self.0.write_with_ttl(&encode(session)?, ttl).await.map_err(backend),
            None => self.delete(&session.id).await,
        }
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let Some(stored) = self.0.read(&id.to_string()).await.map_err(backend)? else { return Ok(None) };
        serde_json::from_str(&stored.session).map(Some).map_err(|cause| Error::Decode(cause.to_string()))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.0.delete(&id.to_string()).await.map(drop).map_err(backend)
    }
}
