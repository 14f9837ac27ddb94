//! The operations of a handler, which all belong to its transaction.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use mnemon::{Term, Transaction};
use serde::Serialize;

use crate::inbox::{self, Entry, EntryId};
use crate::service::Service;
use crate::{Error, Server, Servers};

/// One run of a handler.
#[derive(Clone)]
pub(crate) struct Turn {
    pub(crate) service: Arc<Service>,
    pub(crate) key: Term,
    pub(crate) transaction: Transaction,
    pub(crate) failures: u32,
}

/// Gives a [handler](Server::handle) its transaction. Everything that it does commits together with the server's state.
///
/// The asynchronous methods have the errors of [`Transaction::write`]. Return them from the handler.
pub struct Context<S: Server> {
    pub(crate) turn: Turn,
    pub(crate) shared: Arc<S::Shared>,
    pub(crate) deletes_state: AtomicBool,
}

impl<S: Server> Context<S> {
    /// The resources that were passed to [`Servers::start`].
    #[must_use]
    pub fn shared(&self) -> &S::Shared {
        &self.shared
    }

    /// The transaction, for reading and writing other tables. If the servers' tables are replicated, those must be too.
    #[must_use]
    pub fn transaction(&self) -> &Transaction {
        &self.turn.transaction
    }

    /// The node's time, by which timers fire.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        self.turn.service.node.now()
    }

    /// How often this message has failed before. Always 0 for a call.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.turn.failures
    }

    /// Sends a message to a server of any type. It is handled once, after this server's earlier messages to it.
    ///
    /// # Errors
    /// [`Error::MailboxFull`].
    pub async fn send<T: Server, K>(
        &self,
        servers: &Servers<T>,
        key: &K,
        message: T::Message,
    ) -> Result<(), Error>
    where
        T::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        servers.send_in(self.transaction(), key, message).await
    }

    /// Has this server handle `message` once `delay` has passed. Replaces the server's timer with the same name.
    pub async fn set_timer(&self, name: &str, delay: Duration, message: S::Message) -> Result<(), Error> {
        let Turn { service, key, .. } = &self.turn;
        let timer = Entry::new(EntryId::timer(key.clone(), name), inbox::payload(&message)?);
        let timer = Entry { due_ms: service.ms_after(delay), ..timer };
        Ok(self.transaction().write(&service.tables.inbox, &timer).await?)
    }

    /// Cancels a timer, if it has not fired yet.
    pub async fn cancel_timer(&self, name: &str) -> Result<(), Error> {
        let Turn { service, key, .. } = &self.turn;
        Ok(self.transaction().remove(&service.tables.inbox, &EntryId::timer(key.clone(), name)).await?)
    }

    /// Has [`Server::perform`] run after the commit. Effects run concurrently, in any order.
    pub async fn emit(&self, effect: S::Effect) -> Result<(), Error> {
        let Turn { service, key, .. } = &self.turn;
        let entry = Entry::new(EntryId::effect(key.clone(), service.new_id()), inbox::payload(&effect)?);
        Ok(self.transaction().write(&service.tables.outbox, &entry).await?)
    }

    /// Deletes the server's record when the handler returns. Its timers and waiting messages remain, and start from
    /// [`Server::new`].
    pub fn delete_state(&self) {
        self.deletes_state.store(true, Relaxed);
    }
}

impl<S: Server> std::fmt::Debug for Context<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("servers", &self.turn.service.name).finish_non_exhaustive()
    }
}
