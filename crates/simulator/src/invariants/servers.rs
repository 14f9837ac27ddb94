//! Durable servers apply each call, message and timer once and in order, and perform each effect at least once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mnemon_servers::BoxError;

use super::{Checked, Invariant};
use crate::cluster::Cluster;
use crate::shop::program::{CARTS, Cart, ITEMS, LEDGER, Ledger, MAILS, Order, SUPPLY, Shop, Stock};
use crate::shop::{Request, in_process};
use crate::timeline;

/// How long the servers may need for the work that remains after the clients have stopped.
const DRAIN_MS: u64 = 40_000;

struct Books {
    carts: Vec<Cart>,
    ledger: Ledger,
    stock: Vec<Stock>,
}

/// Repeats `read` until it succeeds, for the usual time and `extra`.
pub(super) async fn until_finished<T: Send + 'static, F>(
    cluster: &Cluster,
    extra: Duration,
    read: fn(Shop) -> F,
) -> T
where
    F: Future<Output = Result<T, BoxError>> + Send + 'static,
{
    let until_ms = timeline::now().ms + DRAIN_MS + extra.as_millis() as u64;
    loop {
        match in_process(cluster, cluster.member(0), read).await.flatten() {
            Some(Ok(books)) => return books,
            other if timeline::now().ms > until_ms => {
                let cause =
                    other.and_then(Result::err).unwrap_or_else(|| "the program is not running".into());
                Invariant::Servers.violated(None, format!("the work is not finished: {cause}"));
            }
            _ => tokio::time::sleep(Duration::from_millis(470)).await,
        }
    }
}

pub(crate) async fn check(cluster: &Cluster, requests: &[Request]) {
    let books = until_finished(cluster, Duration::ZERO, read_books).await;
    let checked = check_stock(&books).and_then(|()| check_mails(&books)).and_then(|()| {
        books.carts.iter().try_for_each(|cart| {
            check_cart(cart, &books.ledger).and_then(|()| check_requests(cart, requests))
        })
    });
    if let Err(message) = checked {
        Invariant::Servers.violated(None, message);
    }
}

/// Fails while work remains.
async fn read_books(shop: Shop) -> Result<Books, BoxError> {
    let Shop { carts, ledgers, stock, node, .. } = &shop;
    let work = ["carts_inbox", "carts_outbox", "carts_dead_letters", "ledgers_inbox", "ledgers_dead_letters"];
    let tables =
        work.map(|name| node.table::<Vec<mnemon::Term>>(name)).into_iter().collect::<Result<Vec<_>, _>>()?;
    let tables = &tables;
    let read = |tx: mnemon::Transaction| async move {
        for table in tables {
            if let Some(row) = tx.find(table).first().await? {
                return Err(format!("{} has {row:?}", table.name()).into());
            }
        }
        let mut books = Books {
            carts: Vec::new(),
            ledger: tx.get(ledgers.table(), LEDGER).await?.unwrap_or_default(),
            stock: tx.find(stock).all().await?,
        };
        for number in 0..CARTS {
            books
                .carts
                .push(tx.get(carts.table(), &number).await?.unwrap_or(Cart { number, ..Cart::default() }));
        }
        Ok(books)
    };
    node.transaction(read).await
}

pub(super) fn require(holds: bool, message: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(message()) }
}

fn check_stock(Books { carts, stock, .. }: &Books) -> Checked {
    (0..ITEMS).try_for_each(|item| {
        let sold =
            carts.iter().flat_map(|cart| &cart.sold_items).filter(|sold| **sold == item).count() as u64;
        let left = stock.iter().find(|stock| stock.item == item).map_or(SUPPLY, |stock| stock.left);
        require(sold + left == SUPPLY, || {
            format!("of {SUPPLY} of item {item}, {sold} are sold and {left} are left")
        })
    })
}

fn check_mails(books: &Books) -> Checked {
    let mut ids = BTreeMap::<u64, BTreeSet<String>>::new();
    MAILS.lock().iter().for_each(|(order, id)| ids.entry(*order).or_default().extend([id.clone()]));
    let checkout = |order: &Order| if let Order::Checkout { id } = order { Some(*id) } else { None };
    let checkouts =
        BTreeSet::from_iter(books.carts.iter().flat_map(|cart| &cart.history).filter_map(checkout));
    require(ids.keys().eq(&checkouts), || format!("the checkouts {checkouts:?} have the mails {ids:?}"))?;
    let distinct = BTreeSet::from_iter(ids.values().flatten()).len();
    require(ids.values().all(|ids| ids.len() == 1) && distinct == ids.len(), || {
        format!("unstable IDs: {ids:?}")
    })
}

fn check_cart(cart: &Cart, ledger: &Ledger) -> Checked {
    require(cart.reserved.is_empty() && cart.stray_timers.is_empty(), || {
        format!("a timer was lost or repeated: {cart:?}")
    })?;
    let received =
        Vec::from_iter(ledger.entries.iter().filter(|(from, _)| *from == cart.number).map(|(_, at)| *at));
    require(received.iter().copied().eq(0..cart.history.len()), || {
        format!(
            "cart {} has sent {} messages, but the ledger has {received:?}",
            cart.number,
            cart.history.len()
        )
    })
}

fn check_requests(cart: &Cart, requests: &[Request]) -> Checked {
    let mut applied = Vec::new();
    for request in requests.iter().filter(|request| request.cart == cart.number) {
        let is_it =
            |order| matches!(order, Order::Add { id, .. } | Order::Checkout { id } if id == request.id);
        let positions = Vec::from_iter((0..cart.history.len()).filter(|at| is_it(cart.history[*at])));
        let allowed = usize::from(request.done_ms.is_some())..=usize::from(request.may_have_effect);
        let is_right =
            allowed.contains(&positions.len()) && request.replies.iter().all(|reply| positions == [*reply]);
        require(is_right, || format!("{request:?} was applied at the positions {positions:?}"))?;
        applied.extend(positions.first().map(|position| (*position, request)));
    }
    for (position, request) in &applied {
        let has_ended_before =
            |other: &Request| other.done_ms.is_some_and(|done_ms| done_ms < request.start_ms);
        let overtaken = applied.iter().find(|(later, other)| later > position && has_ended_before(other));
        require(overtaken.is_none(), || format!("{request:?} has overtaken {overtaken:?}"))?;
    }
    Ok(())
}
