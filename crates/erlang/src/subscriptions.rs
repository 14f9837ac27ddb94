//! Table subscriptions, which clients poll for events.
//!
//! Invariants: the number of subscriptions and each one's queue are bounded, and a subscription that is not
//! polled expires. Any error ends a subscription, so a client never misses events without noticing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::Row;
use mnemon_table::{Detail, Event, Object, Subscription};
use mnemon_term::Term;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::answer::{self, Answer, ErrorReply};
use crate::encoding;
use crate::reason::Reason;
use crate::tables::Tables;
use crate::transaction::incremental::parse_id;

const MAX_SUBSCRIPTIONS: usize = 4_096;
const IDLE_LIMIT: Duration = Duration::from_secs(10);
/// How long a poll waits for an event. Clients probe a node that takes a second to reply.
const POLL_WAIT: Duration = Duration::from_millis(800);
const START_WITHIN: Duration = Duration::from_secs(10);
/// A reply takes no further events once it has this size.
const BATCH_BYTES: usize = 256 << 10;

/// A table name, and the ID that the client chose.
type SessionKey = (String, Vec<u8>);

struct Session {
    subscription: Subscription,
    polled_at: Instant,
    _slot: OwnedSemaphorePermit,
}

/// The subscriptions of all Erlang nodes.
pub(crate) struct Subscriptions {
    idle: Mutex<HashMap<SessionKey, Session>>,
    slots: Arc<Semaphore>,
}

impl Default for Subscriptions {
    fn default() -> Self {
        Self { idle: Mutex::default(), slots: Arc::new(Semaphore::new(MAX_SUBSCRIPTIONS)) }
    }
}

impl Subscriptions {
    /// Ends the subscriptions that are no longer polled.
    pub(crate) fn sweep(&self) {
        self.idle.lock().retain(|_, session| session.polled_at.elapsed() < IDLE_LIMIT);
    }
}

/// Handles `{subscribe, Table, Id}`. Every change after the reply is reported.
pub(crate) async fn subscribe(tables: &Tables, table: &Term, id: &Term) -> Result<Answer, ErrorReply> {
    let key = (tables.readable_name(table)?, parse_id(id)?.to_vec());
    let slot = tables.subscriptions.slots.clone().try_acquire_owned().map_err(|_| {
        let text = format!("this node already has {MAX_SUBSCRIPTIONS} subscriptions; use another node");
        ErrorReply::new(Reason::Overloaded, text)
    })?;
    let (subscription, start) = tables.readable(table)?.subscribe_with_start(Detail::Detailed, None)?;
    if let Some(start) = start
        && !matches!(timeout(START_WITHIN, start).await, Ok(Ok(())))
    {
        let text = format!("the replicas of table {:?} are unreachable; retry later", key.0);
        return Err(ErrorReply::new(Reason::NoQuorum, text));
    }
    let session = Session { subscription, polled_at: Instant::now(), _slot: slot };
    tables.subscriptions.idle.lock().insert(key, session);
    Ok(Answer::ok())
}

/// Handles `{events, Table, Id}`. Replies `{ok, Events}`, which is empty if nothing changed for a while.
pub(crate) async fn poll(tables: &Tables, table: &Term, id: &Term) -> Result<Answer, ErrorReply> {
    let ended = || ErrorReply::new(Reason::NotOpen, "the subscription has ended; subscribe again");
    let key = (tables.readable_name(table)?, parse_id(id)?.to_vec());
    let mut session = tables.subscriptions.idle.lock().remove(&key).ok_or_else(ended)?;
    let mut next = match timeout(POLL_WAIT, session.subscription.recv()).await {
        Ok(None) => return Err(ended()),
        Ok(event) => event,
        // A replica that is cut off from its group has no events either.
        Err(_) => tables.readable(table)?.caught_up().await.map(|()| None)?,
    };
    let (mut events, mut count) = (Vec::new(), 0);
    while let Some(event) = next {
        encode(&key.0, &event, tables.max_answer_bytes / 2, &mut events)?;
        count += 1;
        next = if events.len() < BATCH_BYTES { session.subscription.try_recv() } else { None };
    }
    session.polled_at = Instant::now();
    tables.subscriptions.idle.lock().insert(key, session);
    let mut list = Vec::new();
    encoding::list(count, &mut list);
    list.extend(events);
    encoding::end_of_list(&mut list);
    Ok(Answer::encoded(&list))
}

/// Encodes `{changed, Clock, OldRecords, NewRecords}`, `{cleared, Clock}` or `lagged`.
fn encode(table: &str, event: &Event, max_row_bytes: usize, out: &mut Vec<u8>) -> Result<(), ErrorReply> {
    let number = |clock: u64| Term::Int(i64::try_from(clock).unwrap_or(i64::MAX));
    match event {
        Event::Row { clock, old, new, .. } => {
            encoding::tuple(4, out);
            encoding::atom("changed", out);
            encoding::term(&number(*clock), out);
            out.extend(records(table, old.as_ref(), max_row_bytes)?);
            out.extend(records(table, new.as_ref(), max_row_bytes)?);
        }
        Event::Cleared { clock } => {
            encoding::term(&Term::tuple([Term::atom("cleared"), number(*clock)]), out)
        }
        _ => encoding::atom("lagged", out),
    }
    Ok(())
}

fn records(table: &str, row: Option<&Row>, max_bytes: usize) -> Result<Vec<u8>, ErrorReply> {
    let objects = row.map(Object::all_in).unwrap_or_default();
    answer::list(&objects, max_bytes, |object, out| answer::record(table, object.record(), out))
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;
    use mnemon_table::schema::Schema;

    use super::*;
    use crate::rights::{Everything, Nothing};

    #[tokio::test(start_paused = true)]
    async fn a_subscription_needs_read_permission_and_expires_when_idle() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
        let mut tables = Tables::new(catalog, Arc::new(Everything), 1 << 20);
        let (table, id) = (Term::atom("t"), Term::Binary(vec![1]));
        subscribe(&tables, &table, &id).await.unwrap();
        tables.subscriptions.sweep();
        assert_eq!(poll(&tables, &table, &id).await, Ok(Answer::value(&Term::list([]))));

        tokio::time::advance(IDLE_LIMIT).await;
        tables.subscriptions.sweep();
        assert_eq!(poll(&tables, &table, &id).await.unwrap_err().reason, Reason::NotOpen);
        assert_eq!(tables.subscriptions.slots.available_permits(), MAX_SUBSCRIPTIONS);

        tables.rights = Arc::new(Nothing);
        assert_eq!(subscribe(&tables, &table, &id).await.unwrap_err().reason, Reason::NoPermission);
        assert_eq!(poll(&tables, &table, &id).await.unwrap_err().reason, Reason::NoPermission);
    }
}
