//! Loops over operations that never wait still let other tasks run.

use std::time::Duration;

use mnemon::Kind;
use mnemon::query::{Pattern, Query, Slot};

use crate::node;

/// Far more operations than tokio's cooperative budget lets a task run without yielding.
const ROUNDS: u32 = 1_000;

#[tokio::test]
async fn a_loop_over_ready_operations_yields_to_other_tasks() {
    let node = node().await;
    let table = node.create_table::<(u32, i64)>("counts").kind(Kind::OrderedSet).index("val").await.unwrap();
    let (query, pattern) = (Query::all(), Pattern::new(vec![Slot::Any, Slot::Any]).unwrap());
    macro_rules! check {
        ($($operation:expr;)*) => {$(
            let other = tokio::spawn(async {});
            for _ in 0..ROUNDS {
                let _answer = $operation.await.unwrap();
            }
            assert!(other.is_finished(), "{}", stringify!($operation));
        )*};
    }
    let mut subscription = table.subscribe().unwrap();
    for count in 0..ROUNDS {
        table.dirty_write(&(1, count.into())).unwrap();
    }
    check! {
        node.transaction(async |tx| tx.read(&table, &1).await);
        subscription.recv();
        table.write(&(1, 1));
        table.write_with_ttl(&(1, 1), Duration::from_secs(60));
        table.insert_new(&(1, 1));
        table.update_counter(&1, "val", 1);
        table.read(&1);
        table.lookup(&1);
        table.contains_key(&1);
        table.range(0..9);
        table.index_read("val", &1);
        table.match_object(&pattern);
        table.select(&query);
        table.fold(0, |sum, _| sum + 1);
        table.snapshot();
        table.unreadable();
        table.count();
        table.first::<u32>();
        table.last::<u32>();
        table.next(&1_u32);
        table.prev(&1_u32);
        table.delete_object(&(1, 1));
        table.delete(&1);
        table.clear();
    }
}
