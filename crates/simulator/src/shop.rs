//! The workload of durable servers: carts that reserve stock, release it by timers, and report to a ledger.
//!
//! Each node's process runs the program in `program.rs`. Its clients are here, and its checks are in
//! `invariants/servers.rs`. Most scenarios add accounts (`accounts.rs`, `billing.rs`).

pub(crate) mod accounts;
pub(crate) mod billing;
pub(crate) mod program;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use mnemon_servers::Error;
use mnemon_testkit::Random;
use tokio::task::{JoinSet, spawn_local};

use crate::cluster::Cluster;
use crate::invariants::availability::{self, WITHIN_MS};
use crate::invariants::{self, servers};
use crate::operations::membership;
use crate::schedule;
use crate::timeline::{self, note};
use program::{CARTS, ITEMS, Order, Shop};

const CLIENTS_PER_NODE: usize = 2;
/// How long the clients keep working after the last operation or fault.
const AFTERMATH: Duration = Duration::from_secs(2);
/// How many nodes a client tries with one idempotency key.
const TRIES: usize = 3;

/// A client's order, and what it has learned about it.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) cart: u64,
    pub(crate) id: u64,
    pub(crate) start_ms: u64,
    /// When it was first acknowledged.
    pub(crate) done_ms: Option<u64>,
    /// The replies, each of which is the order's position in its cart's history.
    pub(crate) replies: Vec<usize>,
    pub(crate) may_have_effect: bool,
}

#[derive(Clone, Copy)]
enum Method {
    Call,
    CallOnce,
    Send,
}

/// Runs `work` in a node's process. Returns `None` if the program has not started, and `Some(None)` if it ends first.
pub(crate) async fn in_process<F>(
    cluster: &Cluster,
    node: usize,
    work: impl FnOnce(Shop) -> F,
) -> Option<Option<F::Output>>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let machine = &cluster.nodes[node].machine;
    let shop = machine.program.lock().upgrade()?.shop.get()?.clone();
    Some(machine.execute(work(shop)).await)
}

pub(crate) async fn run(cluster: &Rc<Cluster>) {
    note("run", "the clients start");
    let (is_over, requests) = (Rc::new(Cell::new(false)), Rc::new(RefCell::default()));
    let mut clients = JoinSet::new();
    for client in 0..cluster.nodes.len() * CLIENTS_PER_NODE {
        clients.spawn_local(run_client(
            cluster.clone(),
            client / CLIENTS_PER_NODE,
            requests.clone(),
            is_over.clone(),
        ));
    }
    spawn_local(membership::confirm_replacements(cluster.clone()));
    let billing = cluster.scenario.settings.billing.map(|_| {
        spawn_local(billing::kill_on_fatal_work(cluster.clone()));
        spawn_local(billing::run_customer(cluster.clone(), is_over.clone()))
    });
    let ((), lost_ms) = tokio::join!(schedule::run(cluster), billing::restore(cluster.clone()));

    note("run", "all operations and faults have ended");
    availability::check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
    tokio::time::sleep(AFTERMATH).await;
    is_over.set(true);
    clients.join_all().await;
    note("run", "the clients have stopped");
    if let Some(customer) = billing {
        invariants::billing::check(cluster, &customer.await.expect("it does not panic"), lost_ms).await;
    }
    servers::check(cluster, &requests.take()).await;
}

async fn run_client(
    cluster: Rc<Cluster>,
    home: usize,
    requests: Rc<RefCell<Vec<Request>>>,
    is_over: Rc<Cell<bool>>,
) {
    let mut random = Random::from_state(cluster.scenario.seed ^ (cluster.history.new_value() << 32));
    while !is_over.get() {
        cluster.think(Duration::from_millis(random.within(1..=2 * cluster.scenario.settings.think_ms))).await;
        let (cart, id, start_ms) = (random.below(CARTS), cluster.history.new_value(), timeline::now().ms);
        let order = match random.below(4) {
            0 => Order::Checkout { id },
            _ => Order::Add { id, item: random.below(ITEMS), hold_ms: random.pick(&[0, 200, 3_000]) },
        };
        let mut request =
            Request { cart, id, start_ms, done_ms: None, replies: Vec::new(), may_have_effect: false };
        let method = random.pick(&[Method::Call, Method::Call, Method::CallOnce, Method::Send]);
        for turn in 0..TRIES {
            let node = if turn == 0 { home } else { cluster.member(home + turn) };
            submit(&cluster, node, method, order, &mut request).await;
            // Some keyed calls are repeated although they have succeeded.
            if !matches!(method, Method::CallOnce) || request.done_ms.is_some() && random.chance(60) {
                break;
            }
        }
        requests.borrow_mut().push(request);
    }
}

async fn submit(cluster: &Cluster, node: usize, method: Method, order: Order, request: &mut Request) {
    let (cart, id) = (request.cart, request.id.to_string());
    let work = |Shop { carts, .. }| async move {
        match method {
            Method::Call => carts.call(&cart, order).await.map(Some),
            Method::CallOnce => carts.call_once(&cart, &id, order).await.map(Some),
            Method::Send => carts.send(&cart, order).await.map(|()| None),
        }
    };
    let Some(result) = in_process(cluster, node, work).await else { return };
    timeline::with_report(|report| report.count("Servers", matches!(result, Some(Ok(_)))));
    request.may_have_effect |=
        result.as_ref().is_none_or(|result| result.as_ref().map_or_else(Error::is_outcome_unknown, |_| true));
    if let Some(Ok(reply)) = result {
        request.done_ms.get_or_insert(timeline::now().ms);
        request.replies.extend(reply);
    }
}
