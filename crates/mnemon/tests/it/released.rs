//! Tables that a program of commit a1d9499a has written keep their records, keys and indexes.

#[path = "../fixtures/a1d9499a/records.rs"]
mod records;

use mnemon::Node;

use self::records::{Event, INVOICE_TABLES, Invoice, InvoiceId, SECRET, events, invoices};

async fn open_fixture(name: &str) -> Node {
    let data = crate::directory(name);
    mnemon_sim::unpack_fixture("tests/fixtures/a1d9499a/data".as_ref(), &data);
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
    }
    node.shutdown().await;
}

#[tokio::test]
async fn records_are_found_by_their_timestamps() {
    let node = open_fixture("released-events").await;
    let table = node.define::<Event>("events").await.unwrap();
    let [first, others @ ..] = events();
    assert_eq!(table.get(&first.at).await.unwrap(), Some(first));
    for event in others {
        assert!(table.contains_key(&event.at).await.unwrap());
    }
    node.shutdown().await;
}
