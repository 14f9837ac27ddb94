//! The archive shows each table as its history does, has whole transfers, and is current unless its alarm is raised.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use mnemon_backup::{BackupReader, Part, PastBackup};
use mnemon_disc::volume::Volume as _;
use mnemon_table::history::{Period, Row, Stamp};
use mnemon_testkit::Random;
use serde_json::json;
use tokio::time::sleep;

use super::Invariant;
use super::alarms::find_alarm;
use super::balances::Audit;
use super::feeds::is_same;
use crate::client::{Failure, embedded};
use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::machine::clock::START_MS;
use crate::operations::backups::job_result;
use crate::operations::command;
use crate::timeline::{self, Moment};
use crate::workloads::bank::{Balances, Bank};
use crate::workloads::feeds::balance;

/// The time in which the archive begins to cover new tables.
pub(crate) const COVERS_WITHIN: Duration = Duration::from_secs(13);
/// The promised lag.
const LAG: Duration = Duration::from_secs(15);
/// A gap raises the alarm within this time.
const ALARM_WITHIN_MS: u64 = 27_000;
/// The time in which the alarm must clear. Bases are rate-limited.
const CLEARS_WITHIN_MS: u64 = 240_000;
/// The number of earlier moments that are compared.
const MOMENTS: usize = 4;

/// The rows of some tables at one stamp.
struct Past {
    plan: PastBackup,
    rows: BTreeMap<String, BTreeMap<Vec<u8>, Row>>,
}

/// Restores some moments since `began_ms` from the history, turns that off, and restores them again.
pub(crate) async fn check(cluster: &Rc<Cluster>, began_ms: u64) {
    let (mut random, ended_ms) = (Random::from_state(cluster.scenario.seed), timeline::now().ms);
    let stamps =
        Vec::from_iter((0..MOMENTS).map(|_| Stamp::end_of(START_MS + random.within(began_ms..=ended_ms))));
    if cluster.tables.iter().any(|table| !table.is_in_service.get() || table.placements.borrow().len() > 1) {
        // The alarm need not clear, or a table may still be moving to another series.
        return;
    }
    await_no_alarm(cluster).await;
    let tables = cluster.tables.iter().filter(|table| !table.is_eventual());
    let tables =
        Vec::from_iter(tables.map(|table| (table, table.home().unwrap_or_else(|| cluster.member(0)))));
    let mut present = BTreeMap::new();
    for (table, via) in &tables {
        let current = async |_, table: std::sync::Arc<mnemon_table::Table>| Period::current(&table).await;
        if let Ok(period) = embedded::call(&cluster.nodes[*via].machine, &table.name, current).await {
            present.insert((*via, &table.name), period.closed);
        }
    }
    sleep(LAG).await;
    let mut wanted = Vec::new();
    for via in BTreeSet::from_iter(tables.iter().map(|(_, via)| *via)) {
        wanted.extend(stamps.iter().map(|stamp| (via, *stamp, None)));
    }
    wanted.splice(..0, present.iter().map(|((via, table), stamp)| (*via, *stamp, Some(table.as_str()))));
    let mut live = Vec::new();
    for (via, stamp, table) in &wanted {
        live.push(read(cluster, *via, *stamp, *table).await.ok());
    }
    for (table, via) in &tables {
        let _ = command(cluster, *via, None, &format!("T.HISTORY {} OFF", table.name)).await;
    }
    let mut periods = Vec::new();
    for ((via, stamp, table), live) in wanted.into_iter().zip(live) {
        let is_listed = |&(node, first, last): &(usize, u64, u64)| {
            node == via && first < stamp.time_ms() && stamp.time_ms() < last
        };
        match read(cluster, via, stamp, table).await {
            Ok(archived) => {
                let listed = archived.plan.tables.iter().flat_map(|table| &table.periods);
                periods.extend(listed.map(|(first, last)| (via, *first, *last)));
                live.iter().for_each(|live| compare(live, &archived, stamp));
                audit(cluster, &archived);
            }
            Err(cause) if table.is_some() || periods.iter().any(is_listed) && !may_lose_files(cluster) => {
                Invariant::Archive
                    .violated(None, format!("{table:?} cannot be restored at {stamp:?}: {cause}"));
            }
            Err(_) => {}
        }
    }
}

