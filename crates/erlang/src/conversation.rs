//! Tasks that send records to a client in batches, and wait for its response to each.
//!
//! The request that starts a task, and each `{continue, Id, Response}`, returns `{ok, Records}` or the task's result.
//!
//! Invariant: the number of tasks is bounded, and a task's wait fails if its client stays silent.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_term::{RecordRef, Term};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::answer::{self, Answer, ErrorReply};
use crate::reason::Reason;
use crate::transaction::incremental::parse_id;

const MAX_CONVERSATIONS: usize = 32;
const IDLE_LIMIT: Duration = Duration::from_secs(20);
/// A batch takes no further records once it has this size.
const BATCH_BYTES: usize = 1 << 20;

type Batch = (Answer, oneshot::Sender<Term>);

/// A task's connection to its client.
pub(crate) struct Partner(mpsc::Sender<Batch>);

impl Partner {
    /// Sends as many of the records as fit in a batch. Returns their number, and the client's response.
    pub(crate) async fn exchange(
        &self,
        table: &str,
        records: &[RecordRef<'_>],
    ) -> Result<(usize, Term), ErrorReply> {
        let mut bytes = 0;
        let fits = |record: &&RecordRef<'_>| {
            let before = bytes;
            bytes += record.as_bytes().len();
            before < BATCH_BYTES
        };
        let batch = &records[..records.iter().take_while(fits).count()];
        let encoded = answer::list(batch, usize::MAX, |record, out| answer::record(table, *record, out))?;
        let (respond, response) = oneshot::channel();
        drop(self.0.send((Answer::encoded(&encoded), respond)).await);
        Ok((batch.len(), response.await.map_err(|_| ended())?))
    }
}

struct Running {
    batches: mpsc::Receiver<Batch>,
    task: JoinHandle<Result<(), ErrorReply>>,
}

/// The tasks that wait for a response, by the IDs that their clients chose.
pub(crate) struct Conversations {
    waiting: Mutex<HashMap<Vec<u8>, Waiting>>,
    slots: Arc<Semaphore>,
}

struct Waiting {
    running: Running,
    respond: oneshot::Sender<Term>,
    since: Instant,
}

impl Default for Conversations {
    fn default() -> Self {
        Self { waiting: Mutex::default(), slots: Arc::new(Semaphore::new(MAX_CONVERSATIONS)) }
    }
}

impl Conversations {
    /// Starts a task, and returns its first batch or its result.
    pub(crate) async fn begin<F>(
        &self,
        id: &Term,
        task: impl FnOnce(Partner) -> F,
    ) -> Result<Answer, ErrorReply>
    where
        F: Future<Output = Result<(), ErrorReply>> + Send + 'static,
    {
        let id = parse_id(id)?;
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| {
            let text = format!(
                "this node already runs {MAX_CONVERSATIONS} transformations, snapshots and restores; retry later"
            );
            ErrorReply::new(Reason::Overloaded, text)
        })?;
        let (sender, batches) = mpsc::channel(1);
        let task = task(Partner(sender));
        let task = tokio::spawn(async move { (task.await, slot).0 });
        self.next(id, Running { batches, task }).await
    }

    /// Handles `{continue, Id, Response}`. The response `cancel` fails the task, and waits for its end.
    pub(crate) async fn resume(&self, id: &Term, response: &Term) -> Result<Answer, ErrorReply> {
        let id = parse_id(id)?;
        let Waiting { running, respond, .. } = self.waiting.lock().remove(id).ok_or_else(ended)?;
        if *response == Term::atom("cancel") {
            drop(respond);
        } else {
            drop(respond.send(response.clone()));
        }
        self.next(id, running).await
    }

    async fn next(&self, id: &[u8], mut running: Running) -> Result<Answer, ErrorReply> {
        let Some((batch, respond)) = running.batches.recv().await else {
            let interrupted = |_| ErrorReply::new(Reason::OutcomeUnknown, "the request was interrupted");
            return running.task.await.map_err(interrupted)?.map(|()| Answer::ok());
        };
        self.waiting.lock().insert(id.to_vec(), Waiting { running, respond, since: Instant::now() });
        Ok(batch)
    }

    /// Fails the tasks whose clients no longer respond.
    pub(crate) fn sweep(&self) {
        self.waiting.lock().retain(|_, waiting| waiting.since.elapsed() < IDLE_LIMIT);
    }
}

fn ended() -> ErrorReply {
    let text = format!("the client has cancelled the request, or has not responded within {IDLE_LIMIT:?}");
    ErrorReply::new(Reason::NotOpen, text)
}
