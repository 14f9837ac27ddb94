//! A reader's requests about one partition's history, and a replica's replies.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_store::history::{
    Change, HistoryStatus, HistoryStep, HistoryView, KeptChange, PageLimits, Position,
};
use mnemon_store::{Cause, Stamp, StoreError, encoding};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::time::timeout;

use super::setting::missing_step;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::router::remote::{Reply, Request, undecodable};
use crate::table::Table;

/// How long a replica waits for a change before it answers anyway.
const AWAIT_FOR: Duration = Duration::from_secs(1);
/// How often a question is asked again because the table has received other partitions.
const LAYOUT_RETRIES: u32 = 3;

/// Only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// The next closed changes. The replica first tries to close all stamps up to `close_to`. With `needs_all`, only a
    /// replica that has kept every change after the position answers.
    Changes { after: Position, limits: PageLimits, close_to: Stamp, needs_all: bool },
    /// The status, once there is a change above this stamp or some time has passed.
    Await(Stamp),
    /// The next rows as of a closed stamp, as insertions. Only a replica with the scan order in `after` answers.
    Rows { stamp: Stamp, after: Option<(u64, ByteBuf)>, most: usize },
    /// The changes of a key below a stamp, newest first.
    Versions { key: ByteBuf, before: Stamp, most: usize },
    /// How close the changes after a position are to being trimmed.
    Backlog(Position),
}

/// The answer of a replica that has a history. `C` is the form of its changes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Answer<C = Vec<Change>> {
    pub(crate) status: HistoryStatus,
    pub(crate) changes: C,
    /// Where to continue, if there is more.
    pub(crate) next: Option<Position>,
    /// For `Rows`, a number that identifies their order. For `Backlog`, the percentage of the nearer limit.
    pub(crate) number: u64,
}

impl Question {
    /// Asks only for the status.
    pub(crate) const STATUS: Self = Self::close_to(Stamp::NONE);

    pub(super) const fn close_to(close_to: Stamp) -> Self {
        let after = Position { stamp: Stamp(u64::MAX), key: None };
        Self::Changes { after, limits: PageLimits { wanted: 0, most: 0 }, close_to, needs_all: false }
    }

    /// Asks for as many changes as an answer can hold.
    pub(crate) fn all_after(after: Position) -> Self {
        Self::Changes {
            after,
            limits: PageLimits { wanted: usize::MAX, most: usize::MAX },
            close_to: Stamp::NONE,
            needs_all: false,
        }
    }
}

