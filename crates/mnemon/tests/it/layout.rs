//! Schema evolution: types with changed fields, records from other writers, and definitions repeated at every
//! start.

use std::path::PathBuf;
use std::time::Duration;

use mnemon::query::{Pattern, Slot};
use mnemon::{Cause, Durability, Error, Event, Kind, Node, Table, Term};
use serde::{Deserialize, Serialize};

use crate::{directory, node};

async fn node_in(data: &PathBuf) -> Node {
    Node::builder().data(data).start().await.unwrap()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    id: u32,
    from: String,
    to: String,
    cents: u64,
}

fn payment(id: u32) -> Payment {
    Payment { id, from: "Ada".to_owned(), to: "Bob".to_owned(), cents: 250 }
}

#[tokio::test]
async fn fields_in_another_order_keep_their_values() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Turned {
        cents: u64,
        to: String,
        from: String,
        id: u32,
    }
    let turned = |id| Turned { cents: 250, to: "Bob".to_owned(), from: "Ada".to_owned(), id };
    let data = directory("turned");
    let node = node_in(&data).await;
    let payments = node.create_table::<Payment>("payments").index("to").disc(Durability::None).await.unwrap();
    payments.write(&payment(1)).await.unwrap();
    node.shutdown().await;

    let node = node_in(&data).await;
    let payments: Table<Turned> = node.table("payments").unwrap();
    assert_eq!(payments.read(&1).await.unwrap(), Some(turned(1)));
    let mut changes = payments.subscribe().unwrap();
    payments.write(&turned(2)).await.unwrap();
    assert!(payments.delete_object(&turned(1)).await.unwrap());
    let written = changes.recv().await.unwrap().unwrap();
    assert!(matches!(written, Event::Written { new, old: None, .. } if new == turned(2)));
    let deleted = changes.recv().await.unwrap().unwrap();
    assert!(matches!(deleted, Event::Deleted { old, cause: Cause::Delete, .. } if old == turned(1)));
    assert_eq!(payments.index_read("to", "Bob").await.unwrap(), [turned(2)]);
    let first: Table<Payment> = node.table("payments").unwrap();
    assert_eq!(first.snapshot().await.unwrap().records, [payment(2)]);

    node.shutdown().await;
}

#[tokio::test]
async fn handles_outlive_a_transformation_that_moves_their_fields() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Swapped {
        id: u32,
        to: String,
        from: String,
        cents: u64,
    }
    let node = node().await;
    let before = node.create_table::<Payment>("payments").await.unwrap();
    before.write(&payment(1)).await.unwrap();
    let swap = |old: Payment| Swapped { id: old.id, to: old.to, from: old.from, cents: old.cents };
    let after = node.transform_table("payments", swap).await.unwrap();
    assert_eq!(after.schema().attribute_names(), ["id", "to", "from", "cents"]);
    before.write(&payment(2)).await.unwrap();
    let seen = async |tx: mnemon::Transaction| {
        tx.write(&before, &payment(3)).await?;
        tx.range(&before, ..).await.ok();
        Ok::<_, Error>((tx.read(&before, &3).await?, tx.read(&after, &3).await?))
    };
    let (before_sees, after_sees) = node.transaction(seen).await.unwrap();
    assert_eq!(before_sees, Some(payment(3)));
    assert_eq!(after_sees, Some(swap(payment(3))));
    for id in 1..=3 {
        assert_eq!(before.read(&id).await.unwrap(), Some(payment(id)));
        assert_eq!(after.read(&id).await.unwrap(), Some(swap(payment(id))));
    }
    node.shutdown().await;
}

