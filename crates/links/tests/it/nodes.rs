//! Test nodes that record what they receive.

use std::sync::Arc;
use std::time::Duration;

use mnemon_links::{BoxFuture, Handler, Links, LinksConfig, NodeId, Peer, Secret};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// A timeout that is long enough even on a busy machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) messages: Mutex<Vec<(NodeId, Vec<u8>)>>,
    pub(crate) lost: Mutex<Vec<NodeId>>,
    pub(crate) parted: Mutex<Vec<NodeId>>,
    pub(crate) changed: tokio::sync::Notify,
}

pub(crate) struct Node {
    pub(crate) links: Links,
    pub(crate) notes: Arc<Recorder>,
}

impl Handler for Recorder {
    fn receive(&self, from: &Peer, message: Vec<u8>) {
        self.messages.lock().push((from.node, message));
        self.changed.notify_one();
    }

    /// Never replies to a request that starts with `wait`, panics on `panic`, and echoes anything else prefixed with the caller's name.
    fn answer(&self, from: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async move {
            match &request[..] {
                [b'w', b'a', b'i', b't', ..] => std::future::pending().await,
                b"panic" => panic!("as the request wants it"),
                _ => [from.name.as_bytes(), b": ", &request].concat(),
            }
        })
    }

    fn lost(&self, node: NodeId) {
        self.lost.lock().push(node);
        self.changed.notify_one();
    }

    fn parted(&self, node: NodeId, _: Duration) {
        self.parted.lock().push(node);
        self.changed.notify_one();
    }
}

pub(crate) fn config(node: u128, secret: Option<&str>) -> LinksConfig {
    LinksConfig {
        listen: ([127, 0, 0, 1], 0).into(),
        node: NodeId(node),
        name: format!("n{node}"),
        secret: secret.map(Secret::new),
    }
}

impl Node {
    pub(crate) async fn start(config: LinksConfig) -> Self {
        mnemon_testkit::raise_file_limit();
        let node = Self { links: Links::bind(config).await.expect("the node starts"), notes: Arc::default() };
        node.links.serve(node.notes.clone());
        node
    }

    pub(crate) async fn with_secret(node: u128) -> Self {
        Self::start(config(node, Some("cobalt"))).await
    }

    pub(crate) fn address(&self) -> String {
        self.links.local_addr().to_string()
    }

    /// Waits until `is_so` holds.
    pub(crate) async fn until(&self, what: &str, is_so: impl Fn(&Recorder) -> bool) {
        let until = Instant::now() + TEST_TIMEOUT;
        while !is_so(&self.notes) {
            // Also poll periodically, for conditions that do not depend on the recorded events.
            let next = Instant::now() + Duration::from_millis(10);
            let _ = timeout_at(next, self.notes.changed.notified()).await;
            assert!(Instant::now() < until, "not in time: {what}");
        }
    }
}
