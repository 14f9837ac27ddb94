//! Through rollouts, restores and fatal work, each payment has one effect ID and keeps its coupon, schedules continue, and
//! nothing else becomes a dead letter.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mnemon::Transaction;
use mnemon_servers::{BoxError, DeadLetter, Servers};

use super::servers::{require, until_finished};
use super::{Checked, Invariant};
use crate::cluster::Cluster;
use crate::shop::accounts::{Account, CRASHES, Effect, FAILED_RUN, Message, New, PERFORMED, PERIODS_MS, Way};
use crate::shop::billing::Bill;
use crate::shop::program::Shop;

/// Fatal work ends up to five runs. Nodes that disagree about the members add some, and a restore repeats them.
const CRASHES_MAX: usize = 20;
/// The time in which fatal work reaches its last run.
const CRASH_TIME: Duration = Duration::from_secs(100);

struct Books {
    accounts: Vec<Account<New>>,
    letters: Vec<DeadLetter>,
}

/// `lost_ms` is the period whose changes a restore may have undone.
pub(crate) async fn check(cluster: &Cluster, bills: &[Bill], lost_ms: Option<(u64, u64)>) {
    let fatal = bills.iter().filter(|bill| matches!(bill.way, Way::Fatal { .. })).count();
    let books = until_finished(cluster, CRASH_TIME * fatal as u32, read_books).await;
    let is_kept = |bill: &Bill| {
        let is_outside =
            |&(start, end): &(u64, u64)| lost_ms.is_none_or(|(from, to)| end < from || start > to);
        bill.acknowledged_ms.iter().any(is_outside)
    };
    let crashes = CRASHES.lock().len();
    let checked = require(crashes <= CRASHES_MAX * fatal, || {
        format!("{fatal} fatal messages have ended {crashes} runs")
    })
    .and_then(|()| check_ids())
    .and_then(|()| bills.iter().try_for_each(|bill| check_bill(bill, is_kept(bill), &books)))
    .and_then(|()| books.letters.iter().try_for_each(check_letter))
    .and_then(|()| (0..).zip(PERIODS_MS).try_for_each(|(account, ms)| check_schedule(account, ms, &books)));
    if let Err(message) = checked {
        Invariant::Servers.violated(None, message);
    }
}

/// Fails unless only the next runs of the schedules remain.
async fn read_books(Shop { node, .. }: Shop) -> Result<Books, BoxError> {
    let servers = &Servers::<Account<New>>::open(&node, "accounts").await?;
    let [inbox, outbox] =
        ["accounts_inbox", "accounts_outbox"].map(|name| node.table::<Vec<mnemon::Term>>(name));
    let (inbox, outbox, node) = (&inbox?, &outbox?, &node);
    let read = |tx: Transaction| async move {
        let (waiting, effects) = (tx.find(inbox).all().await?, tx.find(outbox).all().await?);
        let now_ms = node.now().duration_since(std::time::UNIX_EPOCH)?.as_millis() as i64;
        let is_later =
            |row: &Vec<mnemon::Term>| row[1] > now_ms.into() && row[0].to_string().contains("report");
        if !effects.is_empty() || waiting.len() != PERIODS_MS.len() || !waiting.iter().all(is_later) {
            return Err(format!("the accounts have {waiting:?} and {effects:?}").into());
        }
        Ok(Books {
            accounts: tx.find(servers.table()).all().await?,
            letters: tx.find(servers.dead_letters()).all().await?,
        })
    };
    node.transaction(read).await
}

fn check_ids() -> Checked {
    let (mut ids, mut effects) = (BTreeMap::new(), BTreeMap::new());
    PERFORMED.lock().iter().try_for_each(|(effect, id)| {
        let (first_id, first_effect) =
            (ids.entry(*effect).or_insert(id), effects.entry(id).or_insert(effect));
        require((*first_id, *first_effect) == (id, effect), || {
            format!(
                "{effect:?} has the ID {id}, but has had {first_id}, and that ID has had {first_effect:?}"
            )
        })
    })
}

fn check_bill(bill: &Bill, is_kept: bool, books: &Books) -> Checked {
    if let Way::Fatal { .. } = bill.way {
        let is_set_aside = books.letters.iter().any(|letter| letter.error != FAILED_RUN);
        return require(is_set_aside || !is_kept, || format!("{bill:?} has no dead letter"));
    }
    let is_its =
        |effect: &Effect<New>| matches!(effect, Effect::Charge(payment) if payment.id == bill.payment.id);
    let charges = BTreeSet::from_iter(PERFORMED.lock().iter().map(|(effect, _)| *effect).filter(is_its));
    let results = books.accounts.iter().flat_map(|of| &of.paid).filter(|id| **id == bill.payment.id).count();
    let is_right = charges.iter().all(|charge| *charge == Effect::Charge(bill.payment))
        && (usize::from(is_kept)..=charges.len()).contains(&results);
    require(is_right, || format!("{bill:?} has the charges {charges:?} and {results} results"))
}

fn check_letter(letter: &DeadLetter) -> Checked {
    let is_fatal = if letter.is_effect {
        letter.decode() == Ok(Effect::<New>::Fatal)
    } else {
        matches!(letter.decode(), Ok(Message::<New>::Fatal { .. }))
    };
    require(is_fatal || letter.error == FAILED_RUN, || format!("{letter:?} has done nothing wrong"))
}

fn check_schedule(account: u64, period_ms: u64, books: &Books) -> Checked {
    let runs_ms = books.accounts.iter().find(|of| of.number == account).map_or(&[][..], |of| &of.runs_ms);
    let is_on_time =
        runs_ms.array_windows().all(|[one, next]| next > one && (next - one).is_multiple_of(period_ms));
    let performed = PERFORMED.lock();
    let is_reported =
        |&due_ms: &u64| performed.iter().any(|(effect, _)| *effect == Effect::Report { account, due_ms });
    require(is_on_time && runs_ms.iter().all(is_reported), || {
        format!("account {account} has the runs {runs_ms:?}")
    })
}