#[tokio::test]
async fn mismatched_fields_are_named_in_the_error() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Renamed {
        id: u32,
        from: String,
        receiver: String,
        cents: u64,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Shorter {
        id: u32,
        from: String,
        cents: u64,
    }
    let node = node().await;
    node.create_table::<Payment>("payments").await.unwrap();
    for refusal in [
        node.table::<Renamed>("payments").map(drop),
        node.table::<Shorter>("payments").map(drop),
        node.open_or_create::<Renamed>("payments").await.map(drop),
    ] {
        let error = refusal.unwrap_err();
        let text = error.to_string();
        assert!(matches!(error, Error::BadSchema(_)), "{text}");
        assert!(text.contains("lacks to") && text.contains("transform_table"), "{text}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct PaymentV2 {
    id: u32,
    #[serde(default = "euro")]
    currency: String,
    from: String,
    to: String,
    cents: u64,
    note: Option<String>,
}

fn euro() -> String {
    "EUR".to_owned()
}

fn payment_v2(id: u32, currency: &str) -> PaymentV2 {
    let Payment { from, to, cents, .. } = payment(id);
    PaymentV2 { id, currency: currency.to_owned(), from, to, cents, note: None }
}

#[tokio::test]
async fn new_fields_take_their_defaults_at_every_start() {
    let data = directory("defaults");
    let node = node_in(&data).await;
    let definition = node.open_or_create::<Payment>("payments").disc(Durability::None);
    let payments = definition.await.unwrap();
    payments.write(&payment(1)).await.unwrap();
    node.shutdown().await;
    for start in 1..=3 {
        let node = node_in(&data).await;
        if start == 1 {
            let refusal = node.table::<PaymentV2>("payments").unwrap_err().to_string();
            assert!(refusal.contains("currency, note") && refusal.contains("open_or_create"), "{refusal}");
        }
        let definition = node.open_or_create::<PaymentV2>("payments").disc(Durability::None);
        let payments = definition.index("currency").ttl(Duration::from_secs(start * 1_000)).await.unwrap();
        assert_eq!(payments.read(&1).await.unwrap(), Some(payment_v2(1, "EUR")));
        payments.write(&payment_v2(2, "USD")).await.unwrap();
        assert_eq!(payments.index_read("currency", "EUR").await.unwrap(), [payment_v2(1, "EUR")]);
        assert_eq!(payments.schema().ttl_ms(), Some(start * 1_000_000));
        assert_eq!(payments.size(), 2);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_transformation_can_be_called_at_every_start() {
    let data = directory("transformed");
    let node = node_in(&data).await;
    let payments = node.create_table::<Payment>("payments").disc(Durability::None).await.unwrap();
    payments.write(&payment(1)).await.unwrap();
    node.shutdown().await;
    for _ in 0..3 {
        let node = node_in(&data).await;
        let change = |old: Payment| PaymentV2 {
            id: old.id,
            currency: "USD".to_owned(),
            from: old.from,
            to: old.to,
            cents: old.cents,
            note: None,
        };
        let payments = node.transform_table("payments", change).await.unwrap();
        assert_eq!(payments.snapshot().await.unwrap().records, [payment_v2(1, "USD")]);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_field_of_another_type_is_refused_until_the_records_are_transformed() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Written {
        id: u32,
        from: String,
        to: String,
        cents: String,
    }
    let node = node().await;
    let payments = node.create_table::<Payment>("payments").await.unwrap();
    for id in 1..=3 {
        payments.write(&payment(id)).await.unwrap();
    }
    for refused in [
        node.table::<Written>("payments").map(drop),
        node.open_or_create::<Written>("payments").await.map(drop),
    ] {
        let text = refused.unwrap_err().to_string();
        assert!(
            text.contains("payments") && text.contains("cents") && text.contains("transform_table"),
            "{text}"
        );
    }
    // The second call must not convert the records again.
    for _ in 0..2 {
        let change = |old: Payment| Written {
            id: old.id,
            from: old.from,
            to: old.to,
            cents: format!("{}", old.cents),
        };
        let written = node.transform_table("payments", change).await.unwrap();
        assert_eq!(written.read(&1).await.unwrap().unwrap().cents, "250");
        assert_eq!(node.open_or_create::<Written>("payments").await.unwrap().size(), 3);
    }
}

#[tokio::test]
async fn a_new_field_without_a_default_is_named() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Stamped {
        id: u32,
        from: String,
        to: String,
        cents: u64,
        stamp: u64,
    }
    let node = node().await;
    node.create_table::<Payment>("payments").await.unwrap().write(&payment(1)).await.unwrap();
    let text = node.open_or_create::<Stamped>("payments").await.unwrap_err().to_string();
    assert!(text.contains("payments") && text.contains("stamp") && text.contains("serde(default)"), "{text}");
    assert_eq!(node.table::<Payment>("payments").unwrap().read(&1).await.unwrap(), Some(payment(1)));
}

#[tokio::test]
async fn a_renamed_field_is_found_by_its_alias() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Renamed {
        id: u32,
        #[serde(alias = "from")]
        sender: String,
        to: String,
        cents: u64,
    }
    let node = node().await;
    node.create_table::<Payment>("payments").await.unwrap().write(&payment(1)).await.unwrap();
    let payments = node.open_or_create::<Renamed>("payments").await.unwrap();
    let renamed = Renamed { id: 1, sender: "Ada".to_owned(), to: "Bob".to_owned(), cents: 250 };
    assert_eq!(payments.read(&1).await.unwrap(), Some(renamed));
}

#[tokio::test]
async fn a_definition_that_a_table_contradicts_is_refused() {
    let node = node().await;
    let bag = node.open_or_create::<(u32, u32)>("edges").kind(Kind::Bag).await.unwrap();
    bag.write(&(1, 2)).await.unwrap();
    let again = node.open_or_create::<(u32, u32)>("edges").await.unwrap();
    assert_eq!(again.lookup(&1).await.unwrap(), [(1, 2)], "what is not said is left as it is");
    let other = node.open_or_create::<(u32, u32)>("edges").kind(Kind::Set).await;
    assert!(matches!(other, Err(Error::BadSchema(cause)) if cause.contains("Bag")));
    let taken = node.create_table::<(u32, u32)>("edges").await.unwrap_err().to_string();
    assert!(taken.contains("open_or_create") && !taken.contains("drop"), "{taken}");
}

/// Writes an untyped record, as a program that does not know the table's Rust type would.
async fn write_terms(table: &Table<impl Sized>, node: &Node, record: Vec<Term>) -> Result<(), Error> {
    let terms: Table<Vec<Term>> = node.table(table.untyped().name().as_str())?;
    terms.write(&record).await
}

#[tokio::test]
async fn a_typed_table_rejects_records_of_another_type() {
    let node = node().await;
    let payments = node.create_table::<Payment>("payments").await.unwrap();
    let text = |text: &str| Term::from(text);
    for (bad, named) in [
        (vec![Term::from(1), text("a"), text("b"), text("many")], "cents"),
        (vec![Term::from(1), text("a"), Term::nil(), Term::from(1)], "to"),
        (vec![Term::from(-1), text("a"), text("b"), Term::from(1)], "id"),
    ] {
        let error = write_terms(&payments, &node, bad).await.unwrap_err();
        let message = error.to_string();
        assert!(matches!(error, Error::BadRecord { .. }), "{message}");
        assert!(
            message.contains("payments") && message.contains(named) && message.contains("Payment"),
            "{message}"
        );
    }
    write_terms(&payments, &node, vec![Term::from(1), text("Ada"), text("Bob"), Term::from(250)])
        .await
        .unwrap();
    assert_eq!(payments.snapshot().await.unwrap().records, [payment(1)]);
}

#[tokio::test]
async fn every_search_fails_on_an_unreadable_record_unless_asked_to_skip_it() {
    let node = node().await;
    // The table was used without a Rust type first.
    let schema =
        node.create_table::<Payment>("payments").kind(Kind::OrderedSet).index("to").schema().unwrap();
    node.catalog().admin().create(schema).await.unwrap();
    let terms: Table<Vec<Term>> = node.table("payments").unwrap();
    for id in 1..=3 {
        let cents = if id == 2 { Term::from("many") } else { Term::from(250) };
        terms.write(&vec![Term::from(id), Term::from("Ada"), Term::from("Bob"), cents]).await.unwrap();
    }
    let payments: Table<Payment> = node.table("payments").unwrap();
    let query = payments.query(r#"{"from": "Ada"}"#).unwrap();
    let pattern = Pattern::new(vec![Slot::Any; 4]).unwrap();
    let search = async |table: &Table<Payment>| {
        [
            table.range(..).await,
            table.select(&query).await,
            table.index_read("to", "Bob").await,
            table.match_object(&pattern).await,
            table.snapshot().await.map(|snapshot| snapshot.records),
            table.fold(Vec::new(), |all, payment| [all, vec![payment]].concat()).await,
            table.find().all().await,
            table.dirty_range(..),
            table.dirty_select(&query),
            node.transaction(async |tx| tx.range(table, ..).await).await,
        ]
    };
    for found in search(&payments).await {
        assert!(matches!(found, Err(Error::Term(_))), "{found:?}");
    }
    for found in search(&payments.skip_unreadable()).await {
        assert_eq!(found.unwrap(), [payment(1), payment(3)]);
    }

    let error = payments.read(&2).await.unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, Error::Term(_)), "{text}");
    assert!(text.contains("payments") && text.contains("key 2") && text.contains("cents"), "{text}");
    let unreadable = payments.unreadable().await.unwrap();
    assert!(matches!(&unreadable[..], [(key, _)] if *key == Term::from(2)), "{unreadable:?}");
    payments.write(&payment(2)).await.unwrap();
    assert!(payments.unreadable().await.unwrap().is_empty());
    assert_eq!(payments.range(..).await.unwrap().len(), 3);
}

#[tokio::test]
async fn a_counter_stays_within_its_field() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Stock {
        article: String,
        pieces: u32,
        shelf: Option<u8>,
        change: i64,
    }
    let node = node().await;
    let stock = node.create_table::<Stock>("stock").await.unwrap();
    let nuts = |pieces, shelf| Stock { article: "nuts".to_owned(), pieces, shelf: Some(shelf), change: 0 };
    stock.write(&nuts(1, 250)).await.unwrap();
    let refused =
        |answer: Result<i64, Error>| assert!(matches!(answer, Err(Error::Refused { .. })), "{answer:?}");
    refused(stock.update_counter("nuts", "pieces", -2).await);
    refused(stock.update_counter("nuts", "shelf", 6).await);
    refused(stock.dirty_update_counter("nuts", "pieces", i64::from(u32::MAX)));
    refused(node.transaction(async |tx| tx.update_counter(&stock, "nuts", "shelf", 6).await).await);
    assert_eq!(stock.read("nuts").await.unwrap(), Some(nuts(1, 250)));
    // A counter cannot create a record whose required text or number field would be nil.
    refused(stock.update_counter("bolts", "pieces", 1).await);
    refused(node.transaction(async |tx| tx.update_counter(&stock, "bolts", "pieces", 1).await).await);
    assert_eq!(stock.update_counter("nuts", "shelf", 5).await.unwrap(), 255);
    assert_eq!(stock.update_counter("nuts", "pieces", -1).await.unwrap(), 0);
    assert_eq!(stock.update_counter("nuts", "change", -7).await.unwrap(), -7);
    assert_eq!(stock.size(), 1);
}

#[tokio::test]
async fn enum_variants_and_their_names_compare_equal() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Article {
        Book,
        Disc,
    }
    let node = node().await;
    let articles = node.create_table::<(u32, Article)>("articles").index("val").await.unwrap();
    articles.write(&(1, Article::Book)).await.unwrap();
    write_terms(&articles, &node, vec![Term::from(2), Term::from("Book")]).await.unwrap();
    write_terms(&articles, &node, vec![Term::from(3), Term::atom("Disc")]).await.unwrap();
    assert!(write_terms(&articles, &node, vec![Term::from(4), Term::from("Pen")]).await.is_err());
    let mut books = articles.index_read("val", &Article::Book).await.unwrap();
    books.sort_by_key(|(id, _)| *id);
    assert_eq!(books, [(1, Article::Book), (2, Article::Book)]);
    let terms: Table<Vec<Term>> = node.table("articles").unwrap();
    assert_eq!(terms.read(&2).await.unwrap(), Some(vec![Term::from(2), Term::atom("Book")]));
}
