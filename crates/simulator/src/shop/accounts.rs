//! The program's second part: accounts that take payments and run schedules. It has two releases.

use std::marker::PhantomData;
use std::time::{Duration, SystemTime};

use mnemon::{Node, Record};
use mnemon_servers::{BoxError, Context, Error, Permanent, Schedule, Server, Servers};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::program::builder;

pub(crate) const ACCOUNTS: u64 = 3;
/// The period of the schedule of each of the first accounts. The first is a cron expression.
pub(crate) const PERIODS_MS: [u64; 2] = [2_000, 3_000];
pub(crate) const FAILED_RUN: &str = "this run fails";

/// The outside world: each effect that any node has performed, with its ID.
pub(crate) static PERFORMED: Mutex<Vec<(Effect<New>, String)>> = Mutex::new(Vec::new());
/// The node of each run of fatal work.
pub(crate) static CRASHES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A payment, as one release defines it.
pub(crate) trait Payment:
    From<New> + Into<New> + Copy + Serialize + DeserializeOwned + Send + Sync + 'static
{
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Old {
    id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct New {
    pub(crate) id: u64,
    #[serde(default)]
    pub(crate) has_coupon: bool,
}

impl Payment for Old {}
impl Payment for New {}

impl From<New> for Old {
    fn from(New { id, .. }: New) -> Self {
        Self { id }
    }
}

impl From<Old> for New {
    fn from(Old { id }: Old) -> Self {
        Self { id, has_coupon: false }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message<P> {
    Pay(P),
    /// Pays through a timer.
    PayLater(P),
    Paid(u64),
    Run,
    /// Ends the process, in the handler or in an effect.
    Fatal {
        is_effect: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Effect<P> {
    Charge(P),
    Report { account: u64, due_ms: u64 },
    Fatal,
}

#[derive(Debug, Record, Serialize, Deserialize)]
pub(crate) struct Account<P> {
    pub(crate) number: u64,
    /// Each payment whose result has arrived.
    pub(crate) paid: Vec<u64>,
    /// The time of each run of its schedule that has succeeded.
    pub(crate) runs_ms: Vec<u64>,
    #[serde(skip)]
    release: PhantomData<P>,
}

async fn crash(node: &Node) {
    CRASHES.lock().push(node.name().to_owned());
    std::future::pending().await
}

impl<P: Payment> Server for Account<P> {
    type Message = Message<P>;
    type Reply = ();
    type Effect = Effect<P>;
    type Shared = Node;

    fn new(number: u64) -> Self {
        Self { number, paid: Vec::new(), runs_ms: Vec::new(), release: PhantomData }
    }

    async fn handle(&mut self, message: Message<P>, context: &Context<Self>) -> Result<(), BoxError> {
        match message {
            Message::Pay(payment) => context.emit(Effect::Charge(payment)).await?,
            Message::PayLater(payment) => {
                let New { id, .. } = payment.into();
                context.set_timer(&id.to_string(), Duration::from_secs(2), Message::Pay(payment)).await?;
            }
            Message::Paid(id) => self.paid.push(id),
            Message::Run => {
                let due_ms = context.due().duration_since(SystemTime::UNIX_EPOCH)?.as_millis() as u64;
                if (due_ms / 1_000).is_multiple_of(7) {
                    return Err(Permanent::new(FAILED_RUN).into());
                }
                self.runs_ms.push(due_ms);
                context.emit(Effect::Report { account: self.number, due_ms }).await?;
            }
            Message::Fatal { is_effect: true } => context.emit(Effect::Fatal).await?,
            Message::Fatal { is_effect: false } => crash(context.shared()).await,
        }
        Ok(())
    }

    async fn perform_and_report(
        effect: Effect<P>,
        id: &str,
        node: &Node,
    ) -> Result<Option<Message<P>>, BoxError> {
        let effect: Effect<New> = match effect {
            Effect::Charge(payment) => Effect::Charge(payment.into()),
            Effect::Report { account, due_ms } => Effect::Report { account, due_ms },
            Effect::Fatal => {
                crash(node).await;
                Effect::Fatal
            }
        };
        PERFORMED.lock().push((effect, id.to_owned()));
        tokio::time::sleep(Duration::from_millis(50)).await;
        Ok(if let Effect::Charge(payment) = effect { Some(Message::Paid(payment.id)) } else { None })
    }
}

/// The servers of the release that a process runs.
#[derive(Clone)]
pub(crate) enum Accounts {
    Old(Servers<Account<Old>>),
    New(Servers<Account<New>>),
}

/// How a client submits its request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Way {
    Call,
    CallForTimer,
    Send,
    SendWithDelay,
    Fatal { is_effect: bool },
}

impl Accounts {
    pub(crate) async fn open(node: &Node, is_new: bool) -> Result<Self, Error> {
        Ok(if is_new { Self::New(open(node).await?) } else { Self::Old(open(node).await?) })
    }

    pub(crate) async fn serve(&self, node: Node) -> Result<(), Error> {
        match self {
            Self::Old(servers) => servers.serve(node).await,
            Self::New(servers) => servers.serve(node).await,
        }
    }

    /// The old release drops the coupon. The payment's ID is its idempotency key.
    pub(crate) async fn submit(&self, payment: New, way: Way) -> Result<(), Error> {
        match self {
            Self::Old(servers) => submit(servers, payment, way).await,
            Self::New(servers) => submit(servers, payment, way).await,
        }
    }
}

async fn open<P: Payment>(node: &Node) -> Result<Servers<Account<P>>, Error> {
    let servers =
        builder::<Account<P>>(node, "accounts").effect_timeout(Duration::from_secs(1)).open().await?;
    let schedules =
        [Schedule::cron("*/2 * * * * *", "UTC")?, Schedule::every(Duration::from_millis(PERIODS_MS[1]))];
    for (account, schedule) in (0..).zip(&schedules) {
        servers.schedule(&account, "report", schedule, Message::Run).await?;
    }
    Ok(servers)
}

async fn submit<P: Payment>(servers: &Servers<Account<P>>, payment: New, way: Way) -> Result<(), Error> {
    let (account, id, payment) = (payment.id % ACCOUNTS, payment.id.to_string(), P::from(payment));
    let sending = servers.to(&account).once(&id);
    match way {
        Way::Call => servers.call_once(&account, &id, Message::Pay(payment)).await,
        Way::CallForTimer => servers.call_once(&account, &id, Message::PayLater(payment)).await,
        Way::Send => sending.send(Message::Pay(payment)).await,
        Way::SendWithDelay => sending.after(Duration::from_secs(2)).send(Message::Pay(payment)).await,
        Way::Fatal { is_effect } => sending.send(Message::Fatal { is_effect }).await,
    }
}
