//! Savepoints that run at the same time as other parts of their transaction.

use mnemon::testing::TestCluster;
use mnemon::{Error, Transaction};
use tokio::sync::Barrier;

use crate::placements::define;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_savepoint_never_discards_other_writes_from_a_commit() {
    let cluster = TestCluster::start(1).await.unwrap();
    for placement in ["local", "partitioned"] {
        let table = &define::<(u32, u32)>(&cluster[0], placement).await.unwrap();
        for (fails, other, expected) in [
            (true, "savepoint", (Err(Error::OverlappingSavepoint), 0)),
            (true, "write", (Err(Error::OverlappingSavepoint), 0)),
            (true, "read", (Ok(()), 0)),
            (false, "savepoint", (Ok(()), 2)),
        ] {
            let overlap = |tx: Transaction| async move {
                let both = Barrier::new(2);
                // The body may use the outer handle.
                let first = tx.nested(async |_| {
                    tx.write(table, &(1, 1)).await?;
                    both.wait().await;
                    if fails { Err(Error::Aborted("sold out".into())) } else { Ok(()) }
                });
                let second = async {
                    let done = match other {
                        "savepoint" => tx.nested(async |tx| tx.write(table, &(2, 2)).await).await,
                        "write" => tx.write(table, &(2, 2)).await,
                        _ => tx.read(table, &2).await.map(drop),
                    };
                    both.wait().await;
                    done
                };
                tokio::join!(first, second).1
            };
            assert_eq!(
                (cluster[0].transaction(overlap).await, table.count().await.unwrap()),
                expected,
                "{placement} {other}"
            );
        }
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overlap_is_remembered_when_the_transaction_reaches_another_group() {
    let cluster = TestCluster::start(1).await.unwrap();
    let first =
        &cluster[0].open_or_create::<(u32, u32)>("first").copies(mnemon::Placement::All).await.unwrap();
    let second = &define::<(u32, u32)>(&cluster[0], "partitioned").await.unwrap();
    let overlap = |tx: Transaction| async move {
        let both = Barrier::new(2);
        let failing = tx.nested(async |_| {
            both.wait().await;
            Err::<(), _>(Error::Aborted("sold out".into()))
        });
        let other = async { (tx.write(first, &(1, 1)).await, both.wait().await).0 };
        tokio::join!(biased; failing, other).1?;
        tx.write(second, &(1, 1)).await
    };
    assert_eq!(cluster[0].transaction(overlap).await, Err(Error::OverlappingSavepoint));
    cluster.shutdown().await;
}
