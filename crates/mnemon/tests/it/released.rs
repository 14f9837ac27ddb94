//! Tables that programs of released versions have written keep their records, keys and indexes.

#[path = "../fixtures/160b4ca2/records.rs"]
mod collated;
#[path = "../fixtures/a1d9499a/records.rs"]
mod records;

use mnemon::Node;

use self::collated::{Offer, OfferId, offers};
use self::records::{Event, INVOICE_TABLES, Invoice, InvoiceId, SECRET, events, invoices};

const COLLATIONS: &str =
    "Nullable Time ZonedTime Decimal Address Tuple List Set Map Struct Enum Reverse Default Enclosing";

async fn open_fixture(name: &str, commit: &str, secret: &str) -> Node {
    let data = crate::directory(name);
    mnemon_testkit::unpack_fixture(format!("tests/fixtures/{commit}/data").as_ref(), &data);
    let node = Node::builder().name("n1").data(data).secret(secret);
    node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap()
}

#[tokio::test]
async fn records_are_found_by_their_struct_keys_and_their_indexes() {
    let node = open_fixture("released-invoices", "a1d9499a", SECRET).await;
    for name in INVOICE_TABLES {
        let table = node.define::<Invoice>(name).await.unwrap();
        for invoice in invoices() {
            assert_eq!(table.get(&invoice.id).await.unwrap().as_ref(), Some(&invoice), "{name}");
            for filter in [
                Invoice::DUE.eq(invoice.due),
                Invoice::GRACE.eq(invoice.grace),
                Invoice::ORIGIN.eq(invoice.origin),
            ] {
                assert_eq!(
                    table.find().filter(filter).all().await.unwrap(),
                    std::slice::from_ref(&invoice),
                    "{name}"
                );
            }
            // The key has kept its identity, so this write adds no record.
            table.write(&invoice).await.unwrap();
            assert_eq!(
                table.find().filter(Invoice::METHOD.eq(invoice.method.clone())).all().await.unwrap().len(),
                2,
                "{name}"
            );
            let same_due = table.write(&Invoice { id: InvoiceId { tenant: 9, number: 9 }, ..invoice }).await;
            assert!(matches!(same_due, Err(mnemon::Error::Duplicate { .. })), "{name}: {same_due:?}");
        }
        for _before_and_after_the_rebuild in 0..2 {
            let all = invoices();
            for filter in
                [Invoice::ID.lt(&all[4].id), Invoice::DUE.lt(all[4].due), Invoice::ORIGIN.lt(all[4].origin)]
            {
                assert_eq!(
                    table.find().filter(filter).order_by(Invoice::GRACE).all().await.unwrap(),
                    all[..4],
                    "{name}"
                );
            }
            assert!(table.get(&all[4].id).await.unwrap().is_some());
            table.rebuild().await.unwrap();
        }
    }
    node.shutdown().await;
}

#[tokio::test]
async fn records_are_found_by_their_timestamps() {
    let node = open_fixture("released-events", "a1d9499a", SECRET).await;
    let table = node.define::<Event>("events").await.unwrap();
    for _before_and_after_the_rebuild in 0..2 {
        for event in events() {
            assert_eq!(table.get(&event.at).await.unwrap(), Some(event));
        }
        assert_eq!(table.find().order_by(Event::AT).all().await.unwrap(), events());
        assert_eq!(table.find().filter(Event::TAGS.eq(Vec::new())).all().await.unwrap(), events()[1..2]);
        table.rebuild().await.unwrap();
    }
    node.shutdown().await;
}

#[tokio::test]
async fn collated_keys_and_indexes_keep_their_order() {
    let node = open_fixture("released-offers", "160b4ca2", collated::SECRET).await;
    let all = offers();
    for name in collated::TABLES {
        let stored = node.table::<Vec<mnemon::Term>>(name).unwrap().schema();
        let collations = format!("{:?}", Vec::from_iter((0..11).map(|place| stored.collation(place))));
        let words = Vec::from_iter(collations.split(|letter: char| !letter.is_alphabetic()));
        for collation in COLLATIONS.split(' ') {
            assert!(words.contains(&collation), "{name} lacks {collation}: {collations}");
        }
        let table = node.define::<Offer>(name).await.unwrap();
        for offer in &all {
            let mut id = offer.id.clone();
            id.price.rescale(3);
            assert_eq!(table.get(&id).await.unwrap().as_ref(), Some(offer), "{name}");
            let tagged = table.find().filter(Offer::TAGS.eq(&offer.tags)).all().await.unwrap();
            assert_eq!(tagged, std::slice::from_ref(offer), "{name}");
            // The key has kept its identity, so this write adds no record.
            table.write(offer).await.unwrap();
            let id = OfferId { tenant: 9, ..id };
            let twin = Offer { id, starts: offer.starts.to_utc().fixed_offset(), ..offer.clone() };
            assert!(matches!(table.write(&twin).await, Err(mnemon::Error::Duplicate { .. })), "{name}");
        }
        let second = &all[1];
        for find in [
            table.find().filter(Offer::ID.ge(&second.id)).order_by(Offer::ID),
            table.find().filter(Offer::STARTS.ge(second.starts)).order_by(Offer::STARTS),
            table.find().filter(Offer::CREATED.ge(second.created)).order_by(Offer::CREATED),
            table.find().filter(Offer::STOCK.ge(second.stock)).order_by(Offer::STOCK),
            table.find().filter(Offer::ORIGIN.ge(second.origin)).order_by(Offer::ORIGIN),
            table.find().filter(Offer::LEVELS.ge(&second.levels)).order_by(Offer::LEVELS),
            table.find().filter(Offer::LIMITS.ge(&second.limits)).order_by(Offer::LIMITS),
            table.find().filter(Offer::RANK.ge(second.rank)).order_by(Offer::RANK),
            table.find().filter(Offer::CHAIN.ge(&second.chain)).order_by(Offer::CHAIN),
            table.find().filter(Offer::DISCOUNT.ge(second.discount)).order_by(Offer::DISCOUNT),
        ] {
            assert_eq!(find.all().await.unwrap(), all[1..], "{name}");
        }
        assert_eq!(table.count().await.unwrap(), 4, "{name}");
    }
    node.shutdown().await;
}