impl Answer {
    /// The partition has no other change up to here.
    pub(crate) fn horizon(&self) -> Position {
        self.next.clone().unwrap_or_else(|| Position::after(self.status.closed))
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    postcard::to_vec(value).map_err(|cause| StoreError::Encoding(cause.to_string()))
}

/// Asks any replica of one partition.
///
/// # Errors
/// `NoHistory`; `Transforming` if the table no longer has this partition; `SnapshotExpired` if no reachable replica has
/// the question's scan order or changes.
pub(crate) async fn ask(table: &Table, to: Destination, question: &Question) -> Result<Answer, TableError> {
    let none = || TableError::NoHistory(table.name());
    table.router.has_level(FormatLevel::SAFE_DEFAULTS).then_some(()).ok_or_else(none)?;
    let bytes = match table.current().ask_at(to, Request::History(encode(question)?)).await? {
        Reply::History(bytes) => bytes,
        other => return Err(other.unexpected()),
    };
    let answer: Option<Answer<&[u8]>> = encoding::decode(&bytes).map_err(|_| undecodable())?;
    let Answer { status, changes, next, number } = answer.ok_or_else(none)?;
    Ok(Answer { status, changes: Change::decode_all(changes)?, next, number })
}

/// Asks the partitions of one layout. `choose` receives all of them, and returns those to ask with their question.
pub(super) async fn ask_some(
    table: &Table,
    choose: impl Fn(Vec<Destination>) -> (Vec<Destination>, Question),
) -> Result<Vec<Answer>, TableError> {
    let mut retries = 0;
    loop {
        let all = table.current().destinations();
        let (chosen, question) = choose(all.clone());
        let answers = join_all(Vec::from_iter(chosen.into_iter().map(|to| ask(table, to, &question)))).await;
        match answers.into_iter().collect() {
            Err(_) if retries < LAYOUT_RETRIES && table.current().destinations() != all => retries += 1,
            answers => return answers,
        }
    }
}

/// Applies a migration's step to the rows that it is filling.
pub(crate) async fn apply_step(rows: &LocalTable, step: &[u8]) -> Result<Reply, TableError> {
    change(rows, encoding::decode(step).map_err(StoreError::Encoding)?).await.map(|()| Reply::Flag(true))
}

async fn change(rows: &LocalTable, step: HistoryStep) -> Result<(), TableError> {
    rows.replica().change_history(rows.id(), step).await.map_err(|cause| match cause {
        StoreError::WriteLocked(_) => TableError::Transforming(rows.name()),
        cause => rows.explain(cause),
    })
}

/// Answers an encoded question on this node's replica.
pub(crate) async fn answer(rows: &LocalTable, question: &[u8]) -> Result<Reply, TableError> {
    let question: Question = encoding::decode(question).map_err(StoreError::Encoding)?;
    if matches!(question, Question::Rows { after: Some((order, _)), .. } if order != rows.copy().scan_order())
    {
        // The router tries the other replicas.
        return Ok(Reply::NoSession);
    }
    prepare(rows, &question).await?;
    let answer = look_up(rows, &question).map_err(|cause| TableError::reading(rows.name(), cause))?;
    if answer.is_none() && rows.is_write_locked() && super::limits_of(rows).is_some() {
        // The history begins once the rows are unlocked.
        return Err(TableError::Transforming(rows.name()));
    }
    if let (Question::Changes { after, needs_all: true, .. }, Some(answer)) = (&question, &answer)
        && *after < Position::after(answer.status.start)
    {
        return Ok(Reply::NoSession);
    }
    if !rows.id().is_shared() && rows.schema().storage().is_on_disc() {
        // A crash must not take back a change or a closed stamp.
        rows.store().all_synced().await?;
    }
    Ok(Reply::History(encode(&answer)?))
}

/// Brings the replica to a state in which it can answer.
async fn prepare(rows: &LocalTable, question: &Question) -> Result<(), TableError> {
    rows.read_barrier().await?;
    if let Some(step) = missing_step(rows) {
        change(rows, step).await?;
    }
    match *question {
        Question::Await(stamp) => drop(timeout(AWAIT_FOR, rows.copy().await_change(stamp)).await),
        Question::Changes { close_to, .. } if close_to != Stamp::NONE => {
            let status = rows.store().history(rows.copy()).ok().flatten().map(|view| view.status);
            let Some(status) = status.filter(|status| status.closed < close_to) else { return Ok(()) };
            if status.last < close_to || !rows.id().is_shared() {
                change(rows, HistoryStep::Advance(close_to)).await?;
            }
            rows.row_barrier(None).await?;
        }
        _ => {}
    }
    Ok(())
}

fn look_up(rows: &LocalTable, question: &Question) -> Result<Option<Answer<ByteBuf>>, StoreError> {
    let (store, max_bytes) = (rows.store(), rows.store().limits().piece_bytes());
    if let Question::Rows { stamp, ref after, most } = *question {
        let after = after.as_ref().map(|(_, at)| &at[..]);
        let Some(page) = store.rows_as_of(rows.copy(), (stamp, after), most)? else { return Ok(None) };
        let insertion = |row| Change { stamp, cause: Cause::Write, old: None, new: Some(row) };
        let changes = Change::encode_all(&Vec::from_iter(page.rows.into_iter().map(insertion)))?.into();
        let next = page.next.map(|at| Position { stamp, key: Some(at.into()) });
        return Ok(Some(Answer { status: page.status, changes, next, number: rows.copy().scan_order() }));
    }
    let Some(view) = store.history(rows.copy())? else { return Ok(None) };
    let (changes, next) = match question {
        Question::Changes { after, limits, .. } => view.page(after, *limits, max_bytes),
        Question::Versions { key, before, most } => {
            let (mut all, mut bytes) = (view.versions(key, *before).take(*most).peekable(), 0);
            let take = || all.next_if(|_| bytes < max_bytes).inspect(|change| bytes += change.memory());
            let page = Vec::from_iter(std::iter::from_fn(take));
            let next = all.peek().and(page.last()).map(|last| Position::after(last.stamp()));
            (page, next)
        }
        Question::Await(_) | Question::Rows { .. } | Question::Backlog(_) => (Vec::new(), None),
    };
    let number =
        if let Question::Backlog(after) = question { backlog(&view, after, store.now_ms()) } else { 0 };
    Ok(Some(Answer { status: view.status, changes: KeptChange::encode_all(changes)?.into(), next, number }))
}

/// O(changes after the position).
fn backlog(view: &HistoryView, after: &Position, now_ms: u64) -> u64 {
    let (mut unread, limits) = (view.changes_after(after).peekable(), view.status.limits);
    let age_ms = unread.peek().map_or(0, |oldest| now_ms.saturating_sub(oldest.stamp().time_ms()));
    let bytes: u64 = unread.map(|change| change.memory() as u64).sum();
    (100 * age_ms / limits.age_ms.max(1)).max(100 * bytes / limits.bytes.max(1))
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<(Question, Option<Answer<ByteBuf>>)>("history_question");
    }
}
