//! Many transactions on one replicated row.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures_util::future::join_all;
use mnemon::testing::TestCluster;
use mnemon::{Transaction, TransactionOptions};

#[tokio::test(flavor = "multi_thread")]
async fn transactions_on_a_hot_row_queue_instead_of_running_again() {
    const BUYERS: u32 = 60;
    let cluster = TestCluster::start(3).await.unwrap();
    let runs = &AtomicU32::new(0);
    let mut stocks = Vec::new();
    for node in 0..3 {
        stocks.push((&cluster[node], cluster[node].open_or_create::<(u32, u32)>("stock").await.unwrap()));
    }
    let options = TransactionOptions { deadline_ms: 60_000, read_only: false };
    let buy = async |buyer: u32| {
        let (node, stock) = &stocks[buyer as usize % 3];
        let buy = async |tx: Transaction| {
            runs.fetch_add(1, Relaxed);
            let sold = tx.read(stock, &1).await?.map_or(0, |(_, sold)| sold);
            tx.write(stock, &(1, sold + 1)).await
        };
        node.transaction_with(options, buy).await.unwrap();
    };
    join_all((0..BUYERS).map(buy)).await;
    assert_eq!(stocks[0].1.read(&1).await, Ok(Some((1, BUYERS))));
    assert!(2 * runs.load(Relaxed) <= 5 * BUYERS, "{runs:?}");
    cluster.shutdown().await;
}
