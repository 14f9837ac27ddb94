//! Locks, their fencing tokens, and leader election.

use std::sync::Arc;
use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{ManualClock, Node};
use tokio::sync::{Mutex, mpsc};

#[tokio::test]
async fn an_expired_holder_cannot_renew_or_release_the_lock_of_its_successor() {
    let clock = Arc::new(ManualClock::at(1));
    let node = Node::builder().clock(clock.clone()).start().await.unwrap();
    let locks = node.locks("locks").await.unwrap();
    let acquire = async || locks.try_acquire("job", Duration::from_secs(10)).await.unwrap();
    let mut first = acquire().await.unwrap();
    clock.advance(9_000);
    assert!(first.renew().await.unwrap());
    clock.advance(9_000);
    assert!(acquire().await.is_none());
    clock.advance(1_000);
    let second = acquire().await.unwrap();
    assert!(second.token() > first.token());
    assert!(!first.renew().await.unwrap());
    assert!(!first.release().await.unwrap());
    assert!(acquire().await.is_none());
    assert!(second.release().await.unwrap());
    assert!(acquire().await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_cut_off_stops_before_the_next_one_starts() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let (office, (report, mut reports)) = (Arc::new(Mutex::new(())), mpsc::unbounded_channel());
    let mut candidates = tokio::task::JoinSet::new();
    for at in 0..3 {
        let (locks, office, report) =
            (cluster[at].locks("locks").await.unwrap(), office.clone(), report.clone());
        candidates.spawn(async move {
            let work = |token| {
                let held = office.clone().try_lock_owned();
                report.send((at, token, held.is_ok())).unwrap();
                async move {
                    std::future::pending::<()>().await;
                    drop(held);
                }
            };
            locks.lead("scheduler", Duration::from_secs(4), work).await
        });
    }
    let (first, first_token, _) = reports.recv().await.unwrap();
    cluster.cut(&[first]);
    let (second, second_token, is_alone) = reports.recv().await.unwrap();
    assert!(second != first && second_token > first_token && is_alone);
    candidates.shutdown().await;
    cluster.shutdown().await;
}
