//! One run of a handler. The code that the handler calls finds it through its task.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mnemon::{Term, Transaction};
use parking_lot::Mutex;

use crate::entry::EntryId;
use crate::service::Service;
use crate::{Error, ids};

tokio::task_local! {
    static TURN: Arc<Turn>;
}

pub(crate) struct Turn {
    pub(crate) service: Arc<Service>,
    pub(crate) key: Term,
    pub(crate) transaction: Transaction,
    pub(crate) message: Delivery,
    /// How many of each [`Product`] it has made.
    counts: [AtomicU32; 3],
    /// The name and key of the last server whose mailbox was too full.
    pub(crate) full_mailbox: Mutex<Option<(String, Term)>>,
}

/// The message that is being handled.
pub(crate) struct Delivery {
    /// Its row, unless it is a call.
    pub(crate) entry: Option<EntryId>,
    pub(crate) stable_id: String,
    pub(crate) failures: u32,
    /// When it first became due.
    pub(crate) since_ms: u64,
}

/// The kinds of entry that a handler creates. Each is counted separately, so that a change in one keeps the IDs of the others.
#[derive(Clone, Copy)]
pub(crate) enum Product {
    Effect = 0,
    Message = 1,
    Timer = 2,
}

impl Turn {
    pub(crate) fn new(service: Arc<Service>, key: Term, transaction: Transaction, message: Delivery) -> Self {
        Self {
            service,
            key,
            transaction,
            message,
            counts: Default::default(),
            full_mailbox: Mutex::default(),
        }
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        TURN.try_get().ok()
    }

    pub(crate) fn run<F: Future>(self: Arc<Self>, handler: F) -> impl Future<Output = F::Output> {
        TURN.scope(self, handler)
    }
}

pub(crate) fn refuse_inside_handler() -> Result<(), Error> {
    TURN.try_with(|_| Err(Error::InsideHandler)).unwrap_or(Ok(()))
}

/// The stable ID of a new entry. In a handler, it follows from the message.
pub(crate) fn next_id(service: &Service, product: Product) -> String {
    let derive = |turn: &Arc<Turn>| {
        let number = i64::from(turn.counts[product as usize].fetch_add(1, Relaxed));
        ids::derive([&turn.message.stable_id.as_str().into(), &(product as i64).into(), &number.into()])
    };
    TURN.try_with(derive).unwrap_or_else(|_| service.new_id())
}
