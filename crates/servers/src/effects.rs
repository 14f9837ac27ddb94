//! Performs external effects after their commit.
//!
//! A node first postpones the entry for as long as the effect may take, so that normally only one node performs it. If
//! that node fails, the entry becomes due again.

use std::time::Duration;

use mnemon::Transaction;
use mnemon::otp::ExitReason;

use crate::behaviour::{Fault, guarded};
use crate::dead_letters::record_failure;
use crate::host::Host;
use crate::inbox::Entry;

/// The time that is allowed for recording the result of an effect.
const RECORDING_TIME: Duration = Duration::from_secs(5);

pub(crate) async fn run(host: &Host, entry: Entry) -> ExitReason {
    let effect = match host.behaviour.effect(&entry.payload, entry.id.name()) {
        Ok(effect) => effect,
        Err(fault) => {
            host.report_stuck(&fault.to_string());
            return ExitReason::Normal;
        }
    };
    let (service, id, outbox) = (&*host.service, &entry.id, &host.service.tables.outbox);
    let claim = |transaction: Transaction| async move {
        let due = transaction.get(outbox, id).await?.filter(|entry| entry.due_ms <= service.now_ms());
        let Some(entry) = due else { return Ok::<_, mnemon::Error>(None) };
        let due_ms = service.ms_after(service.settings.handler_timeout.saturating_add(RECORDING_TIME));
        transaction.write(outbox, &Entry { due_ms, ..entry }).await.map(|()| Some(due_ms))
    };
    let Ok(Some(claimed_ms)) = service.node.transaction(claim).await else { return ExitReason::Normal };
    let result = &guarded(service.settings.handler_timeout, effect).await;
    let record = |transaction: Transaction| async move {
        let Err(fault) = result else { return transaction.remove(outbox, id).await };
        match transaction.get(outbox, id).await?.filter(|entry| entry.due_ms == claimed_ms) {
            Some(entry) => record_failure(service, &transaction, entry, fault.to_string()).await.map(drop),
            None => Ok(()),
        }
    };
    if let Err(error) = service.node.transaction(record).await {
        tracing::warn!(servers = service.name, %error, "cannot record the result of an effect; it will run again");
    }
    match result {
        Err(Fault::Panicked(reason)) => reason.clone(),
        _ => ExitReason::Normal,
    }
}