async fn await_no_alarm(cluster: &Cluster) {
    let began_ms = timeline::now().ms;
    let mut raised_ms = began_ms;
    while timeline::now().ms < raised_ms + ALARM_WITHIN_MS {
        sleep(Duration::from_secs(3)).await;
        if let Some((_, alarm)) = find_alarm(cluster, |alarm| alarm.name == "archive").await {
            raised_ms = timeline::now().ms;
            if raised_ms > began_ms + CLEARS_WITHIN_MS {
                Invariant::Archive.violated(None, format!("the alarm does not clear: {alarm:?}"));
            }
        }
    }
}

/// Each machine has its own backup directory.
fn may_lose_files(cluster: &Cluster) -> bool {
    let loses_disk = |fault: &Fault| matches!(fault, Fault::WipedDisk | Fault::FlippedBit { .. });
    cluster.scenario.faults.iter().any(|planned| loses_disk(&planned.fault))
        || cluster.scenario.operations.iter().any(|planned| planned.operation.removes_a_disk())
}

async fn read(cluster: &Cluster, via: usize, stamp: Stamp, table: Option<&str>) -> Result<Past, Failure> {
    let moment = json!({"at": stamp.0.to_string(), "tables": table.map(|table| [table])});
    let plan = job_result(cluster, via, "/api/v1/past-backups", &moment).await?;
    let plan: PastBackup = serde_json::from_value(plan).expect("the job has this result");
    let file =
        cluster.nodes[via].machine.disk.read(Path::new(&format!("/data/backups/{}.backup", plan.name)));
    let mut reader =
        BackupReader::open(&plan.name, file.map_err(Failure::unanswered)?).expect("the backup is intact");
    let (mut rows, mut table) = (BTreeMap::<_, BTreeMap<_, _>>::new(), String::new());
    while let Some(part) = reader.next_part().expect("the backup is intact") {
        match part {
            Part::Table(backed) => backed.name().clone_into(&mut table),
            Part::Rows(block) => {
                for row in block.rows().map(|row| row.expect("the backup is intact")) {
                    let known = rows.entry(table.clone()).or_default().insert(row.key().to_vec(), row);
                    assert!(known.is_none(), "{} has a row of {table} twice", plan.name);
                }
            }
            Part::TableEnd { .. } => drop(rows.entry(table.clone()).or_default()),
        }
    }
    Ok(Past { plan, rows })
}

/// A backup leaves out the expired rows that a history still has, so rows with a TTL need not be in both.
fn compare(live: &Past, archived: &Past, stamp: Stamp) {
    for table in live.plan.tables.iter().filter(|table| table.archive.is_none()).map(|table| &table.name) {
        let (Some(live), Some(archived)) = (live.rows.get(table), archived.rows.get(table)) else { continue };
        timeline::reach("a table is restored from the archive".to_owned());
        for (key, _) in live.iter().filter(|(_, row)| row.expires_at().is_none()).chain(archived) {
            let (live, archived) = (live.get(key), archived.get(key));
            if !is_same(live, archived) {
                let message = format!(
                    "at {stamp:?}, the history of {table} has {live:?}, but the archive {archived:?}"
                );
                Invariant::Archive.violated(None, message);
            }
        }
    }
}

fn audit(cluster: &Cluster, past: &Past) {
    let mut banks = BTreeMap::<Bank, Balances>::new();
    let rows_of = |table: usize| past.rows.get(&cluster.tables[table].name);
    for (index, table) in cluster.tables.iter().enumerate() {
        let rows = rows_of(index).into_iter().flat_map(BTreeMap::values);
        for (bank, account, amount) in rows.filter_map(|row| balance(table.database().is_some(), index, row))
        {
            banks.entry(bank).or_default()[account] = amount;
        }
    }
    banks.retain(|bank, _| bank.tables.iter().all(|(table, _)| rows_of(*table).is_some()));
    for (bank, balances) in banks {
        timeline::reach("audit of the archive".to_owned());
        let (auditor, start, end) = (past.plan.name.clone(), Moment::default(), timeline::now());
        cluster.history.audits.borrow_mut().push(Audit { bank, auditor, balances, start, end });
    }
}
