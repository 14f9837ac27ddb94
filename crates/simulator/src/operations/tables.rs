//! Operations that create, drop, clear, move and rewrite tables.

use std::rc::Rc;
use std::time::Duration;

use super::{Done, TableOperation, backups, command, skipped};
use crate::client::http;
use crate::cluster::Cluster;
use crate::machine;
use crate::scenario::{Copies, Placement, Storage};
use crate::tables::{Effect, REPLICATED_WITHIN_MS, Table};
use crate::timeline::{self, Moment};
use crate::workloads::{ATTRIBUTES, Workload};

/// `T.COPY` replies after ten seconds even if the new replica does not have the rows yet.
const COPY_CONFIRMED_WITHIN_MS: u64 = 9_000;

pub(super) async fn run(
    cluster: &Rc<Cluster>,
    table: &Table,
    operation: &TableOperation,
    via: usize,
) -> Done {
    let (name, now) = (&table.name, table.placement());
    let (via, members) = (table.home().unwrap_or(via), cluster.members());
    cluster.coordinator.set(via);
    let whole = |copies| Placement { copies, partitions: None, ..now.clone() }.resolve(&members);
    let place = async |to: Placement| {
        change(cluster, table, via, &format!("T.PLACE {name} {}", to.layout()), to).await
    };
    match operation {
        TableOperation::Recreate(placement) => {
            recreate(cluster, table, placement.resolve(&members), via).await
        }
        _ if !table.is_in_service.get() => skipped("the table is not in service"),
        TableOperation::Place(copies @ Copies::Mixed(_)) => {
            let to = whole(copies.clone());
            change(cluster, table, via, &format!("T.PLACE {name} {to}"), to).await
        }
        TableOperation::Place(copies) => place(whole(copies.clone())).await,
        TableOperation::Partition { partitions, copies } => {
            place(Placement { partitions: Some(*partitions), ..whole(Copies::Count(*copies)) }).await
        }
        TableOperation::AddCopy(to) => {
            if now.replicas(members.len()) == members.len() {
                change_copies(cluster, table, via, Some(*to), None).await?;
            }
            change_copies(cluster, table, via, None, Some(*to)).await
        }
        TableOperation::DropCopy(from) => change_copies(cluster, table, via, Some(*from), None).await,
        TableOperation::MoveCopy(from, to) => {
            change_copies(cluster, table, via, Some(*from), Some(*to)).await
        }
        TableOperation::ChangeSetting(setting) => super::settings::change(cluster, name, *setting, via).await,
        TableOperation::Transform => super::transforms::add_attribute(cluster, table, via).await,
        TableOperation::ChangeStorage(storage) => {
            let to = now.with_storage(*storage);
            change(cluster, table, via, &format!("T.STORAGE {name} {storage}"), to).await
        }
        TableOperation::Clear => {
            let clear =
                if table.database().is_some() { "FLUSHDB".to_owned() } else { format!("T.CLEAR {name}") };
            let start = timeline::now();
            let done = command(cluster, via, table.database(), &clear).await;
            note_reset(cluster, table, start, &done, Effect::Removed).await;
            done
        }
        TableOperation::Restore { recreate } => {
            backups::back_up_and_restore(cluster, table, via, *recreate).await
        }
    }
}

/// Creates a table, or places a database, with its most recently requested placement.
pub(crate) async fn create(cluster: &Rc<Cluster>, table: &Table, via: usize) -> Done {
    let (name, placement) = (&table.name, table.placement());
    let has_tickets = cluster.scenario.workloads.contains(&Workload::Tickets);
    let text = match (table.database(), &placement) {
        (None, Placement { is_eventual: false, .. }) if has_tickets => {
            format!("T.CREATE {name} ATTRS {ATTRIBUTES} UNIQUE ticket {placement}")
        }
        (None, _) => format!("T.CREATE {name} ATTRS {ATTRIBUTES} {placement}"),
        (_, Placement { copies: Copies::Local(_), .. }) => return Ok(()),
        (_, Placement { partitions: None, is_eventual: true, .. }) => {
            format!("T.PLACE {name} CONSISTENCY eventual")
        }
        _ => format!("T.PLACE {name} {placement}"),
    };
    let mut done = command(cluster, table.home().unwrap_or(via), None, &text).await;
    // A database must be placed by one of the nodes that will store it, which the product chooses.
    for via in cluster.members().into_iter().filter(|_| table.database().is_some()) {
        if done.as_ref().is_err_and(|failure| failure.code == "ERR") {
            done = command(cluster, via, None, &text).await;
        }
    }
    done
}

