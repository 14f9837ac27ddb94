//! Two releases of a program use one table.

use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use mnemon::join::sum;
use mnemon::query::{Access, Query};
use mnemon::{Error, KeyRange, Kind, OnDifference, Record, Setting};
use serde::{Deserialize, Serialize};

use crate::replica_storage::eventually;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum OldState {
    Open,
    Done,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum NewState {
    Open,
    Done,
    Archived,
}

#[derive(Record, Debug, PartialEq, Serialize, Deserialize)]
struct Order<S> {
    id: u32,
    #[index]
    state: S,
    total: i64,
}

type Old = Order<OldState>;
type New = Order<NewState>;

fn old(id: u32) -> Old {
    Order { id, state: OldState::Open, total: 7 }
}

#[tokio::test]
async fn records_with_a_new_variant_neither_stop_the_old_release_nor_shorten_its_pages() {
    let node = crate::node().await;
    node.define::<Old>("orders").kind(Kind::OrderedSet).await.unwrap();
    let new = node.define::<New>("orders").await.unwrap();
    (0..20).for_each(|id| new.dirty_write(&Order { id, state: NewState::Archived, total: 0 }).unwrap());
    let orders = node.define::<Old>("orders").await.unwrap();
    (20..25).for_each(|id| orders.dirty_write(&old(id)).unwrap());

    let archived = new.find().filter(New::STATE.gt(NewState::Done));
    assert_eq!(
        (archived.count().await, archived.explain().unwrap().access),
        (Ok(20), Access::Index("state".into()))
    );

    let skipping = orders.skip_unreadable();
    assert_eq!(skipping.range(KeyRange::of(..).limit(2)).await.unwrap(), [20, 21].map(old));
    assert_eq!(node.catalog().type_faults().skipped_records(), 20);
    assert_eq!(skipping.dirty_select(&Query::all().limit(2)).unwrap(), [20, 21].map(old));
    assert!(matches!(
        (orders.find().all().await, orders.find().count().await),
        (Err(Error::Term(_)), Ok(25))
    ));
    let readable = orders.find().skip_unreadable();
    let page = readable.page(3).await.unwrap();
    assert_eq!((page.records, readable.count().await), ([20, 21, 22].map(old).into(), Ok(5)));
    assert_eq!(readable.after(page.next).stream().try_collect::<Vec<_>>().await.unwrap(), [23, 24].map(old));
}

#[tokio::test]
async fn a_migration_locks_the_old_release_out_of_every_search() {
    let node = crate::node().await;
    let orders = node.define::<Old>("orders").await.unwrap();
    orders.write(&old(1)).await.unwrap();
    let total = orders.join(&orders, Old::ID, Old::ID).select((sum(Old::TOTAL.of::<0>()),));
    let failed = node.define::<Old>("orders").try_migration("cents", |_: Old| Err::<Old, _>("no rate")).await;
    assert!(
        matches!(&failed, Err(Error::BadRecord { cause, .. }) if cause.contains("key 1") && cause.contains("no rate")),
        "{failed:?}"
    );
    assert_eq!(total.all().await.unwrap(), [(7,)]);

    node.define::<Old>("orders").migration("cents", |old: Old| Order { total: 700, ..old }).await.unwrap();
    let cheap = || Old::TOTAL.lt(10);
    for error in [
        total.all().await.err(),
        orders.find().filter(cheap()).all().await.err(),
        orders.find().filter(cheap()).stream().next().await.and_then(Result::err),
        node.transaction(async |tx| tx.find(&orders).filter(cheap()).all().await).await.err(),
    ] {
        assert!(matches!(error, Some(Error::BadSchema(_))), "{error:?}");
    }
    assert_eq!(node.catalog().locked_out_tables(), ["orders"]);
    drop((orders, total));
    assert!(node.catalog().locked_out_tables().is_empty());
}

#[tokio::test]
async fn a_ttl_or_unique_index_that_is_no_longer_declared_is_removed_only_on_request() {
    let node = crate::node().await;
    let define = || node.define::<Old>("orders");
    define().unique("state").ttl(Duration::from_secs(3_600)).await.unwrap();
    for handling in [OnDifference::Apply, OnDifference::Refuse, OnDifference::Strengthen] {
        assert!(matches!(define().on_difference(handling).await, Err(Error::BadSchema(_))));
    }
    let kept = define().on_difference(OnDifference::Warn).await.unwrap();
    assert_eq!(
        Vec::from_iter(kept.differences().iter().map(|of| of.setting)),
        [Setting::Ttl, Setting::Unique]
    );
    let orders = define().remove_undeclared().await.unwrap();
    (0..2).for_each(|id| orders.dirty_write(&old(id)).unwrap());
    assert_eq!(
        (orders.ttl(&1).await, orders.differences(), orders.schema().indexes()),
        (Ok(None), &[][..], &[1][..])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_out_replica_is_not_ready_until_a_reverse_migration_brings_its_release_back() {
    let cluster = mnemon::testing::TestCluster::start(2).await.unwrap();
    let to_cents = |order: Old| Order { total: 100 * order.total, ..order };
    let euros = cluster[0].define::<Old>("orders").await.unwrap();
    euros.write(&old(1)).await.unwrap();
    let cents = cluster[1].define::<Old>("orders").migration("cents", to_cents).await.unwrap();
    cents.write(&Order { total: 700, ..old(2) }).await.unwrap();
    let is_locked_out =
        |node: usize| cluster[node].ready().is_err_and(|cause| cause.to_string().contains("orders"));
    eventually(async || is_locked_out(0).then_some(())).await;
    assert!(!is_locked_out(1));

    let to_euros = |order: Old| Order { total: order.total / 100, ..order };
    let again =
        cluster[0].define::<Old>("orders").migration("cents", to_cents).migration("euros again", to_euros);
    assert_eq!(again.await.unwrap().find().order_by(Old::ID).all().await.unwrap(), [1, 2].map(old));
    eventually(async || (!is_locked_out(0) && is_locked_out(1)).then_some(())).await;
    cluster.shutdown().await;
}
