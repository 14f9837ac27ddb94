//! Bank transfers during leader changes: no money is lost or created, and every reader sees the correct
//! total.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_replica::MemberId;
use mnemon_store::Kind;
use mnemon_table::query::Query;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Table, TableError, Transaction};
use mnemon_term::{Record, Term, TermRef};
use mnemon_testkit::{Random, Seed};
use parking_lot::Mutex;

use crate::network::{Group, MEMBERS, wait_until};

const ACCOUNTS: u64 = 12;
const BALANCE: i64 = 100;
const TRANSFERS: u64 = 300;
const CLERKS: u64 = 4;

fn account(number: u64, balance: i64) -> Record {
    Record::new(&[Term::Int(number as i64), Term::Int(balance), Term::Int(balance % 3)]).unwrap()
}

fn accounts() -> Schema {
    let names = ["number", "balance", "rest"];
    let schema = names.iter().fold(Schema::builder("accounts").kind(Kind::OrderedSet), |schema, name| {
        schema.attribute(*name, AttributeType::Int)
    });
    schema.index("rest").build().unwrap()
}

async fn balance(tx: &Transaction, table: &Table, number: u64) -> Result<i64, TableError> {
    let found = tx.read(table, &Term::Int(number as i64)).await?.expect("no account is ever closed");
    Ok(found.record().get(1).and_then(TermRef::as_int).unwrap())
}

async fn sum(table: &Table) -> i64 {
    let all = table.select(&Query::all()).await.unwrap();
    all.iter().filter_map(|object| object.record().get(1).and_then(TermRef::as_int)).sum()
}

/// Transfers money until this clerk's share is done and enough faults were injected. Updates the shared
/// transfer count.
async fn transfer(
    group: &Group,
    table: &Table,
    (done, disturbed): (&AtomicU64, &AtomicBool),
    mut random: Random,
) {
    for own in 1.. {
        assert!(own < 1_000 * TRANSFERS, "the group is never disturbed enough");
        let from = random.below(ACCOUNTS);
        let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = random.below(50) as i64;
        let moved: Result<(), TableError> = group
            .catalog
            .transaction(|tx| async move {
                let (one, other) = (balance(&tx, table, from).await?, balance(&tx, table, to).await?);
                tokio::task::yield_now().await;
                tx.write(table, account(from, one - amount).as_ref()).await?;
                tx.write(table, account(to, other + amount).as_ref()).await
            })
            .await;
        moved.unwrap();
        done.fetch_add(1, Ordering::SeqCst);
        if own >= TRANSFERS / CLERKS && disturbed.load(Ordering::SeqCst) {
            return;
        }
    }
}

/// Calls [`run_on`] with a disk group and with a RAM group.
fn run<D: Fn(&Group, u64) -> bool + Sync>(seed: &Seed, disturb: impl Fn() -> D) {
    [false, true].into_iter().for_each(|in_ram| run_on(&Group::start(in_ram), seed, disturb()));
}

/// Runs the clerks while repeatedly calling `disturb` with the transfer count, at least until it returns
/// true.
fn run_on(group: &Group, seed: &Seed, disturb: impl Fn(&Group, u64) -> bool + Sync) {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let table = &runtime().block_on(async {
        let table = group.catalog.admin().create(accounts()).await.unwrap();
        for number in 0..ACCOUNTS {
            table.write(account(number, BALANCE).as_ref()).await.unwrap();
        }
        table
    });
    let (done, disturbed, ended) = (&AtomicU64::new(0), &AtomicBool::new(false), &AtomicBool::new(false));
    std::thread::scope(|threads| {
        let clerks: Vec<_> = (0..CLERKS)
            .map(|clerk| {
                let random = seed.random(clerk);
                threads.spawn(move || runtime().block_on(transfer(group, table, (done, disturbed), random)))
            })
            .collect();
        threads.spawn(|| {
            while !ended.load(Ordering::SeqCst) {
                assert_eq!(runtime().block_on(sum(table)), ACCOUNTS as i64 * BALANCE);
                disturbed.store(disturb(group, done.load(Ordering::SeqCst)), Ordering::SeqCst);
            }
        });
        let clerks: Vec<_> = clerks.into_iter().map(|clerk| clerk.join()).collect();
        ended.store(true, Ordering::SeqCst);
        clerks.into_iter().for_each(|clerk| clerk.expect("see the panic above"));
    });
    group.cut_off(MemberId::NONE);
    assert!(done.load(Ordering::SeqCst) >= TRANSFERS);
    group.assert_equal();
    assert_eq!(runtime().block_on(sum(table)), ACCOUNTS as i64 * BALANCE);
}

#[test]
fn transactions_hold_over_three_copies() {
    run(&Seed::of("transactions_hold_over_three_copies"), || |_, _| true);
}

#[test]
fn transactions_hold_while_leadership_moves() {
    run(&Seed::of("transactions_hold_while_leadership_moves"), || {
        let leaders = Mutex::new(BTreeSet::new());
        move |group, done| {
            leaders.lock().extend(group.copies[0].leader());
            let next = MEMBERS[(done / 10) as usize % MEMBERS.len()];
            group.copies.iter().for_each(|copy| copy.hand_over(MemberId(next)));
            leaders.lock().len() > 1
        }
    });
}

#[test]
fn transactions_hold_while_one_leader_after_another_is_cut_off() {
    const CUTS: u64 = 3;
    run(&Seed::of("transactions_hold_while_one_leader_after_another_is_cut_off"), || {
        let cuts = AtomicU64::new(0);
        move |group, _| {
            if cuts.load(Ordering::SeqCst) < CUTS
                && let Some(leader) = group.copies[0].leader()
            {
                group.cut_off(leader);
                let others = || group.copies.iter().zip(MEMBERS).filter(|(_, member)| *member != leader.0);
                let successor =
                    || others().filter_map(|(copy, _)| copy.leader()).find(|known| *known != leader);
                wait_until(|| successor().is_some(), || format!("no follower on {leader}"));
                group.cut_off(MemberId::NONE);
                cuts.fetch_add(1, Ordering::SeqCst);
            }
            cuts.load(Ordering::SeqCst) == CUTS
        }
    });
}
