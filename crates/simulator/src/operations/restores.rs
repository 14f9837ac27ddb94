//! A restore of several tables under writers, which must not keep a part of a transfer.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::backups::{PAUSE, job};
use super::tables::note_reset;
use super::{Done, skipped};
use crate::cluster::Cluster;
use crate::invariants::Invariant;
use crate::tables::Effect;
use crate::timeline::{self, Moment};
use crate::workloads::TableClient;
use crate::workloads::bank::Bank;

/// The most banks that are audited after a restore.
const AUDITS: usize = 6;

pub(super) async fn restore_all(cluster: &Rc<Cluster>, via: usize) -> Done {
    let mut turns = Vec::new();
    for table in &cluster.tables {
        turns.push(table.turn.lock().await);
    }
    let is_shared = |index: &usize| {
        let table = &cluster.tables[*index];
        table.home().is_none() && !table.is_eventual() && table.is_in_service.get()
    };
    let with_era = |index: usize| (index, cluster.tables[index].era());
    let eras = Vec::from_iter((0..cluster.tables.len()).filter(is_shared).map(with_era));
    if eras.is_empty() {
        return skipped("no strong table is replicated");
    }
    let tables = || eras.iter().map(|(index, _)| &cluster.tables[*index]);
    let (name, began) = (format!("backup{}", cluster.history.new_value()), timeline::now());
    let backup = json!({"name": name, "tables": Vec::from_iter(tables().map(|table| &table.name))});
    job(cluster, via, "/api/v1/backups", &backup).await?;
    let effect = Effect::Restored(began, timeline::now());
    sleep(PAUSE).await;
    let (start, path) = (timeline::now(), format!("/api/v1/backups/{name}/restore"));
    let done = job(cluster, via, &path, &json!({"plan": {"default": "clear"}})).await;
    let had_no_loss = cluster.eras_last_until(&eras, Moment::NEVER);
    for table in tables() {
        note_reset(cluster, table, start, &done, effect).await;
    }
    // Below format level 19, tables are switched one at a time.
    if had_no_loss && !cluster.scenario.settings.start_on_old_version {
        audit(cluster, via, &eras).await;
    }
    done
}

/// Checks the banks that got transfers during a restore. Their totals are zero whether or not it took effect.
async fn audit(cluster: &Rc<Cluster>, via: usize, eras: &[(usize, usize)]) {
    let resets =
        || Vec::from_iter(eras.iter().map(|(table, _)| cluster.tables[*table].resets.borrow().len()));
    let known_resets = resets();
    while cluster.calm.is_fault_active() {
        sleep(Duration::from_millis(100)).await;
    }
    let is_restored = |bank: &Bank| bank.tables.iter().all(|table| eras.contains(table));
    let mut banks = BTreeSet::new();
    for transfer in cluster.history.transfers.borrow().iter().rev() {
        banks.extend(Some(transfer.bank).filter(|bank| is_restored(bank) && banks.len() < AUDITS));
    }
    for bank in banks {
        let table = bank.tables[0].0;
        let read = TableClient::new(cluster, table, cluster.running_member(via)).read_balances(bank).await;
        let (Ok(balances), true) = (read, resets() == known_resets) else { return };
        timeline::reach("audit after a restore".to_owned());
        if balances.iter().sum::<i64>() != 0 {
            let message = format!("after a restore, {bank:?} has the balances {balances:?}");
            Invariant::Balances.violated(Some(&cluster.tables[table]), message);
        }
    }
}
