//! A job queue's usual work: a payment that is retried through an outage, and a report every night.
//!
//! `cargo run --example billing`

#![expect(clippy::print_stdout, reason = "an example shows its results")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{Node, Record};
use mnemon_servers::{BoxError, Context, Permanent, Schedule, Server, Servers};
use serde::{Deserialize, Serialize};

#[derive(Record, Serialize, Deserialize)]
struct Shop {
    name: String,
    /// The income since the last report.
    cents: u64,
    declined: u32,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Buy { card: String, cents: u64 },
    Paid { cents: u64 },
    NotPaid,
    Report,
}

#[derive(Serialize, Deserialize)]
enum Effect {
    Charge { card: String, cents: u64 },
    Mail(String),
}

/// Stands in for a payment provider, whose first two requests fail.
#[derive(Default)]
struct Provider {
    requests: AtomicU32,
}

impl Provider {
    /// A real provider would use the key to discard duplicates.
    fn charge(&self, card: &str, _idempotency_key: &str) -> Result<(), BoxError> {
        match (self.requests.fetch_add(1, SeqCst), card) {
            (..2, _) => Err("the provider is down".into()),
            (_, "expired") => Err(Permanent::new("the card was declined").into()),
            _ => Ok(()),
        }
    }
}

impl Server for Shop {
    type Message = Message;
    type Reply = ();
    type Effect = Effect;
    type Shared = Arc<Provider>;

    fn new(name: String) -> Self {
        Self { name, cents: 0, declined: 0 }
    }

    async fn handle(&mut self, message: Message, context: &Context<Self>) -> Result<(), BoxError> {
        match message {
            Message::Buy { card, cents } => context.emit(Effect::Charge { card, cents }).await?,
            Message::Paid { cents } => self.cents += cents,
            Message::NotPaid => self.declined += 1,
            Message::Report => {
                let text = format!(
                    "{} has taken {} cents; declined cards: {}",
                    self.name, self.cents, self.declined
                );
                context.emit(Effect::Mail(text)).await?;
                context.delete_state();
            }
        }
        Ok(())
    }

    async fn perform_and_report(
        effect: Effect,
        id: &str,
        provider: &Arc<Provider>,
    ) -> Result<Option<Message>, BoxError> {
        match effect {
            Effect::Charge { card, cents } => {
                provider.charge(&card, id).map(|()| Some(Message::Paid { cents }))
            }
            Effect::Mail(text) => {
                println!("{text}");
                Ok(None)
            }
        }
    }

    fn report_failure(effect: Effect, _error: &str) -> Option<Message> {
        matches!(effect, Effect::Charge { .. }).then_some(Message::NotPaid)
    }
}

/// Runs on every replica of the service.
async fn start(node: &Node, provider: Arc<Provider>) -> Result<Servers<Shop>, BoxError> {
    let shops = Servers::<Shop>::builder(node, "shops").effect_concurrency(8).start(provider).await?;
    let nightly = Schedule::cron("0 3 * * *", "Europe/Berlin")?;
    shops.schedule("teahouse", "report", &nightly, Message::Report).await?;
    Ok(shops)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let (cluster, provider) = (TestCluster::start(3).await?, Arc::<Provider>::default());
    let shops = start(&cluster[0], provider.clone()).await?;
    for node in 1..3 {
        start(&cluster[node], provider.clone()).await?;
    }

    // The customer of order 1 clicks twice.
    for (order, card) in [("order-1", "visa"), ("order-1", "visa"), ("order-2", "expired")] {
        shops.to("teahouse").once(order).send(Message::Buy { card: card.into(), cents: 450 }).await?;
    }
    cluster.until_idle().await;
    println!("two orders took {} requests to the provider", provider.requests.load(SeqCst));

    cluster.advance(Duration::from_hours(25));
    cluster.until_idle().await;
    assert_eq!((provider.requests.load(SeqCst), shops.table().get("teahouse").await?.is_none()), (4, true));

    cluster.shutdown().await;
    Ok(())
}
