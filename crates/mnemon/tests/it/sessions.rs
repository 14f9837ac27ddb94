//! The store for `tower-sessions`.

use std::time::{Duration, UNIX_EPOCH};

use mnemon::Sessions;
use tower_sessions_core::SessionStore as _;
use tower_sessions_core::session::{Id, Record};

#[tokio::test]
async fn sessions_get_distinct_ids_and_expire() {
    let (node, clock) = crate::node_at(1_000).await;
    let store = Sessions::new(node.open_or_create("sessions").await.unwrap());
    let at = |second| (UNIX_EPOCH + Duration::from_secs(second)).into();
    let mut first = Record { id: Id(-1), data: [("user".into(), "Ada".into())].into(), expiry_date: at(2) };
    let mut second = first.clone();
    store.create(&mut first).await.unwrap();
    store.create(&mut second).await.unwrap();
    assert_ne!(first.id, second.id);
    assert_eq!(store.load(&Id(-1)).await.unwrap(), Some(first));

    second.expiry_date = at(3);
    store.save(&second).await.unwrap();
    clock.advance(1_000);
    assert_eq!(store.load(&Id(-1)).await.unwrap(), None);
    assert_eq!(store.load(&second.id).await.unwrap().as_ref(), Some(&second));

    second.expiry_date = at(1);
    store.save(&second).await.unwrap();
    assert_eq!(store.load(&second.id).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn saving_a_deleted_session_does_not_revive_it() {
    let cluster = mnemon::testing::TestCluster::start(2).await.unwrap();
    for placement in ["local", "remote", "partitioned", "eventual"] {
        let store = Sessions::new(crate::placements::define(&cluster[1], placement).await.unwrap());
        let expiry_date = (UNIX_EPOCH + Duration::from_secs(1 << 33)).into();
        let mut session = Record { id: Id(1), data: [].into(), expiry_date };
        store.create(&mut session).await.unwrap();
        session.data.insert("user".into(), "Ada".into());
        for expected in [Some(session.clone()), None] {
            store.save(&session).await.unwrap();
            assert_eq!(store.load(&session.id).await.unwrap(), expected, "{placement}");
            store.delete(&session.id).await.unwrap();
        }
    }
    cluster.shutdown().await;
}
