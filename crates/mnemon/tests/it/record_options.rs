//! Conditional writes, and the time to live of single keys.

use std::time::Duration;

use mnemon::Error;

use crate::cluster::{cluster, stop};
use crate::placements::{EVENTUAL, STRONG, define};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test(flavor = "multi_thread")]
async fn times_to_live_and_conditional_writes_work_on_every_placement() {
    let nodes = cluster("record_options", 2).await;
    for placement in STRONG.into_iter().chain(EVENTUAL).chain(["local"]) {
        let table = define::<(u8, u8)>(&nodes[1], placement).await.unwrap();
        let hours =
            async || table.ttl(&1).await.unwrap().map(|ttl| (ttl + HOUR / 2).as_secs() / HOUR.as_secs());
        assert!(!table.expire(&1, HOUR).await.unwrap(), "{placement}");
        nodes[1].transaction(async |tx| tx.write_with_ttl(&table, &(1, 1), HOUR).await).await.unwrap();
        assert_eq!(hours().await, Some(1), "{placement}");
        assert!(table.expire(&1, 2 * HOUR).await.unwrap(), "{placement}");
        assert_eq!(hours().await, Some(2), "{placement}");
        assert!(table.expire(&1, Duration::MAX).await.unwrap(), "{placement}");
        assert!(table.persist(&1).await.unwrap(), "{placement}");
        assert_eq!(hours().await, None, "{placement}");
        if EVENTUAL.contains(&placement) {
            assert!(matches!(table.compare_and_swap(&(1, 1), &(1, 2)).await, Err(Error::Unsupported { .. })));
            continue;
        }
        assert!(matches!(table.compare_and_swap(&(1, 1), &(2, 2)).await, Err(Error::BadRecord { .. })));
        let swaps = tokio::try_join!(
            table.compare_and_swap(&(1, 1), &(1, 2)),
            table.compare_and_swap(&(1, 1), &(1, 3))
        );
        let (first, second) = swaps.unwrap();
        assert_ne!(first, second, "{placement}");
        assert!(!table.insert_new_with_ttl(&(1, 4), HOUR).await.unwrap(), "{placement}");
        assert_eq!(table.read(&1).await.unwrap(), Some((1, if first { 2 } else { 3 })), "{placement}");
        table.delete(&1).await.unwrap();
        assert!(table.insert_new_with_ttl(&(1, 4), 3 * HOUR).await.unwrap(), "{placement}");
        assert_eq!(hours().await, Some(3), "{placement}");
    }
    stop(nodes).await;
}
