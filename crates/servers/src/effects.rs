//! Performs external effects after their commit.
//!
//! A node first postpones the entry for as long as the effect may take, so that normally only one node performs it. If
//! that node fails, the entry becomes due again.

use std::time::Duration;

use mnemon::otp::ExitReason;
use mnemon::servers_support::WorkKind;
use mnemon::{Term, Transaction};

use crate::crashes::{self, Verdict};
use crate::dead_letters::record_failure;
use crate::entry::Entry;
use crate::fault::{Fault, guarded};
use crate::host::Host;
use crate::ids;
use crate::mailbox::Mailbox;
use crate::service::Service;

/// The time that is allowed for recording the result of an effect.
pub(crate) const RECORDING_TIME: Duration = Duration::from_secs(5);
/// How long an effect may continue after a shutdown has begun. A node waits 30 seconds for its program's processes.
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_secs(20);

/// `shutdown` completes when the process is asked to exit.
pub(crate) async fn run(host: &Host, offered: Entry, shutdown: impl Future<Output = ()>) -> ExitReason {
    let (service, id, mut shutdown) = (&*host.service, offered.stable_id(), std::pin::pin!(shutdown));
    let _activity = service.activity();
    let effect = match host.behaviour.effect(&offered.payload, &id) {
        Ok(effect) => effect,
        Err(fault) => {
            host.waits.report(&fault);
            return ExitReason::Normal;
        }
    };
    let alone = match crashes::verdict(service, &offered) {
        Verdict::Alone => tokio::select! {
            alone = service.run_alone(&offered.id) => Some(alone),
            () = &mut shutdown => return ExitReason::Shutdown,
        },
        _ => None,
    };
    let Ok(Some(claimed)) = claim(host, &offered, alone.is_some()).await else { return ExitReason::Normal };
    let grace = async {
        shutdown.await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    let result = tokio::select! {
        result = guarded("effect_timeout", service.settings.effect_timeout(), effect) => Some(result),
        () = grace => None,
    };
    if let Err(error) = record(host, &claimed, result.as_ref()).await {
        tracing::warn!(servers = service.name, %error, "cannot record the result of an effect; it will run again");
    }
    match result {
        Some(Err(Fault::Panicked(reason))) => reason,
        _ => ExitReason::Normal,
    }
}

/// Returns the postponed entry if this process may perform it.
async fn claim(host: &Host, offered: &Entry, is_alone: bool) -> Result<Option<Entry>, mnemon::Error> {
    let (service, outbox) = (&*host.service, &host.service.tables.outbox);
    let claim = |transaction: Transaction| async move {
        let due =
            transaction.get(outbox, &offered.id).await?.filter(|entry| entry.due_ms <= service.now_ms());
        let Some(entry) = due else { return Ok::<_, mnemon::Error>((None, None)) };
        match crashes::verdict(service, &entry) {
            Verdict::Never => Ok((None, Some(crashes::set_aside(host, &transaction, entry).await?))),
            Verdict::Alone if !is_alone => Ok((None, None)),
            _ => {
                let due_ms =
                    service.ms_after(service.settings.effect_timeout().saturating_add(RECORDING_TIME));
                let claimed = crashes::with_run(service, entry.postponed(due_ms), is_alone);
                transaction.write(outbox, &claimed).await.map(|()| (Some(claimed), None))
            }
        }
    };
    let (claimed, failure) = service.node.transaction(claim).await?;
    failure.inspect(|failure| failure.report(service));
    Ok(claimed)
}

/// Without a `result`, the effect was cancelled, and is handed over to another node.
async fn record(
    host: &Host,
    claimed: &Entry,
    result: Option<&Result<Option<Term>, Fault>>,
) -> Result<(), mnemon::Error> {
    let (service, id, outbox) = (&*host.service, &claimed.id, &host.service.tables.outbox);
    let record = |transaction: Transaction| async move {
        let Some(mut entry) = transaction.get(outbox, id).await? else { return Ok(None) };
        match result {
            Some(Ok(message)) => {
                transaction.remove(outbox, id).await?;
                if let Some(message) = message {
                    deliver(service, &transaction, &entry, message.clone()).await?;
                }
            }
            // Another node has claimed it since.
            _ if entry.due_ms != claimed.due_ms => {}
            Some(Err(fault)) => return record_failure(host, &transaction, entry, fault).await.map(Some),
            None => {
                entry.runs.retain(|run| run.0 != service.session);
                transaction.write(outbox, &entry.postponed(0)).await?;
            }
        }
        Ok(None)
    };
    service.node.transaction(record).await?.inspect(|failure| failure.report(service));
    if let Some(Ok(_)) = result {
        service.count_success(WorkKind::Effect, claimed.since_ms);
    }
    Ok(())
}

/// Sends an effect's server the message that reports its outcome. That cannot wait for room, because the effect is over.
pub(crate) async fn deliver(
    service: &Service,
    transaction: &Transaction,
    effect: &Entry,
    message: Term,
) -> Result<(), mnemon::Error> {
    let id = ids::derive([&effect.stable_id().as_str().into()]);
    Mailbox { service, key: effect.id.key(), transaction }.append(message, id, service.now_ms()).await
}
