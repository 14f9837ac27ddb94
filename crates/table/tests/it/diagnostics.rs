//! What transactions report to operators.

use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_store::SystemClock;
use mnemon_table::diagnostics::KeyReport;
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Transaction};
use mnemon_term::{Record, Term};

#[tokio::test]
async fn a_conflict_is_traced_and_counted_once_by_its_key() {
    for reads_again in [false, true] {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = &catalog.admin().create(Schema::builder("stock").build().unwrap()).await.unwrap();
        let (key, is_first) = (&Term::from(7), &AtomicBool::new(true));
        let record = &Record::new([key, key]).unwrap();
        let trace = || catalog.diagnostics.tracer.poll(String::new(), Box::new(|_| true)).unwrap().0;
        trace();
        let body = |transaction: Transaction| async move {
            transaction.read(table, key).await?;
            if is_first.swap(false, Ordering::Relaxed) {
                table.write(record.as_ref()).await?;
            }
            if reads_again {
                transaction.read(table, key).await?;
            }
            transaction.write(table, record.as_ref()).await
        };
        catalog.transaction(body).await.unwrap();
        let events = Vec::from_iter(trace().iter().map(|event| format!("{}: {}", event.text, event.outcome)));
        assert_eq!(events, ["transaction on stock: conflict", "transaction on stock: ok"]);
        assert_eq!(
            catalog.contended_keys(5),
            [KeyReport { table: "stock".into(), key: "7".into(), amount: 1 }]
        );
    }
}
