//! Locks, their fencing tokens, and leader election.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use mnemon::otp::Agent;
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
#[ignore = "slow: `just slow` and CI run it"]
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

#[tokio::test(start_paused = true)]
async fn a_step_of_the_clock_does_not_elect_a_second_leader() {
    let (node, clock) = crate::node_at(1).await;
    let (locks, office, lease) =
        (node.locks("locks").await.unwrap(), Mutex::new(()), Duration::from_secs(10));
    let (elected, mut has_stepped) = (tokio::sync::Notify::new(), false);
    let first = locks.lead("scheduler", lease, |_| {
        let (held, is_reelected) = (office.try_lock().unwrap(), std::mem::replace(&mut has_stepped, true));
        clock.advance(3_600_000);
        elected.notify_one();
        async move {
            if !is_reelected {
                std::future::pending::<()>().await;
            }
            drop(held);
        }
    });
    let second = async {
        elected.notified().await;
        locks.lead("scheduler", lease, async |_| office.try_lock().is_ok()).await
    };
    assert_eq!(tokio::join!(first, second), (Ok(()), Ok(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_releases_the_locks_of_running_and_of_cancelled_leaders() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let (locks, lease) = (cluster[0].locks("locks").await.unwrap(), Duration::from_secs(3_600));
    let elected = Arc::new(tokio::sync::Barrier::new(3));
    let [running, cancelled] = ["running", "cancelled"].map(|name| {
        let (locks, elected) = (locks.clone(), elected.clone());
        tokio::spawn(async move {
            let work = |_| async {
                elected.wait().await;
                std::future::pending::<()>().await;
            };
            locks.lead(name, lease, work).await
        })
    });
    elected.wait().await;
    let others = cluster[1].locks("locks").await.unwrap();
    cancelled.abort();
    cluster.stop(0).await;
    assert!(running.await.unwrap().is_err());
    for name in ["running", "cancelled"] {
        assert!(others.try_acquire(name, lease).await.unwrap().unwrap().release().await.unwrap());
        others.lead(name, lease, async |_| ()).await.unwrap();
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_shutdown_completes_although_the_end_of_a_leader_drops_its_future() {
    for does_work_fail in [true, false] {
        let node = crate::node().await;
        // The shutdown first waits for this process, and closes the channels last.
        let _process = Agent::begin(|| 1).start(node.system()).await.unwrap();
        let mut subscriber = node.subscribe("news").await;
        let (locks, elected) = (node.locks("locks").await.unwrap(), tokio::sync::Notify::new());
        let work = |_| async {
            elected.notify_one();
            while !does_work_fail || node.ready().is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            _ = locks.lead("scheduler", Duration::from_secs(10), work) => {}
            () = async { elected.notified().await; node.shutdown().await } => {}
        }
        if does_work_fail {
            node.shutdown().await;
        }
        assert!(matches!(subscriber.recv().now_or_never(), Some(None)), "{does_work_fail}");
    }
}
