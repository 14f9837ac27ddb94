//! Two versions of a program.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{ManualClock, Node, Record};
use mnemon_servers::{BoxError, Context, Error, Server, Servers};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::until;

#[derive(Record, Serialize, Deserialize)]
struct Old {
    key: u32,
    count: u32,
}

#[derive(Serialize, Deserialize)]
enum OldMessage {
    Add,
}

#[derive(Record, Serialize, Deserialize)]
struct New {
    key: u32,
    count: u32,
    #[serde(default)]
    doublings: u32,
}

#[derive(Serialize, Deserialize)]
enum NewMessage {
    Double,
    Add,
}

impl Server for Old {
    type Message = OldMessage;
    type Reply = u32;
    type Effect = ();
    type Shared = ();

    fn new(key: u32) -> Self {
        Self { key, count: 0 }
    }

    async fn handle(&mut self, OldMessage::Add: OldMessage, _: &Context<Self>) -> Result<u32, BoxError> {
        self.count += 1;
        Ok(self.count)
    }
}

impl Server for New {
    type Message = NewMessage;
    type Reply = u32;
    type Effect = ();
    type Shared = ();

    fn new(key: u32) -> Self {
        Self { key, count: 0, doublings: 0 }
    }

    async fn handle(&mut self, message: NewMessage, _: &Context<Self>) -> Result<u32, BoxError> {
        match message {
            NewMessage::Add => self.count += 1,
            NewMessage::Double => (self.count, self.doublings) = (2 * self.count, self.doublings + 1),
        }
        Ok(self.count)
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_old_code_cannot_decode_waits_for_new_code() {
    let node = Node::builder().start().await.unwrap();
    let old = Servers::<Old>::builder(&node, "counts").attempts(1).start(()).await.unwrap();
    old.call(&1, OldMessage::Add).await.unwrap();
    let new = Servers::<New>::open(&node, "counts").await.unwrap();
    new.send(&1, NewMessage::Double).await.unwrap();
    old.send(&1, OldMessage::Add).await.unwrap();
    assert!(matches!(new.call(&2, NewMessage::Double).await, Err(Error::Unavailable { .. })));
    until("the alarm is raised", async || node.raised_alarms().iter().any(|of| of.name == "stuck_messages"))
        .await;
    assert_eq!(new.call(&2, NewMessage::Add).await, Ok(1));

    old.stop().await;
    new.serve(()).await.unwrap();
    assert_eq!(old.call(&1, OldMessage::Add).await, Ok(4));
    assert_eq!(new.dead_letters().size(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_handle_what_old_owners_cannot_and_old_ones_keep_new_fields() {
    let cluster = TestCluster::start(2).await.unwrap();
    let old = Servers::<Old>::start(&cluster[0], "counts", ()).await.unwrap();
    let new = Servers::<New>::start(&cluster[1], "counts", ()).await.unwrap();
    for key in 0..8 {
        old.call(&key, OldMessage::Add).await.unwrap();
        assert_eq!(new.call(&key, NewMessage::Double).await, Ok(2));
        new.send(&key, NewMessage::Double).await.unwrap();
        assert_eq!(old.call(&key, OldMessage::Add).await, Ok(5));
        assert_eq!(new.table().get(&key).await.unwrap().unwrap().doublings, 2);
    }
    // No call follows these messages, so the new node has to take over those of the old one's keys.
    for key in 0..8 {
        new.send(&key, NewMessage::Double).await.unwrap();
    }
    until("all are handled", async || {
        new.table().find().all().await.unwrap().iter().all(|of| of.count == 10)
    })
    .await;
    cluster.shutdown().await;
}

/// A release whose messages and effects are `M`. It counts how often it handles or performs one.
#[derive(Record, Serialize, Deserialize)]
struct Release<M, const HAS_RETIRED: bool> {
    key: u32,
    #[serde(skip)]
    messages: PhantomData<M>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Address {
    city: String,
}

#[derive(Clone, Serialize, Deserialize)]
enum Plain {
    Buy { to: Vec<Address> },
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct LongAddress {
    city: String,
    #[serde(default)]
    floor: u8,
}

#[derive(Clone, Serialize, Deserialize)]
enum Extended {
    Buy { to: Vec<LongAddress> },
}

impl<M: Clone + Serialize + DeserializeOwned + Send + Sync + 'static, const HAS_RETIRED: bool> Server
    for Release<M, HAS_RETIRED>
{
    type Message = (bool, M);
    type Reply = ();
    type Effect = M;
    type Shared = Arc<AtomicU32>;

    const RETIRED_FIELDS: &'static [&'static str] =
        if HAS_RETIRED { &["Buy.to.floor"] } else { &["loor", "Sell.to.floor"] };

    fn new(key: u32) -> Self {
        Self { key, messages: PhantomData }
    }

    async fn handle(
        &mut self,
        (stores, message): (bool, M),
        context: &Context<Self>,
    ) -> Result<(), BoxError> {
        if stores {
            context.emit(message.clone()).await?;
            return Ok(context.set_timer("t", Duration::from_secs(1), (false, message)).await?);
        }
        context.shared().fetch_add(1, SeqCst);
        Ok(())
    }

    async fn perform(_: M, _: &str, runs: &Arc<AtomicU32>) -> Result<(), BoxError> {
        runs.fetch_add(1, SeqCst);
        Err("it is retried".into())
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_field_makes_work_wait_until_it_is_known_or_retired() {
    let (clock, runs) = (Arc::new(ManualClock::at(1_000_000)), Arc::new(AtomicU32::new(0)));
    let node = Node::builder().clock(clock.clone()).start().await.unwrap();
    let message = Extended::Buy { to: vec![LongAddress::default()] };
    let new = Servers::<Release<Extended, false>>::start(&node, "orders", runs.clone()).await.unwrap();
    new.call(&1, (true, message.clone())).await.unwrap();
    until("the effect has run", async || runs.swap(0, SeqCst) == 1).await;
    new.stop().await;
    new.send(&2, (false, message.clone())).await.unwrap();
    clock.advance(1_000);

    let old = Servers::<Release<Plain, false>>::start(&node, "orders", runs.clone()).await.unwrap();
    let refused = new.call(&3, (false, message.clone())).await;
    assert!(
        matches!(&refused, Err(Error::Unavailable { cause, .. }) if cause.contains("`Buy.to.floor`")),
        "{refused:?}"
    );
    assert_eq!(runs.load(SeqCst), 0);
    old.call_once(&3, "id", (false, Plain::Buy { to: vec![Address::default()] })).await.unwrap();
    old.stop().await;

    new.serve(runs.clone()).await.unwrap();
    until("the message, the timer and the effect run too", async || runs.load(SeqCst) == 4).await;
    assert_eq!(new.call_once(&3, "id", (false, message.clone())).await, Ok(()), "a default is no difference");
    new.call(&1, (true, message.clone())).await.unwrap();
    new.stop().await;
    new.send(&2, (false, message)).await.unwrap();
    clock.advance(1_000);
    runs.store(0, SeqCst);
    Servers::<Release<Plain, true>>::start(&node, "orders", runs.clone()).await.unwrap();
    until("the message, the timer and both effects run", async || runs.load(SeqCst) == 4).await;
}

#[tokio::test(start_paused = true)]
async fn the_more_work_is_stuck_the_less_often_it_is_tried() {
    const KEYS: u32 = 1_000;
    let node = Node::builder().start().await.unwrap();
    let old = Servers::<Old>::open(&node, "counts").await.unwrap();
    let new = Servers::<New>::open(&node, "counts").await.unwrap();
    for key in 0..KEYS {
        new.send(&key, NewMessage::Double).await.unwrap();
    }
    old.serve(()).await.unwrap();
    let start = Instant::now();
    let (.., counters) = node.catalog().diagnostics.queues.list().remove(0);
    until("all were tried twice", async || counters.ended.load(SeqCst) > 2 * u64::from(KEYS)).await;
    assert!(start.elapsed() > Duration::from_secs(10), "{:?}", start.elapsed());
    assert!(node.raised_alarms().iter().any(|of| of.name == "stuck_messages"));
}
