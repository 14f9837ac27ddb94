//! Tracks requests that are waiting for a reply.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::ClusterError;
use crate::frame::Kind;

type Reply = Result<Vec<u8>, ClusterError>;

/// The requests of one link, by number.
#[derive(Default)]
pub(crate) struct Calls(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    last: u64,
    callers: BTreeMap<u64, oneshot::Sender<Reply>>,
}

/// A pending request. Dropping it cancels the wait.
pub(crate) struct Call<'a> {
    pub(crate) number: u64,
    calls: &'a Calls,
    reply: oneshot::Receiver<Reply>,
}

impl Calls {
    pub(crate) fn begin(&self) -> Call<'_> {
        let (sender, reply) = oneshot::channel();
        let mut waiting = self.0.lock();
        waiting.last += 1;
        let number = waiting.last;
        waiting.callers.insert(number, sender);
        Call { number, calls: self, reply }
    }

    /// Whether a caller is still waiting for this reply.
    pub(crate) fn is_waiting(&self, number: u64) -> bool {
        self.0.lock().callers.contains_key(&number)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().callers.is_empty()
    }

    fn finish(&self, number: u64, reply: Reply) {
        let caller = self.0.lock().callers.remove(&number);
        if let Some(caller) = caller {
            // The caller may have stopped waiting.
            let _ = caller.send(reply);
        }
    }

    /// Completes a call with the frame received from `address`.
    pub(crate) fn settle(&self, kind: Kind, body: Vec<u8>, address: &str) {
        let to = || format!("the node at {address}");
        match kind {
            Kind::Reply(number) => self.finish(number, Ok(body)),
            Kind::NoReply(number) => self.finish(number, Err(ClusterError::NoReply { to: to() })),
            Kind::Busy(number) => self.finish(number, Err(ClusterError::Busy { to: to() })),
            // The dialling side receives only replies.
            Kind::Heartbeat | Kind::Message | Kind::Request(_) => {}
        }
    }

    /// Fails the calls selected by `is_over` with `error`.
    pub(crate) fn fail(&self, error: &ClusterError, mut is_over: impl FnMut(u64) -> bool) {
        let mut waiting = self.0.lock();
        let callers = std::mem::take(&mut waiting.callers);
        for (number, caller) in callers {
            if is_over(number) {
                let _ = caller.send(Err(error.clone()));
            } else {
                waiting.callers.insert(number, caller);
            }
        }
    }
}

impl Call<'_> {
    /// Waits for the reply from `to`, or fails with `TimedOut`.
    pub(crate) async fn reply(mut self, to: impl Fn() -> String, within: Duration) -> Reply {
        match tokio::time::timeout(within, &mut self.reply).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(_)) => Err(ClusterError::Closed { to: to() }),
            Err(_) => Err(ClusterError::TimedOut { to: to(), within }),
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.calls.0.lock().callers.remove(&self.number);
    }
}
