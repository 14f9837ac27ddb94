//! Moves the replies of idempotency keys from memory to a table that is only on disk.
//!
//! The archive is in another replication group, so a call does not read it in its transaction. It reads it after it has
//! found no reply in memory, and one transaction moves a reply. A reply that is recorded later stays in memory for longer
//! than the call's [`Deadline`](crate::replies::Deadline), so the call's commit sees it.
//!
//! The archive is created when it is first needed. A marker among the replies says that it is in use, and holds a random
//! generation that is part of each archived key. Clearing or restoring the replies therefore also forgets the archived ones.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, TryStreamExt as _};
use mnemon::{Record, Table, Term, Transaction};
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::{Instant, MissedTickBehavior};

use crate::host::Host;
use crate::replies::{CALL_LIFETIME, Receipt, Replies, RepliesId, Seen};
use crate::service::{Service, millis};
use crate::tables;

/// Long enough for the owners of the keys to be known.
const FIRST_DELAY: Duration = Duration::from_millis(500);
const INTERVAL: Duration = Duration::from_mins(1);
/// Fewer replies are not worth a table.
const MEMORY_BYTES_MAX: usize = 4 << 20;
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
/// The marker must outlast any time to live that an operator gives the table.
const MARKER_LIFETIME: Duration = Duration::from_hours(100 * 365 * 24);

#[derive(Record, Serialize, Deserialize)]
pub(crate) struct Archived {
    id: String,
    message: Term,
    reply: Term,
}

#[derive(Default)]
pub(crate) struct Archive(OnceCell<Table<Archived>>);

fn marker_id() -> RepliesId {
    (Term::nil(), false, "archive".to_owned())
}

fn archived_id(service: &Service, marker: &Replies, (key, is_call, name): &RepliesId) -> String {
    let parts = [marker.oldest.cast_signed().into(), i64::from(*is_call).into(), name.as_str().into()];
    service.id_within(key, &parts)
}

async fn table(service: &Service) -> Result<&Table<Archived>, mnemon::Error> {
    let open = || tables::open_archive(&service.node, &service.name, &service.tables.replies, false);
    service.archive.0.get_or_try_init(open).await
}

/// Looks up an idempotency key that the transaction has not found in memory.
pub(crate) async fn look_up(
    service: &Service,
    transaction: &Transaction,
    id: &RepliesId,
) -> Result<Option<Seen>, mnemon::Error> {
    let Some(marker) = transaction.get(&service.tables.replies, &marker_id()).await? else { return Ok(None) };
    let found = table(service).boxed().await?.get(&archived_id(service, &marker, id)).await?;
    Ok(found.map(|Archived { message, reply, .. }| Seen::Replied { message: Some(message), reply }))
}

pub(crate) async fn run(host: Arc<Host>) {
    let service = &*host.service;
    let mut ticks = tokio::time::interval_at(Instant::now() + FIRST_DELAY, INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_needed = host.owners.owns(service, &Term::nil())
            && service.node.has_data_directory()
            // Earlier releases do not read the archive.
            && !service.node.catalog().router().may_have_older_nodes()
            && service.tables.replies.info().memory_bytes > MEMORY_BYTES_MAX;
        if is_needed && let Err(error) = move_old_replies(service).await {
            tracing::warn!(servers = service.name, %error, "cannot move old replies to disk; retrying in a minute");
        }
    }
}

fn old_receipt<'r>(service: &Service, row: &'r Replies) -> Option<&'r Receipt> {
    let is_old =
        |receipt: &&Receipt| receipt.recorded_ms().saturating_add(millis(CALL_LIFETIME)) < service.now_ms();
    row.receipt.as_ref().filter(is_old)
}

async fn move_old_replies(service: &Service) -> Result<(), mnemon::Error> {
    let mut rows = service.tables.replies.find().skip_unreadable().stream();
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while let Some(row) = rows.try_next().await? {
        if old_receipt(service, &row).is_some() {
            bytes += mnemon::term::to_record(&row)?.as_bytes().len();
            batch.push(row.id);
        }
        if batch.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
            move_batch(service, &std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { move_batch(service, &batch).await }
}

async fn move_batch(service: &Service, ids: &[RepliesId]) -> Result<(), mnemon::Error> {
    let (replies, archive) = (&service.tables.replies, table(service).await?);
    let move_all = |transaction: Transaction| async move {
        let stored = transaction.get(replies, &marker_id()).await?;
        let is_new = stored.is_none();
        let marker = stored.unwrap_or_else(|| Replies::marker(marker_id(), service.random_number()));
        if is_new {
            transaction.write_with_ttl(replies, &marker, MARKER_LIFETIME).await?;
        }
        for id in ids {
            let Some(row) = transaction.get(replies, id).await? else { continue };
            let Some((receipt, reply)) = old_receipt(service, &row).zip(row.reply(0)) else { continue };
            let (message, reply) = (receipt.message().clone(), reply.clone());
            let archived = Archived { id: archived_id(service, &marker, id), message, reply };
            transaction.write_with_ttl(archive, &archived, receipt.time_left(service)).await?;
            transaction.remove(replies, id).await?;
        }
        Ok(())
    };
    service.node.transaction(move_all).await
}
