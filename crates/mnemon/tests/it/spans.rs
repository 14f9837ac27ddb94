//! `tracing` spans and events.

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

/// Reports each warning.
struct Warnings(Sender<()>);

impl<S: tracing::Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == tracing::Level::WARN {
            self.0.send(()).unwrap();
        }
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

#[tokio::test]
async fn a_key_whose_equal_forms_cannot_be_recognized_logs_one_warning() {
    #[derive(PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(tag = "type")]
    enum Id {
        Text { value: String },
        Amount { value: rust_decimal::Decimal },
    }
    #[derive(mnemon::Record, serde::Serialize, serde::Deserialize)]
    struct Entry {
        id: Id,
        count: u8,
    }
    let node = crate::node().await;
    let entries = node.define::<Entry>("entries").await.unwrap();
    let (sender, warnings) = channel();
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _default = tracing::subscriber::set_default(tracing_subscriber::registry().with(Warnings(sender)));
    entries.write(&Entry { id: Id::Text { value: "1.50".into() }, count: 0 }).await.unwrap();
    assert_eq!(warnings.try_iter().count(), 0);
    for value in ["1.5", "2"] {
        entries.write(&Entry { id: Id::Amount { value: value.parse().unwrap() }, count: 0 }).await.unwrap();
    }
    assert_eq!(warnings.try_iter().count(), 1);
}
