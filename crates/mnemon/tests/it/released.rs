//! Tables that a program of commit a1d9499a has written keep their records, keys and indexes.

#[path = "../fixtures/a1d9499a/records.rs"]
mod records;

use mnemon::Node;

use self::records::{Event, INVOICE_TABLES, Invoice, InvoiceId, SECRET, events, invoices};

async fn open_fixture(name: &str) -> Node {
    let data = crate::directory(name);
    mnemon_testkit::unpack_fixture("tests/fixtures/a1d9499a/data".as_ref(), &data);
    let node = Node::builder().name("n1").data(data).secret(SECRET);
    node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap()
}

#[tokio::test]
async fn records_are_found_by_their_struct_keys_and_their_indexes() {
    let node = open_fixture("released-invoices").await;
    for name in INVOICE_TABLES {
        let table = node.define::<Invoice>(name).await.unwrap();
        for invoice in invoices() {
            assert_eq!(table.get(&invoice.id).await.unwrap().as_ref(), Some(&invoice), "{name}");
            for filter in [
                Invoice::DUE.eq(invoice.due),
                Invoice::GRACE.eq(invoice.grace),
                Invoice::ORIGIN.eq(invoice.origin),
            ] {
                assert_eq!(table.filter(filter).await.unwrap(), std::slice::from_ref(&invoice), "{name}");
            }
            // The key has kept its identity, so this write adds no record.
            table.write(&invoice).await.unwrap();
            assert_eq!(
                table.filter(Invoice::METHOD.eq(invoice.method.clone())).await.unwrap().len(),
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
    let node = open_fixture("released-events").await;
    let table = node.define::<Event>("events").await.unwrap();
    for _before_and_after_the_rebuild in 0..2 {
        for event in events() {
            assert_eq!(table.get(&event.at).await.unwrap(), Some(event));
        }
        assert_eq!(table.find().order_by(Event::AT).all().await.unwrap(), events());
        assert_eq!(table.filter(Event::TAGS.eq(Vec::new())).await.unwrap(), events()[1..2]);
        table.rebuild().await.unwrap();
    }
    node.shutdown().await;
}
