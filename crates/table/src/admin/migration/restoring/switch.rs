//! Fences the tables of a restore, and switches them together.

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_store::two_phase::{Claim, Claims, TransactionId};
use mnemon_store::{Check, SchemaChange, StoreError, TableId};

use super::replacement::Replacement;
use crate::admin::Admin;
use crate::admin::migration::staging::aborted;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::Request;
use crate::transaction::cross_group::{Coordinator, RowLock};

/// The number of tables that are fenced concurrently. The log keeps the outcomes of only a few ended jobs.
const CONCURRENT_FENCES: usize = 32;
/// How often the tables' locks are requested again after other transactions have held them too long.
const LOCK_RETRIES: u32 = 5;
/// The schema lock admits one local switch at a time.
const LOCAL_SWITCH: TransactionId = TransactionId { coordinator: 0, number: 0 };

/// Switches replicated tables, and adds their names to `done`.
pub(super) async fn replicated<'a>(
    admin: &'a Admin,
    mut tables: Vec<&mut Replacement<'a>>,
    done: &mut Vec<String>,
) -> Result<(), TableError> {
    let is_joint = tables.len() > 1 && can_switch_jointly(admin).await?;
    for table in &mut tables {
        table.await_quorum(admin).await?;
    }
    fence_all(admin, &mut tables).await?;
    if !is_joint {
        for table in &mut tables {
            table.switch(admin).await?;
            done.push(table.schema.name().to_owned());
        }
    } else {
        let (mut checks, mut staged) = (Vec::new(), Vec::new());
        for table in &mut tables {
            checks.push(table.successor().await?);
            staged.extend(table.is_staged().then(|| table.schema.name().to_owned()));
        }
        commit(admin, &staged, checks).await?;
        done.extend(tables.iter().map(|table| table.schema.name().to_owned()));
        for name in &staged {
            // The periodic cleanup repeats this if it fails.
            if let Ok(table) = admin.directory.get(name) {
                drop(table.ask(Request::SettleStaging).await);
            }
        }
    }
    for table in &mut tables {
        let name = table.schema.name().to_owned();
        admin.refresh_schema(&name).await;
    }
    Ok(())
}

async fn can_switch_jointly(admin: &Admin) -> Result<bool, TableError> {
    match admin.router.require_level(FormatLevel::SAFE_DEFAULTS).await {
        Err(TableError::NeedsUpgrade { .. }) => Ok(false),
        required => required.map(|()| true).map_err(TableError::before_switch),
    }
}

async fn fence_all<'a>(admin: &'a Admin, tables: &mut [&mut Replacement<'a>]) -> Result<(), TableError> {
    for tables in tables.chunks_mut(CONCURRENT_FENCES) {
        let mut fences = Vec::new();
        for table in tables {
            fences.push(table.fence(admin));
        }
        TableError::first_of(join_all(fences).await)?;
    }
    Ok(())
}

/// Runs the two-phase commit. It locks the staged tables first, because a conflict would discard their successors.
async fn commit(admin: &Admin, staged: &[String], checks: Vec<Check<'static>>) -> Result<(), TableError> {
    let catalog = admin.router.catalog().ok_or(StoreError::Closed)?;
    let locks = Vec::from_iter(staged.iter().map(|name| RowLock::exclusive(Destination::whole(name))));
    let mut retries = 0..LOCK_RETRIES;
    let committed = loop {
        match Coordinator::lock(catalog.clone(), locks.clone()).await {
            Ok(coordinator) => break coordinator.commit_switch(checks).await,
            Err(TableError::Conflict) if retries.next().is_some() => {}
            Err(cause) => break Err(cause),
        }
    };
    committed.map_err(|cause| if matches!(cause, TableError::Conflict) { aborted() } else { cause })
}

/// Switches local tables, and adds their names to `done`.
pub(super) async fn local<'a>(
    admin: &'a Admin,
    mut tables: Vec<&mut Replacement<'a>>,
    done: &mut Vec<String>,
) -> Result<(), TableError> {
    if tables.is_empty() {
        return Ok(());
    }
    fence_all(admin, &mut tables).await?;
    switch_fenced(admin, &mut tables, done)?;
    admin.local.own_is_synced().await
}

fn switch_fenced(
    admin: &Admin,
    tables: &mut [&mut Replacement<'_>],
    done: &mut Vec<String>,
) -> Result<(), TableError> {
    let ids = |table: &mut &mut Replacement<'_>| {
        [Some(table.table().id()), table.load().map(|load| load.table().id())]
    };
    let claims: Claims =
        tables.iter_mut().flat_map(ids).flatten().map(|id| Claim::new(id, None, true)).collect();
    // A node that may still be rolled back must not log an entry for several tables.
    let is_joint = !admin.directory().awaits_groups() && admin.router.has_level(FormatLevel::SAFE_DEFAULTS);
    let (store, per_entry) = (admin.local.store(), if is_joint { tables.len() } else { 1 });
    store.switching(LOCAL_SWITCH, 0, &claims, || {
        for tables in tables.chunks_mut(per_entry) {
            let (changes, swaps) = steps(tables)?;
            store.switch(&changes, &swaps)?;
            for table in tables {
                table.take_effect();
                done.push(table.schema.name().to_owned());
            }
        }
        Ok(())
    })
}

/// A database and its spare.
type Swap = (TableId, TableId);

fn steps(tables: &mut [&mut Replacement<'_>]) -> Result<(Vec<SchemaChange>, Vec<Swap>), TableError> {
    let (mut changes, mut swaps) = (Vec::new(), Vec::new());
    for table in tables {
        let old = table.table().id();
        let load = table.load().ok_or_else(aborted)?;
        match load.announce()? {
            Some(change) => changes.push(change),
            None => swaps.push((old, load.table().id())),
        }
    }
    Ok((changes, swaps))
}
