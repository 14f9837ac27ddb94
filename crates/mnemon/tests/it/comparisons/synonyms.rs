//! Equal values in different forms, inside types whose content serde hides.

use chrono::{DateTime, FixedOffset, Utc};
use mnemon::query::{Access, Pattern, Slot};
use mnemon::{Error, Record};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Reference {
    Amount { value: Decimal, note: String },
    Local { at: DateTime<FixedOffset> },
    Time { at: time::OffsetDateTime },
    Zoned { at: jiff::ZonedDateTime },
    Universal { at: DateTime<Utc> },
    Nested { parts: Vec<Reference> },
}

#[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u8,
    #[unique]
    reference: Reference,
}

fn amount(value: &str, note: &str) -> Reference {
    Reference::Amount { value: value.parse().unwrap(), note: note.into() }
}

fn equal_pairs() -> [[Reference; 2]; 5] {
    let offset = |hours| time::UtcOffset::from_hms(hours, 0, 0).unwrap();
    [
        ["1.5", "1.500"].map(|value| amount(value, "")),
        ["2024-05-01T10:00:00Z", "2024-05-01T12:00:00+02:00"]
            .map(|at| Reference::Local { at: at.parse().unwrap() }),
        [0, 2].map(|hours| Reference::Time { at: time::OffsetDateTime::UNIX_EPOCH.to_offset(offset(hours)) }),
        ["2024-05-01T11:00[+01:00]", "2024-05-01T12:00[+02:00]"]
            .map(|at| Reference::Zoned { at: at.parse().unwrap() }),
        ["7", "7.0"].map(|value| Reference::Nested { parts: vec![amount(value, "")] }),
    ]
}

#[tokio::test]
async fn searches_joins_and_unique_indexes_recognize_an_equal_value_in_another_form() {
    let node = crate::node().await;
    let [orders, others] =
        [node.define::<Order>("orders").await.unwrap(), node.define("others").await.unwrap()];
    for (id, [stored, reference]) in (0..).zip(equal_pairs()) {
        orders.write(&Order { id, reference: stored }).await.unwrap();
        let found = [orders.get(&id).await.unwrap().unwrap()];
        assert_eq!(orders.find().filter(Order::REFERENCE.eq(&reference)).all().await.unwrap(), found);
        assert_eq!(orders.index_read("reference", &reference).await.unwrap(), found);
        let pattern = Pattern::new(vec![Slot::Any, Slot::Is(mnemon_term::to_term(&reference).unwrap())]);
        assert_eq!(orders.match_object(&pattern.unwrap()).await.unwrap(), found);

        let second = Order { id: id + 100, reference };
        assert!(matches!(orders.write(&second).await, Err(Error::Duplicate { .. })), "{second:?}");
        others.write(&second).await.unwrap();
        let join = others.join(&orders, Order::REFERENCE, Order::REFERENCE);
        assert_eq!(join.all().await.unwrap().len(), usize::from(id) + 1, "{second:?}");
    }
}

#[tokio::test]
async fn a_text_that_looks_like_a_number_stays_text() {
    let node = crate::node().await;
    let orders = node.define::<Order>("orders").await.unwrap();
    for (id, note) in [(1, "1.5"), (2, "1.50")] {
        orders.write(&Order { id, reference: amount("1", note) }).await.unwrap();
    }
    assert_eq!(orders.find().filter(Order::REFERENCE.eq(amount("1.0", "1.5"))).count().await.unwrap(), 1);
}

#[tokio::test]
async fn a_value_with_one_form_uses_the_index() {
    let node = crate::node().await;
    let orders = node.define::<Order>("orders").await.unwrap();
    let find = orders.find().filter(Order::REFERENCE.eq(Reference::Universal { at: DateTime::UNIX_EPOCH }));
    assert_eq!(find.explain().unwrap().access, Access::Index("reference".into()));
}

#[tokio::test]
async fn a_remote_definition_gives_a_tagged_key_its_identity() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type", content = "value")]
    enum Label {
        Price(Decimal),
        Version(String),
    }
    #[derive(Serialize, Deserialize)]
    #[serde(remote = "Label")]
    enum StoredLabel {
        Price(Decimal),
        Version(String),
    }
    #[derive(Record, Debug, Serialize, Deserialize)]
    struct Shelf {
        #[serde(with = "StoredLabel")]
        label: Label,
    }
    let node = crate::node().await;
    let (shelves, price) =
        (node.define("shelves").await.unwrap(), |text: &str| Label::Price(text.parse().unwrap()));
    for label in ["1.5", "1.50"].into_iter().flat_map(|text| [price(text), Label::Version(text.into())]) {
        shelves.write(&Shelf { label }).await.unwrap();
    }
    assert_eq!(shelves.count().await.unwrap(), 3);
    let found = shelves.get(&price("1.500")).await.unwrap().unwrap();
    assert_eq!(format!("{:?}", found.label), "Price(1.50)");
}

#[tokio::test]
async fn a_tagged_key_with_several_forms_is_refused_but_a_stored_one_can_be_deleted() {
    #[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
    struct Booking {
        reference: Reference,
    }
    let node = crate::node().await;
    let bookings = node.define::<Booking>("bookings").await.unwrap();
    bookings.write(&Booking { reference: Reference::Universal { at: DateTime::UNIX_EPOCH } }).await.unwrap();
    for [reference, _] in equal_pairs() {
        let booking = Booking { reference };
        for refused in [
            bookings.write(&booking).await,
            bookings.insert_new(&booking).await.map(drop),
            bookings.dirty_write(&booking),
            node.transaction(async |tx| tx.write(&bookings, &booking).await).await,
        ] {
            assert!(matches!(refused, Err(Error::BadRecord { .. })), "{booking:?}: {refused:?}");
        }
        bookings.untyped().write(mnemon_term::to_record(&booking).unwrap().as_ref()).await.unwrap();
        assert_eq!(bookings.get(&booking.reference).await.unwrap().as_ref(), Some(&booking));
        assert!(bookings.delete_object(&booking).await.unwrap());
    }
    assert_eq!(bookings.count().await.unwrap(), 1);
}
