//! Repeats `SCRIPT LOAD` and `SCRIPT FLUSH` on the other nodes, because a client may send its `EVALSHA` to any of them.
//!
//! As in Redis, the cache is not durable. A node that was down or slow replies `NOSCRIPT`, and clients load the script again.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, join_all};
use mnemon_table::router::{Peer, Protocol};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;
use tokio::time::timeout;

use crate::host::Host;

/// How long a change waits for a node that does not reply.
const SHARE_WITHIN: Duration = Duration::from_secs(1);

/// A change of the script cache.
#[derive(Serialize, Deserialize)]
pub(crate) enum Change<'s> {
    Load(#[serde(borrow)] &'s Bytes),
    Flush,
}

type Sending = Shared<BoxFuture<'static, ()>>;

/// The last change that this node has sent. Each waits for the one before it, so that they arrive in order.
#[derive(Debug, Default)]
pub(crate) struct Sharing(Mutex<Option<Sending>>);

impl Sharing {
    /// Starts sending a change to these nodes.
    pub(crate) fn send(&self, peers: Vec<Peer>, change: &Change<'_>) {
        let Some(Ok(message)) = (!peers.is_empty()).then(|| postcard::to_vec(change)) else { return };
        let mut last = self.0.lock();
        let earlier = last.take();
        let sending = async move {
            join_all(earlier).await;
            join_all(peers.iter().map(|peer| peer.send(Protocol::Scripts, message.clone()))).await;
        };
        let sent = tokio::spawn(timeout(SHARE_WITHIN, sending));
        *last = Some(sent.map(drop).boxed().shared());
    }

    /// Completes when all changes so far have been sent. `None` if they have.
    pub(crate) fn pending(&self) -> Option<Sending> {
        self.0.lock().clone().filter(|sending| sending.peek().is_none())
    }
}

impl Host {
    /// Applies a change that another node has sent. Returns `None` if that fails.
    pub(crate) fn receive_script_change(&self, message: &[u8]) -> Option<()> {
        match postcard::from_bytes(message).ok()? {
            Change::Load(source) => drop(self.scripts.compile_and_cache(source, true).ok()?),
            Change::Flush => self.scripts.forget(),
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<super::Change<'_>>("script_change");
    }
}
