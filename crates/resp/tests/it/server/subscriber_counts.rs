//! Subscriber counts that include other nodes.

use std::pin::Pin;
use std::sync::Arc;

use mnemon_channels::Kind::{Channel, Pattern, Shard};
use mnemon_channels::{Kind, Relay};
use mnemon_resp::protocol::Reply;
use parking_lot::Mutex;

use crate::client::{Client, serve};

/// Records the names whose reports were awaited.
#[derive(Default)]
struct Recorder {
    changed: Mutex<Vec<Vec<u8>>>,
    reported: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Relay for Recorder {
    fn publish(&self, _: bool, _: &[u8], _: &[u8]) {}

    fn subscribers_changed(&self, _: Kind, name: &[u8]) {
        self.changed.lock().push(name.to_vec());
    }

    fn subscribers_reported(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (changed, reported) = (std::mem::take(&mut *self.changed.lock()), self.reported.clone());
        Box::pin(async move {
            tokio::task::yield_now().await;
            reported.lock().extend(changed);
        })
    }
}

#[test]
fn subscribers_of_other_nodes_are_counted_except_by_pubsub_on_the_cluster_port() {
    let server = serve(|config| config.cluster_addr = Some(([127, 0, 0, 1], 0).into()));
    let relay = Arc::new(Recorder::default());
    server.host().channels().set_relay(&relay);
    let (mut listener, mut client) =
        (Client::connect(server.local_addr()), Client::connect(server.local_addr()));
    listener.say("PSUBSCRIBE n*");
    assert_eq!(*relay.reported.lock(), [b"n*".to_vec()], "the confirmation follows the report");

    let remote = server.host().channels().remote();
    remote.update(2, true, [(Channel, &b"news"[..], 2), (Pattern, &b"n*"[..], 4), (Shard, &b"news"[..], 8)]);
    remote.update(3, true, [(Channel, &b"news"[..], 16), (Pattern, &b"x*"[..], 32)]);
    let news = |count| Reply::Array(vec![Reply::Bulk(b"news".to_vec()), Reply::Int(count)]);
    assert_eq!(client.say("PUBLISH news a"), Reply::Int(23));
    assert_eq!(client.say("SPUBLISH news a"), Reply::Int(8));
    assert_eq!(client.say("PUBSUB NUMSUB news"), news(18));
    assert_eq!(client.say("PUBSUB SHARDNUMSUB news"), news(8));
    assert_eq!(client.say("PUBSUB NUMPAT"), Reply::Int(2));
    assert_eq!(client.say("PUBSUB CHANNELS"), Reply::Array(vec![Reply::Bulk(b"news".to_vec())]));
    let script = b"return {redis.call('PUBLISH', 'news', 'a'), redis.call('PUBSUB', 'NUMSUB', 'news')}";
    let both = Reply::Array(vec![Reply::Int(23), news(18)]);
    assert_eq!(client.call(&[&b"EVAL"[..], &script[..], &b"0"[..]]), both);
    for command in ["MULTI", "PUBLISH news a", "PUBSUB NUMSUB news"] {
        client.say(command);
    }
    assert_eq!(client.say("EXEC"), both);

    let mut cluster_client = Client::connect(server.cluster_addr().unwrap());
    assert_eq!(cluster_client.say("PUBSUB NUMSUB news"), news(0));
    assert_eq!(cluster_client.say("PUBLISH news a"), Reply::Int(23));

    remote.update(3, false, [(Channel, &b"news"[..], 0)]);
    remote.forget(2);
    assert_eq!(client.say("PUBSUB CHANNELS"), Reply::Array(Vec::new()));
}
