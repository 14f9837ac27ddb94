//! Operations that overlap the moment at which a table switches to its partitions.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mnemon::{Error, Event, Node, Placement, Table};
use serde::{Deserialize, Serialize, Serializer};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::cluster::{cluster, stop};
use crate::processes::LIMIT;

type Hook = Box<dyn FnOnce() + Send>;

/// A waker that runs a hook on the waking thread.
struct OnWake(Mutex<Option<Hook>>);

impl Wake for OnWake {
    fn wake(self: Arc<Self>) {
        let hook = self.0.lock().unwrap().take();
        hook.into_iter().for_each(|hook| hook());
    }
}

async fn counters(node: &Node, name: &str, placement: Placement) -> Table<(Key, i64)> {
    let table = node.create_table(name).copies(placement).await.unwrap();
    table.write(&(Key(1), 10)).await.unwrap();
    table
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_in_the_middle_of_the_switch_to_partitions_waits() {
    let nodes = cluster("write_during_switch", 2).await;
    let table = counters(&nodes[0], "counters", Placement::All).await;
    let (writer, runtime) = (table.clone(), Handle::current());
    let (sender, started) = oneshot::channel();
    let start_write = move || {
        let _context = runtime.enter();
        let mut write = Box::pin(async move { writer.write(&(Key(1), 11)).await });
        let first_poll = write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        drop(sender.send((first_poll, write)));
    };
    // The switch to partitions closes the local event queue before it has finished. A subscription's waker
    // therefore starts the write during the switch.
    let waker = Waker::from(Arc::new(OnWake(Mutex::new(Some(Box::new(start_write))))));
    let mut subscription = table.subscribe().unwrap();
    let mut closed = pin!(tokio::task::coop::unconstrained(subscription.recv()));
    assert!(closed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    nodes[0].partition_table("counters", 2, 2).await.unwrap();
    let (first_poll, write) = started.await.unwrap();
    assert_eq!(first_poll, Poll::Pending);
    write.await.unwrap();
    assert_eq!(table.read(&1).await.unwrap(), Some((Key(1), 11)));
    let event = tokio::time::timeout(LIMIT, closed).await.expect("the gap is reported");
    assert_eq!(event, Ok(Some(Event::Lagged)), "the subscription continues on the partitions");
    stop(nodes).await;
}

#[derive(Debug, PartialEq, Deserialize)]
struct Key(u32);

thread_local! {
    /// Runs when the next [`Key`] is encoded.
    static ON_ENCODE: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ON_ENCODE.take().into_iter().for_each(|hook| hook());
        serializer.serialize_u32(self.0)
    }
}

/// Creates a table that is partitioned when this thread next encodes a key.
async fn partitioned_on_encode(node: &Node, name: &'static str) -> Table<(Key, i64)> {
    let table = counters(node, name, Placement::All).await;
    let (node, runtime) = (node.clone(), Handle::current());
    let partition = move || runtime.block_on(node.partition_table(name, 2, 2)).unwrap();
    ON_ENCODE.set(Some(Box::new(|| std::thread::spawn(partition).join().unwrap())));
    table
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_prepared_before_the_switch_reaches_its_partition() {
    let nodes = cluster("prepared_before_switch", 2).await;
    let table = partitioned_on_encode(&nodes[0], "counted").await;
    assert_eq!(table.update_counter(&Key(1), "val", 1).await, Ok(11));
    assert!(table.untyped().partitions().is_some());
    let table = partitioned_on_encode(&nodes[0], "expiring").await;
    table.write_with_ttl(&(Key(1), 12), Duration::from_secs(600)).await.unwrap();
    assert_eq!(table.read(&1).await.unwrap(), Some((Key(1), 12)));
    stop(nodes).await;
}

/// Increments a counter in a transaction, and awaits `switch` between the read and the write of the first run.
async fn increment_around(
    node: &Node,
    table: &Table<(Key, i64)>,
    switch: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    let switch = Cell::new(Some(switch));
    node.transaction(async |tx| {
        let (key, count) = tx.read(table, &1).await?.unwrap();
        if let Some(switch) = switch.take() {
            switch.await.unwrap();
        }
        tx.write(table, &(key, count + 1)).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_overlaps_the_switch_runs_again() {
    let nodes = cluster("transaction_during_switch", 2).await;
    let node = &nodes[0];
    for (name, placement) in [("of_all", Placement::All), ("of_one", Placement::Local)] {
        let table = counters(node, name, placement).await;
        assert_eq!(increment_around(node, &table, node.partition_table(name, 2, 2)).await, Ok(()), "{name}");
        assert_eq!(increment_around(node, &table, node.place_table(name, Placement::All)).await, Ok(()));
        assert_eq!(table.read(&1).await.unwrap(), Some((Key(1), 12)), "{name}");
    }
    stop(nodes).await;
}
