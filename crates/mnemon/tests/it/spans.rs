//! `tracing` spans.

use std::sync::mpsc::{Sender, channel};

use mnemon::Load;
use tracing::span::{Attributes, Id};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::{User, user};

struct Recorder(Sender<String>);

impl<S: tracing::Subscriber> Layer<S> for Recorder {
    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        self.0.send(span.values().to_string()).unwrap();
    }
}

#[tokio::test]
async fn only_operations_that_wait_have_a_span() {
    let node = crate::node().await;
    let users = node.create_table::<User>("users").await.unwrap();
    let (sender, spans) = channel();
    // With only one subscriber, `tracing` lets the first thread that reaches a span disable it for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _default = tracing::subscriber::set_default(tracing_subscriber::registry().with(Recorder(sender)));
    users.write(&user(1, "Ada", 36)).await.unwrap();
    for id in [1, 2] {
        users.fetch(&id, async move { Ok::<_, String>(Load::Commit(user(id, "Bob", 7))) }).await.unwrap();
    }
    assert_eq!(Vec::from_iter(spans.try_iter()), [r#"{operation: "fetch", table: "users"}"#]);
}
