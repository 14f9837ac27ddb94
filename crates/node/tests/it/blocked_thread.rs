//! A leader whose I/O thread is blocked, while its other threads run.

use std::io::Write;
use std::sync::{Arc, Barrier};
use std::task::{Context, Wake, Waker};

use mnemon_channels::Kind;

use crate::killing_cluster::{expect, start};

/// Blocks the thread that wakes it, between two meetings with the test.
struct Blocker(Barrier);

impl Wake for Blocker {
    fn wake(self: Arc<Self>) {
        self.0.wait();
        self.0.wait();
    }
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
    let (mut subscriber, blocker) =
        (first.channels().subscribe(Kind::Channel, b"block").await, Arc::new(Blocker(Barrier::new(2))));
    let (mut message, waker) = (Box::pin(subscriber.recv()), Waker::from(blocker.clone()));
    assert!(message.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let mut publisher = crate::connect(first.resp_addr().expect("RESP"));
    publisher.write_all(b"PUBLISH block now\r\n").expect("it reads");
    blocker.0.wait();
    for database in [0, 1] {
        expect(&others[0], database, "SET later v", "+OK").await;
    }
    blocker.0.wait();
    for database in [0, 1] {
        expect(&first, database, "EXISTS k later", ":2").await;
    }
    for node in others.into_iter().chain([first]) {
        node.abort().await;
    }
}
