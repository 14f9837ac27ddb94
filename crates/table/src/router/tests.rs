//! Tests of the retry rules, with scripted replicas and a paused clock.

use parking_lot::Mutex;

use super::cluster::Placing;
use super::deadline::PAUSES;
use super::remote::{Node, Request, TableCall};
use super::{Extent, *};
use crate::directory::Partitioned;
use crate::schema::{Placement, Schema};
use crate::table::Table;

const QUORUM_WAIT: Duration = Duration::from_secs(5);

/// A group whose replicas are on nodes 1 and 2. This node is 0.
struct TwoReplicas;

impl Transport for TwoReplicas {
    fn own_node(&self) -> u128 {
        0
    }

    fn replicas(&self, _: GroupId) -> Vec<u128> {
        vec![1, 2]
    }

    fn other_nodes(&self, _: GroupId) -> Vec<u128> {
        vec![0]
    }

    fn send(&self, _: u128, _: GroupId, _: Protocol, _: Vec<u8>) -> Placing<Option<Vec<u8>>> {
        Box::pin(async { Err(StoreError::OutcomeUnknown("the connection was lost".to_owned()).into()) })
    }

    fn quorum_wait(&self) -> Duration {
        QUORUM_WAIT
    }

    fn is_down(&self, _: GroupId) -> bool {
        false
    }

    fn describe_outage(&self, _: GroupId) -> String {
        String::new()
    }
}

/// A call whose attempts have these outcomes. The last one repeats. Without any, its destination is outdated.
struct Scripted {
    to: Destination,
    only_reads: bool,
    outcomes: Vec<Outcome>,
    tried: Mutex<Vec<u128>>,
}

fn scripted(only_reads: bool, outcomes: &[Outcome]) -> Scripted {
    let (to, tried) = (Destination::receiving("t~0", mnemon_store::TableId(0)), Mutex::default());
    Scripted { to, only_reads, outcomes: outcomes.to_vec(), tried }
}

impl Call for Scripted {
    type Reply = Outcome;

    fn destination(&self) -> &Destination {
        &self.to
    }

    fn locate(&self) -> Location {
        if self.outcomes.is_empty() { Location::Outdated } else { Location::Remote { group: GroupId(1) } }
    }

    fn only_reads(&self) -> bool {
        self.only_reads
    }

    fn run_here(&self, _: Arc<Table>) -> Attempting<'_, Outcome> {
        unreachable!("this node has no replica")
    }

    fn run_on(&self, peer: Peer, _: Address) -> Attempting<'_, Option<Outcome>> {
        let mut tried = self.tried.lock();
        let outcome = self.outcomes.get(tried.len()).or(self.outcomes.last()).copied();
        tried.push(peer.node());
        Box::pin(std::future::ready(outcome))
    }

    fn failed(error: TableError) -> Outcome {
        Outcome::of(&error)
    }

    fn outcome(reply: &Outcome) -> Outcome {
        *reply
    }
}

/// Routes a request that is split into the next of `layouts` each time. Returns each final call's outcome and
/// the nodes that it tried.
async fn route(layouts: Vec<Vec<Scripted>>) -> Vec<(Outcome, Vec<u128>)> {
    let (router, transport) = (Router::default(), Arc::new(TwoReplicas) as Arc<dyn Transport>);
    assert!(router.transport.set(Arc::downgrade(&transport)).is_ok());
    let mut layouts = layouts.into_iter();
    let (parts, ()) = router.route(|| layouts.next().map(|calls| (calls, ())).ok_or(())).await.unwrap();
    parts.into_iter().map(|(call, outcome)| (outcome, call.tried.into_inner())).collect()
}

const LOCKED: Outcome = Outcome::Rejected(Rejected::Locked);
const NO_QUORUM: Outcome = Outcome::Rejected(Rejected::NoQuorum);

