//! Two versions of a program.

use mnemon::testing::TestCluster;
use mnemon::{Node, Record};
use mnemon_servers::{BoxError, Context, Error, Server, Servers};
use serde::{Deserialize, Serialize};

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
