//! A leader whose I/O thread is blocked, while its other threads run.

use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};

use mnemon_channels::Kind;
use mnemon_node::Node;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::killing_cluster::{expect, start};

/// Reports the runtime on which it is woken.
struct RuntimeFinder(UnboundedSender<Handle>);

impl Wake for RuntimeFinder {
    fn wake(self: Arc<Self>) {
        drop(self.0.send(Handle::current()));
    }
}

/// The runtime of a node's only I/O thread, which delivers the messages of its clients.
async fn io_runtime(node: &Node) -> Handle {
    let (mut subscriber, (found, mut runtime)) =
        (node.channels().subscribe(Kind::Channel, b"c").await, unbounded_channel());
    let (mut message, waker) = (Box::pin(subscriber.recv()), Waker::from(Arc::new(RuntimeFinder(found))));
    assert!(message.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    expect(node, 0, "PUBLISH c hello", ":1").await;
    runtime.recv().await.expect("the subscriber was woken")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: `just slow` and CI run it"]
async fn another_node_leads_while_the_io_thread_of_the_leader_is_blocked() {
    let first = start("b1", None).await;
    let others = [start("b2", Some(&first)).await, start("b3", Some(&first)).await];
    expect(&first, 0, "T.PLACE db1 COPIES all STORAGE ram", "+OK").await;
    for database in [0, 1] {
        expect(&first, database, "SET k v", "+OK").await;
        expect(&first, database, "WAIT 2 100", ":2").await;
    }
    let ((release, released), (blocks, is_blocked)) =
        (mpsc::channel::<()>(), tokio::sync::oneshot::channel());
    io_runtime(&first).await.spawn(async move { blocks.send(()).map(|()| released.recv()) });
    is_blocked.await.expect("the task runs");
    for database in [0, 1] {
        expect(&others[0], database, "SET later v", "+OK").await;
    }
    drop(release);
    for database in [0, 1] {
        expect(&first, database, "EXISTS k later", ":2").await;
    }
    for node in others.into_iter().chain([first]) {
        node.abort().await;
    }
}
