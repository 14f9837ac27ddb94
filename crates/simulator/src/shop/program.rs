//! The program of the shop, which uses only the public API. Its states record everything that they have handled.

use std::sync::Weak;
use std::time::Duration;

use mnemon::{Durability, Node, Placement, Record, Table};
use mnemon_servers::{BoxError, Builder, Context, Server, Servers};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::accounts::Accounts;
use crate::client::embedded::Program;
use crate::scenario::Settings;

pub(crate) const CARTS: u64 = 4;
pub(crate) const ITEMS: u64 = 2;
/// The initial stock of each item.
pub(crate) const SUPPLY: u64 = 40;
/// The key of the only ledger.
pub(crate) const LEDGER: &str = "all";

/// The outside world: the order and effect ID of each confirmation that any node has sent.
pub(crate) static MAILS: Mutex<Vec<(u64, String)>> = Mutex::new(Vec::new());

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) node: Node,
    pub(crate) carts: Servers<Cart>,
    pub(crate) ledgers: Servers<Ledger>,
    pub(crate) stock: Table<Stock>,
    pub(crate) accounts: Option<Accounts>,
}

#[derive(Debug, Record, Serialize, Deserialize)]
pub(crate) struct Stock {
    pub(crate) item: u64,
    pub(crate) left: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    Add {
        id: u64,
        item: u64,
        hold_ms: u64,
    },
    Checkout {
        id: u64,
    },
    /// The timer of the `Add` with this ID.
    Release {
        id: u64,
    },
}

#[derive(Debug, Default, Record, Serialize, Deserialize)]
pub(crate) struct Cart {
    pub(crate) number: u64,
    pub(crate) history: Vec<Order>,
    /// The order and item of each reservation.
    pub(crate) reserved: Vec<(u64, u64)>,
    pub(crate) sold_items: Vec<u64>,
    /// Timers that fired without a reservation: twice, or after they were cancelled.
    pub(crate) stray_timers: Vec<u64>,
}

impl Server for Cart {
    type Message = Order;
    type Reply = usize;
    type Effect = u64;
    type Shared = Shop;

    fn new(number: u64) -> Self {
        Self { number, ..Self::default() }
    }

    async fn handle(&mut self, order: Order, context: &Context<Self>) -> Result<usize, BoxError> {
        let (tx, Shop { stock, ledgers, .. }) = (context.transaction(), context.shared());
        let left = async |item: u64| {
            tx.get(stock, &item).await.map(|stock| stock.map_or(SUPPLY, |stock| stock.left))
        };
        match order {
            Order::Add { id, item, hold_ms } => {
                if let Some(left) = left(item).await?.checked_sub(1) {
                    tx.write(stock, &Stock { item, left }).await?;
                    self.reserved.push((id, item));
                    context
                        .set_timer(&id.to_string(), Duration::from_millis(hold_ms), Order::Release { id })
                        .await?;
                }
            }
            Order::Checkout { id } => {
                for (order, item) in std::mem::take(&mut self.reserved) {
                    context.cancel_timer(&order.to_string()).await?;
                    self.sold_items.push(item);
                }
                context.emit(id).await?;
            }
            Order::Release { id } => match self.reserved.iter().position(|(order, _)| *order == id) {
                Some(place) => {
                    let (_, item) = self.reserved.remove(place);
                    tx.write(stock, &Stock { item, left: left(item).await? + 1 }).await?;
                }
                None => self.stray_timers.push(id),
            },
        }
        let position = self.history.len();
        self.history.push(order);
        context.send(ledgers, LEDGER, (self.number, position)).await?;
        Ok(position)
    }

    async fn perform(order: u64, id: &str, _: &Shop) -> Result<(), BoxError> {
        let mut mails = MAILS.lock();
        let is_first = mails.iter().all(|(known, _)| *known != order);
        mails.push((order, id.to_owned()));
        if is_first && order.is_multiple_of(3) {
            Err("the mail server's reply was lost".into())
        } else {
            Ok(())
        }
    }
}

/// The cart and position of each message that the carts have sent.
#[derive(Debug, Default, Record, Serialize, Deserialize)]
pub(crate) struct Ledger {
    name: String,
    pub(crate) entries: Vec<(u64, usize)>,
}

impl Server for Ledger {
    type Message = (u64, usize);
    type Reply = ();
    type Effect = ();
    type Shared = ();

    fn new(name: String) -> Self {
        Self { name, entries: Vec::new() }
    }

    async fn handle(
        &mut self,
        (cart, position): (u64, usize),
        context: &Context<Self>,
    ) -> Result<(), BoxError> {
        self.entries.push((cart, position));
        if position % 16 == 7 && context.failures() == 0 {
            Err("the first attempt fails".into())
        } else {
            Ok(())
        }
    }
}

/// Starts the servers, and retries while the cluster is unavailable.
pub(crate) async fn start(node: Node, settings: Settings, is_new: bool, program: Weak<Program>) {
    let shop = loop {
        match open(&node, settings, is_new).await {
            Ok(shop) => break shop,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    };
    // These fail only if the node is stopping.
    if let Some(accounts) = &shop.accounts
        && accounts.serve(node).await.is_err()
    {
        return;
    }
    if shop.carts.serve(shop.clone()).await.is_ok() && shop.ledgers.serve(()).await.is_ok() {
        program.upgrade().inspect(|program| drop(program.shop.set(shop)));
    }
}

pub(super) fn builder<S: Server>(node: &Node, name: &str) -> Builder<S> {
    let backoff = (Duration::from_millis(10), Duration::from_secs(1));
    Servers::builder(node, name).handler_timeout(Duration::from_secs(8)).backoff(backoff.0, backoff.1)
}

async fn open(node: &Node, settings: Settings, is_new: bool) -> Result<Shop, BoxError> {
    let retention = if settings.skips_deduplication { Duration::ZERO } else { Duration::from_hours(1) };
    Ok(Shop {
        node: node.clone(),
        stock: node
            .define("stock")
            .copies(if settings.separates_stock { Placement::Count(3) } else { Placement::All })
            .disc(Durability::Commit)
            .await?,
        carts: builder(node, "carts").retention(retention).open().await?,
        ledgers: builder(node, "ledgers").open().await?,
        accounts: if settings.billing.is_some() { Some(Accounts::open(node, is_new).await?) } else { None },
    })
}
