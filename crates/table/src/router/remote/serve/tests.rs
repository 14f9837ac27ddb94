//! Tests of a replica's replies, with a read barrier that fails on demand.

use mnemon_store::StoreError;

use super::*;
use crate::feed::Detail;
use crate::query::Query;
use crate::scripted_group::replicated_table;

fn no_quorum() -> Result<(), StoreError> {
    Err(StoreError::NoQuorum("n2 is down".to_owned()))
}

#[tokio::test]
async fn a_replica_that_cannot_catch_up_does_not_return_its_schema() {
    let (table, replica) = replicated_table();
    let newer = Some(table.schema().version() + 1);
    assert!(matches!(table.serve(newer, &Request::Schema).await, Ok(Reply::OtherSchema { .. })));
    *replica.barrier.lock() = no_quorum();
    assert!(matches!(table.serve(newer, &Request::Schema).await, Err(TableError::NoQuorum(_))));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_on_an_isolated_replica_fails() {
    let (table, replica) = replicated_table();
    let Ok(Reply::Session { id, .. }) = table.local().unwrap().open_subscription(Detail::Simple).await else {
        panic!("no session")
    };
    assert!(
        matches!(table.local().unwrap().next_events(id, 0).await, Ok(Reply::Events(events)) if events.is_empty())
    );
    *replica.barrier.lock() = no_quorum();
    assert!(matches!(table.local().unwrap().next_events(id, 1).await, Err(TableError::NoQuorum(_))));
}

#[tokio::test]
async fn a_read_follows_a_table_whose_replica_closes_during_the_barrier() {
    let (table, replica) = replicated_table();
    let version: &crate::TableVersion = &table;
    *replica.barrier.lock() = Err(StoreError::Closed);
    assert_eq!(version.caught_up_rows().await.err(), Some(TableError::Store(StoreError::Closed)));
    table.redirect_without_locking(replicated_table().0);
    assert!(matches!(version.caught_up_rows().await, Ok(None)));
}

#[tokio::test(start_paused = true)]
async fn a_routed_read_that_overlaps_a_schema_change_runs_again() {
    for request in [Request::Read(Read::Select(Query::all())), Request::RecordsAfter(Vec::new(), 1)] {
        let (table, replica) = replicated_table();
        let changed = table.clone();
        *replica.meanwhile.lock() = Some(Box::new(move || {
            changed.begin_layout_change(&changed.schema());
            changed.end_layout_change();
        }));
        assert_eq!(table.ask(request).await.and_then(Reply::records), Ok(Vec::new()));
        assert_eq!(table.shape(), 2, "the schema has changed during the read");
    }
}

#[test]
fn a_replica_that_was_removed_accepts_no_subscription() {
    let (table, _) = replicated_table();
    let version = table.local().unwrap();
    assert!(version.subscribe(Detail::Simple, None).unwrap().is_some());
    table.redirect_without_locking(replicated_table().0);
    assert!(version.subscribe(Detail::Simple, None).unwrap().is_none());
}

#[test]
fn an_oversized_reply_still_reports_that_its_step_has_run() {
    let step =
        Reply::Session { id: 7, reply: Box::new(Reply::Rows { bytes: vec![0; 2_000], ends_round: true }) };
    let sent = encode_reply(step, 1_000);
    let (received,): (Reply,) = RecordRef::parse(&sent).and_then(from_record).unwrap();
    let Reply::Session { id: 7, reply } = received else { panic!("the session is missing") };
    assert!(matches!(*reply, Reply::Refused(RemoteError::Other(_))), "{reply:?}");
}
