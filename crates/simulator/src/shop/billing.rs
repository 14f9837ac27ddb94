//! The customers and the operator of the accounts. The checks are in `invariants/billing.rs`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mnemon_testkit::Random;
use serde_json::json;
use tokio::time::sleep;

use super::accounts::{Accounts, CRASHES, New, Way};
use super::in_process;
use super::program::Shop;
use crate::cluster::{Cluster, POLL};
use crate::machine;
use crate::operations::backups::job;
use crate::timeline::{self, note};

const TABLES: [&str; 5] =
    ["accounts", "accounts_inbox", "accounts_outbox", "accounts_replies", "accounts_dead_letters"];

/// A payment, and what its customer has learned about it.
#[derive(Debug)]
pub(crate) struct Bill {
    pub(crate) payment: New,
    pub(crate) way: Way,
    /// The start and end of each acknowledged try.
    pub(crate) acknowledged_ms: Vec<(u64, u64)>,
}

/// Submits payments, and repeats earlier ones, until `is_over`.
pub(super) async fn run_customer(cluster: Rc<Cluster>, is_over: Rc<Cell<bool>>) -> Vec<Bill> {
    let mut random = Random::from_state(cluster.scenario.seed ^ (cluster.history.new_value() << 32));
    let (mut bills, mut fatal_left) =
        (Vec::<Bill>::new(), cluster.scenario.settings.billing.map_or(0, |of| of.fatal));
    while !is_over.get() {
        cluster.think(Duration::from_millis(random.within(1..=cluster.scenario.settings.think_ms))).await;
        let node = cluster.running_member(random.below(5) as usize);
        let is_new = in_process(&cluster, node, async |shop| matches!(shop.accounts, Some(Accounts::New(_))));
        let Some(is_new) = is_new.await.flatten() else { continue };
        let mut place = random.below(3 * bills.len() as u64 + 1) as usize;
        if bills.get(place).is_none_or(|bill| bill.payment.has_coupon && !is_new) {
            let way = if fatal_left > 0 && random.chance(30) {
                fatal_left -= 1;
                Way::Fatal { is_effect: random.chance(30) }
            } else {
                random.pick(&[Way::Call, Way::CallForTimer, Way::Send, Way::SendWithDelay])
            };
            let payment = New { id: cluster.history.new_value(), has_coupon: is_new && random.chance(70) };
            place = bills.len();
            bills.push(Bill { payment, way, acknowledged_ms: Vec::new() });
        }
        let (bill, start_ms) = (&mut bills[place], timeline::now().ms);
        let (payment, way) = (bill.payment, bill.way);
        // A process never returns to the old release.
        let submit = async move |Shop { accounts, .. }| Some(accounts?.submit(payment, way).await);
        match in_process(&cluster, node, submit).await.flatten().flatten() {
            Some(Ok(())) => bill.acknowledged_ms.push((start_ms, timeline::now().ms)),
            Some(Err(error)) => {
                assert!(!matches!(error, mnemon_servers::Error::KeyReused { .. }), "{bill:?}: {error}")
            }
            None => {}
        }
    }
    bills
}

/// Kills each process in which fatal work runs.
pub(super) async fn kill_on_fatal_work(cluster: Rc<Cluster>) {
    let mut seen = 0;
    loop {
        sleep(Duration::from_millis(1)).await;
        let names = CRASHES.lock()[seen..].to_vec();
        seen += names.len();
        for node in (0..cluster.nodes.len()).filter(|node| names.contains(&machine::name(*node))) {
            note(&machine::name(node), "fatal work ends the process");
            timeline::reach("fatal work".to_owned());
            cluster.calm.outages.begin();
            cluster.kill(node);
            cluster.calm.outages.end();
        }
    }
}

/// Backs up the accounts, and restores them a little later. Returns the period whose changes may be lost.
pub(super) async fn restore(cluster: Rc<Cluster>) -> Option<(u64, u64)> {
    let after_ms = cluster.scenario.settings.billing?.restore_after_ms?;
    // The backup must have the schedules.
    while in_process(&cluster, cluster.running_member(0), async |_| ()).await.is_none() {
        sleep(POLL).await;
    }
    sleep(Duration::from_millis(after_ms)).await;
    let (via, start_ms) = (cluster.running_member(0), timeline::now().ms);
    job(&cluster, via, "/api/v1/backups", &json!({"name": "night", "tables": TABLES})).await.ok()?;
    sleep(Duration::from_secs(3)).await;
    let done =
        job(&cluster, via, "/api/v1/backups/night/restore", &json!({"plan": {"default": "clear"}})).await;
    timeline::with_report(|report| report.count("restore of servers", done.is_ok()));
    note("operator", format_args!("the restore of the accounts ends: {done:?}"));
    Some((start_ms, if done.is_ok() { timeline::now().ms } else { u64::MAX }))
}
