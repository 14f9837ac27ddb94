//! Messages and keys whose Rust types need more than their stored form.

use std::collections::HashSet;
use std::time::Duration;

use chrono::{DateTime, FixedOffset};
use mnemon::{Node, Record};
use mnemon_servers::{BoxError, Context, Error, Server, Servers};
use serde::{Deserialize, Serialize};

use crate::until;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Method {
    Cash,
    Card(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Due { by: Method },
    Done { by: Method },
}

#[derive(Record, Serialize, Deserialize)]
struct Order {
    id: u32,
    payments: Vec<Payment>,
}

impl Server for Order {
    type Message = Payment;
    type Reply = Payment;
    type Effect = Payment;
    type Shared = ();

    fn new(id: u32) -> Self {
        Self { id, payments: Vec::new() }
    }

    async fn handle(&mut self, payment: Payment, context: &Context<Self>) -> Result<Payment, BoxError> {
        match &payment {
            Payment::Due { by } => context.emit(Payment::Done { by: by.clone() }).await?,
            Payment::Done { .. } => self.payments.push(payment.clone()),
        }
        Ok(payment)
    }

    async fn perform_and_report(done: Payment, _: &str, (): &()) -> Result<Option<Payment>, BoxError> {
        Ok(Some(done))
    }
}

#[tokio::test(start_paused = true)]
async fn variants_with_data_work_inside_tagged_messages_replies_and_effects() {
    let node = Node::builder().start().await.unwrap();
    let orders = Servers::<Order>::start(&node, "orders", ()).await.unwrap();
    for (id, by) in (0..).zip([Method::Cash, Method::Card("visa".to_owned())]) {
        let (due, done) = (Payment::Due { by: by.clone() }, Payment::Done { by });
        orders.send(&id, due.clone()).await.unwrap();
        assert_eq!(orders.call(&id, due.clone()).await, Ok(due));
        let is_paid = |order: Order| order.payments == [done.clone(), done.clone()];
        until("both are reported", async || orders.table().get(&id).await.unwrap().is_some_and(is_paid))
            .await;
    }
}

#[derive(Record, Serialize, Deserialize)]
struct Slot {
    start: DateTime<FixedOffset>,
    guests: Vec<u32>,
}

#[derive(Serialize, Deserialize)]
enum Request {
    Book(HashSet<u32>),
    Seat(Vec<u32>),
    Hold,
    Confirm,
}

impl Server for Slot {
    type Message = Request;
    type Reply = usize;
    type Effect = ();
    type Shared = ();

    fn new(start: DateTime<FixedOffset>) -> Self {
        Self { start, guests: Vec::new() }
    }

    async fn handle(&mut self, request: Request, context: &Context<Self>) -> Result<usize, BoxError> {
        match request {
            Request::Book(guests) => self.guests.extend(guests),
            Request::Seat(guests) => self.guests.extend(guests),
            Request::Hold => context.set_timer("hold", Duration::from_hours(1), Request::Confirm).await?,
            Request::Confirm => context.cancel_timer("hold").await?,
        }
        Ok(self.guests.len())
    }
}

fn one_instant() -> [DateTime<FixedOffset>; 2] {
    ["2030-03-01T19:00:00+01:00", "2030-03-01T18:00:00+00:00"].map(|text| text.parse().expect("it is a time"))
}

#[tokio::test(start_paused = true)]
async fn equal_keys_share_their_replies_timers_and_mailbox() {
    let (node, [berlin, london]) = (Node::builder().start().await.unwrap(), one_instant());
    let slots = Servers::<Slot>::builder(&node, "slots").mailbox_limit(2).open().await.unwrap();
    slots.send(&berlin, Request::Hold).await.unwrap();
    slots.send(&london, Request::Hold).await.unwrap();
    assert!(matches!(slots.send(&berlin, Request::Hold).await, Err(Error::MailboxFull { .. })));
    slots.serve(()).await.unwrap();
    for key in [&berlin, &london] {
        assert_eq!(slots.call_once(key, "id", Request::Seat(vec![1])).await, Ok(1));
    }
    assert_eq!(slots.waiting(9).await.unwrap().len(), 1);
    slots.call(&berlin, Request::Confirm).await.unwrap();
    assert_eq!(slots.waiting(9).await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_accepts_a_set_in_any_order_but_not_a_list() {
    let (node, [key, _]) = (Node::builder().start().await.unwrap(), one_instant());
    let slots = Servers::<Slot>::start(&node, "slots", ()).await.unwrap();
    for _ in 0..3 {
        assert_eq!(slots.call_once(&key, "set", Request::Book((0..50).collect())).await, Ok(50));
    }
    assert_eq!(slots.call_once(&key, "list", Request::Seat(vec![1, 2])).await, Ok(52));
    assert!(matches!(
        slots.call_once(&key, "list", Request::Seat(vec![2, 1])).await,
        Err(Error::KeyReused { .. })
    ));
}