/// Drops a table and creates it with a placement. If that fails halfway, the table is out of service.
pub(crate) async fn recreate(cluster: &Rc<Cluster>, table: &Table, placement: Placement, via: usize) -> Done {
    let start = timeline::now();
    table.is_replaced.set(true);
    table.drops.update(|drops| drops + 1);
    let dropped = command(cluster, via, None, &format!("T.DROP {}", table.name)).await;
    table.is_replaced.set(false);
    match dropped {
        Ok(()) => {}
        Err(failure) if failure.code == "NOTABLE" && !table.is_in_service.get() => {}
        Err(failure) => {
            if failure.is_unknown() {
                table.abandon(start);
            }
            return Err(failure);
        }
    }
    let was_eventual = table.is_eventual();
    table.placements.take();
    table.expect_placement(placement);
    table.reset(start, timeline::now(), Effect::Removed);
    if was_eventual {
        // A node that has not applied the drop still accepts writes to the old table.
        table.distrust(start);
    }
    table.is_in_service.set(true);
    table.is_replaced.set(true);
    let created = create(cluster, table, via).await;
    table.is_replaced.set(false);
    created.inspect_err(|_| table.abandon(timeline::now()))
}

/// Records the effect of a command that resets a table.
pub(super) async fn note_reset(cluster: &Cluster, table: &Table, start: Moment, done: &Done, effect: Effect) {
    match done {
        Err(failure) if failure.is_unknown() => table.distrust(start),
        Err(_) => {}
        Ok(()) if !table.is_eventual() => table.reset(start, timeline::now(), effect),
        Ok(()) => {
            // Eventual writes are ordered by timestamps, which are only as accurate as the clocks.
            tokio::time::sleep(Duration::from_millis(REPLICATED_WITHIN_MS)).await;
            let start = Moment::at(start.ms.saturating_sub(REPLICATED_WITHIN_MS));
            if cluster.calm.is_calm() && !cluster.calm.has_clock_jumped.get() {
                table.reset(start, timeline::now(), effect);
            } else {
                table.distrust(start);
            }
        }
    }
}

/// Sends a command that changes the placement of a table, but not its rows.
async fn change(cluster: &Rc<Cluster>, table: &Table, via: usize, text: &str, to: Placement) -> Done {
    let (start, is_certain) = (timeline::now(), table.placements.borrow().len() == 1);
    if !is_certain && to.storage.is_on_disc() && !to.is_mixed() {
        // `to` has inherited one of the storage types that the table may have.
        let in_ram = table.placements.borrow().iter().any(|placement| placement.storage == Storage::Ram);
        table
            .placements
            .borrow_mut()
            .extend(in_ram.then(|| Placement { storage: Storage::Ram, ..to.clone() }));
    }
    table.expect_placement(to);
    let done = command(cluster, via, None, text).await;
    let mut placements = table.placements.borrow_mut();
    match &done {
        Ok(()) if is_certain && timeline::now().ms - start.ms < COPY_CONFIRMED_WITHIN_MS => {
            drop(placements.remove(0))
        }
        Ok(()) => placements.retain(|placement| {
            !matches!(placement.copies, Copies::Local(_)) || text.starts_with("T.STORAGE")
        }),
        Err(failure) if !failure.is_unknown() => drop(placements.pop()),
        Err(_) => {}
    }
    done
}

/// Drops the replica at a position among the holders, adds one at a position among the other members, or both.
async fn change_copies(
    cluster: &Rc<Cluster>,
    table: &Table,
    via: usize,
    from: Option<usize>,
    to: Option<usize>,
) -> Done {
    let replicas = http::replicas(cluster, via, &table.name).await?;
    let holds = |node: &usize| replicas.iter().any(|replica| replica.node == machine::name(*node));
    let (mut holders, others): (Vec<usize>, Vec<usize>) = cluster.members().into_iter().partition(holds);
    if (to.is_some() && others.is_empty()) || holders.len() <= usize::from(to.is_none()) {
        return skipped("no node qualifies");
    }
    let mixed = match &table.placements.borrow()[..] {
        [Placement { copies: Copies::Mixed(known), .. }]
            if known.len() == holders.len() && known.keys().all(holds) =>
        {
            Some(known.clone())
        }
        possible if possible.iter().any(Placement::is_mixed) => {
            return skipped("the storage of a replica is unknown");
        }
        _ => None,
    };
    let from = from.map(|position| holders.remove(position % holders.len()));
    let to = to.map(|position| others[position % others.len()]);
    holders.extend(to);
    let verb = match (from, to) {
        (Some(_), Some(_)) => "MOVE",
        (Some(_), None) => "DROP",
        (None, _) => "ADD",
    };
    let nodes: Vec<String> = from.into_iter().chain(to).map(machine::name).collect();
    let text = format!("T.COPY {verb} {} {}", table.name, nodes.join(" "));
    let after = match mixed {
        Some(mut replicas) => {
            let moved = from.and_then(|from| replicas.remove(&from));
            replicas.extend(to.map(|to| (to, moved.unwrap_or(Storage::Disc))));
            Placement::mixed(replicas)
        }
        None => Placement { copies: Copies::Named(holders), ..table.placement() },
    };
    change(cluster, table, via, &text, after).await
}