#[tokio::test(start_paused = true)]
async fn only_a_read_is_repeated_after_an_unknown_outcome() {
    let outcomes = [Outcome::Unknown, Outcome::Done];
    let results = route(vec![vec![scripted(true, &outcomes), scripted(false, &outcomes)]]).await;
    assert_eq!(results, [(Outcome::Done, vec![1, 2]), (Outcome::Unknown, vec![1])]);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_part_is_retried_without_repeating_the_others() {
    let parts = vec![scripted(false, &[Outcome::Done]), scripted(false, &[LOCKED, NO_QUORUM, Outcome::Done])];
    assert_eq!(route(vec![parts]).await, [(Outcome::Done, vec![1]), (Outcome::Done, vec![1, 1, 2])]);
}

#[tokio::test(start_paused = true)]
async fn a_call_is_retried_when_the_replicas_that_it_has_reached_close() {
    let closed = Outcome::of(&StoreError::Closed.into());
    let call = scripted(false, &[closed, closed, Outcome::Done]);
    assert_eq!(route(vec![vec![call]]).await, [(Outcome::Done, vec![1, 2, 1])]);
}

#[tokio::test(start_paused = true)]
async fn a_closed_replica_does_not_hide_that_its_group_has_no_quorum() {
    let outcomes = [NO_QUORUM, Outcome::of(&StoreError::Closed.into())].repeat(100);
    assert_eq!(route(vec![vec![scripted(false, &outcomes)]]).await[0].0, NO_QUORUM);
}

#[tokio::test(start_paused = true)]
async fn a_request_is_split_again_only_if_nothing_was_applied() {
    let layouts = |only_reads| {
        let first = vec![scripted(only_reads, &[Outcome::Done]), scripted(only_reads, &[])];
        vec![first, vec![scripted(only_reads, &[Outcome::Done])]]
    };
    assert_eq!(route(layouts(true)).await, [(Outcome::Done, vec![1])]);
    assert_eq!(route(layouts(false)).await, [(Outcome::Done, vec![1]), (LOCKED, vec![])]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_is_missing_at_the_deadline_is_not_reported_as_a_missing_table() {
    let schema = Schema::builder("t").partitioned(1).placement(Placement::Count(1)).build().unwrap();
    let to = Partitioned::of_table(&schema).unwrap().destination(0);
    let call = Scripted { to, ..scripted(false, &[Outcome::Rejected(Rejected::NoTable)]) };
    let started = Instant::now();
    assert_eq!(route(vec![vec![call]]).await[0].0, LOCKED);
    assert!(started.elapsed().abs_diff(MOVE_WAIT) <= PAUSES[1], "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn one_deadline_covers_all_layouts_and_retries() {
    for (outcome, limit) in [(LOCKED, MOVE_WAIT), (NO_QUORUM, QUORUM_WAIT)] {
        let mut layouts: Vec<_> = (0..30).map(|_| vec![scripted(false, &[])]).collect();
        layouts.push(vec![scripted(false, &[outcome])]);
        let started = Instant::now();
        assert_eq!(route(layouts).await[0].0, outcome);
        assert!(started.elapsed().abs_diff(limit) <= PAUSES[1], "{outcome:?}: {:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_prepared_again_keeps_its_deadline() {
    let ((table, _group), started) = (crate::scripted_group::replicated_table(), Instant::now());
    let request = || async {
        // The schema changes for a while, and then the table stays locked.
        if started.elapsed() > MOVE_WAIT / 4 {
            route(vec![vec![scripted(false, &[LOCKED])]]).await;
        }
        Err::<(), _>(TableError::Transforming(table.name()))
    };
    assert!(table.with_current_schema(request).await.is_err());
    assert!(started.elapsed().abs_diff(MOVE_WAIT) <= PAUSES[1], "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_unsupported_call_fails_at_once_while_its_table_is_moving() {
    let (router, transport) = (Router::default(), Arc::new(TwoReplicas) as Arc<dyn Transport>);
    assert!(router.transport.set(Arc::downgrade(&transport)).is_ok());
    router.moves.begin("t", Extent::Cluster);
    let unsupported = Outcome::Rejected(Rejected::Unsupported);
    let (call, outcome) = router.call(scripted(false, &[unsupported])).await.unwrap();
    assert_eq!((outcome, call.tried.into_inner()), (unsupported, vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_replica_fails_a_forwarded_request_after_its_own_timeout() {
    let (router, transport) = (Router::default(), Arc::new(TwoReplicas) as Arc<dyn Transport>);
    assert!(router.transport.set(Arc::downgrade(&transport)).is_ok());
    // A replica's own timeout comes first, even if it is late.
    let own_timeout = timeout(QUORUM_WAIT * 2, std::future::pending::<()>());
    assert!(router.limit_wait(own_timeout).await.unwrap().is_err());
    let started = Instant::now();
    let error = router.limit_wait(std::future::pending::<()>()).await.unwrap_err();
    assert_eq!(Outcome::of(&error), Outcome::Unknown);
    assert!(started.elapsed().abs_diff(QUORUM_WAIT + MOVE_WAIT) <= PAUSES[0]);
}

#[tokio::test]
async fn a_call_in_a_session_is_sent_only_to_its_holder() {
    let catalog = Catalog::local(Box::new(mnemon_store::SystemClock));
    let table = catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    let (to, request) = (Destination::whole("t"), Arc::new(Request::Page { session: 1, page: 0 }));
    let (sent, lost) = (Some(Outcome::Unknown), Some(Outcome::Rejected(Rejected::Unavailable)));
    // Without a reply from any node, the router keeps trying until its deadline.
    for (holder, expected) in [(Node::Other(2), [None, sent]), (Node::Own, [lost, lost])] {
        let call = TableCall::new(table.clone(), to.clone(), request.clone(), Arc::clone(&table.schema()));
        let call = call.pin_to(Some(holder));
        for (node, expected) in [1, 2].into_iter().zip(expected) {
            let reply = call
                .run_on(
                    Peer::new(Arc::new(TwoReplicas), node, GroupId(1)),
                    Address::new(to.clone(), GroupId(1)),
                )
                .await;
            assert_eq!(reply.as_ref().map(TableCall::outcome), expected, "{holder:?} on node {node}");
        }
    }
}
