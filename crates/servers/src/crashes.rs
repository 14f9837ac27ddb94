//! Finds the work that ends the program's process, and sets it aside.
//!
//! Such a run commits nothing, so it must be recorded before it starts. An effect's claim does that anyway. For messages and
//! timers, it takes a commit, and is done only for those that were due when a node started or was lost (`routing::Owners`).
//!
//! A recorded run is *dead* once its session no longer runs the servers. Many entries run at once, so a dead run proves
//! nothing. The entry then runs alone, and only the deaths of such runs count against it.

use mnemon::Transaction;

use crate::dead_letters::{Failure, record_failure};
use crate::entry::{Entry, EntryId, Run};
use crate::fault::Fault;
use crate::host::Host;
use crate::service::Service;
use crate::{routing, timers};

/// How often an entry may end the process while it runs alone, however many attempts it has left.
const CRASHES_MAX: usize = 3;
/// A record rewrites whole rows, and ends after this many bytes.
const RECORD_BYTES: usize = 1 << 20;

/// How an entry may run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    WithOthers,
    Alone,
    Never,
}

pub(crate) fn verdict(service: &Service, entry: &Entry) -> Verdict {
    let dead =
        Vec::from_iter(entry.runs.iter().filter(|Run(session, _)| !routing::is_alive(service, session)));
    let crashes = dead.iter().filter(|Run(_, was_alone)| *was_alone).count();
    let attempts_left = service.settings.retries_of(&entry.id).attempts.saturating_sub(entry.failures);
    // The first death of a message's run is not recorded.
    let deaths = dead.len() + usize::from(!entry.id.is_effect());
    if crashes >= (attempts_left as usize).clamp(1, CRASHES_MAX) {
        Verdict::Never
    } else if deaths >= 2 {
        Verdict::Alone
    } else {
        Verdict::WithOthers
    }
}

/// Returns the entry with a run of this session.
pub(crate) fn with_run(service: &Service, mut entry: Entry, is_alone: bool) -> Entry {
    entry.runs.retain(|run| run.0 != service.session);
    entry.runs.push(Run(service.session.clone(), is_alone));
    entry
}

pub(crate) async fn set_aside(
    host: &Host,
    transaction: &Transaction,
    entry: Entry,
) -> Result<Failure, mnemon::Error> {
    let cause =
        "the program has died whenever this ran, as after a stack overflow, an abort or a lack of memory";
    record_failure(host, transaction, entry, &Fault::Permanent(cause.to_owned())).await
}

/// Records a run for some of the first of these inbox entries, and returns how many may now be handled. If none may,
/// the first must run alone.
pub(crate) async fn record(host: &Host, ids: &[EntryId], is_alone: bool) -> Result<usize, mnemon::Error> {
    let (service, inbox) = (&*host.service, &host.service.tables.inbox);
    let record = |transaction: Transaction| async move {
        let (mut admitted, mut failures) = (0, Vec::new());
        let mut bytes = 0;
        for id in ids {
            if bytes > RECORD_BYTES {
                break;
            }
            let can_run = |entry: &Entry| {
                entry.due_ms <= service.now_ms()
                    && host.behaviour.check(entry.content()).is_ok()
                    && timers::successor(service, entry).is_ok()
            };
            if let Some(entry) = transaction.get(inbox, id).await?.filter(can_run) {
                bytes += mnemon::term::to_record(&entry)?.as_bytes().len();
                match verdict(service, &entry) {
                    Verdict::Never => failures.push(set_aside(host, &transaction, entry).await?),
                    Verdict::Alone if !is_alone => break,
                    _ => transaction.write(inbox, &with_run(service, entry, is_alone)).await?,
                }
            }
            admitted += 1;
        }
        Ok::<_, mnemon::Error>((admitted, failures))
    };
    let (admitted, failures) = match service.node.transaction(record).await {
        // Handling the entries is what frees their memory, and a row of the largest size has no room for a record.
        Err(mnemon::Error::OutOfMemory(_) | mnemon::Error::TooLarge { .. }) => return Ok(1),
        recorded => recorded?,
    };
    failures.iter().for_each(|failure| failure.report(service));
    Ok(admitted)
}

/// Removes this session's runs that have ended without an outcome, so that they are not taken for deaths later.
pub(crate) async fn release(service: &Service, ids: &[EntryId]) {
    let release = |transaction: Transaction| async move {
        for id in ids {
            if let Some(mut entry) = transaction.get(&service.tables.inbox, id).await?
                && entry.runs.extract_if(.., |run| run.0 == service.session).count() > 0
            {
                transaction.write(&service.tables.inbox, &entry).await?;
            }
        }
        Ok::<_, mnemon::Error>(())
    };
    if let Err(error) = service.node.transaction(release).await {
        tracing::debug!(servers = service.name, %error, "cannot release the recorded attempts");
    }
}
