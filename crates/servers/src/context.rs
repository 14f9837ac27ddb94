//! The operations of a handler, which all belong to its transaction.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use mnemon::Transaction;
use serde::Serialize;

use crate::entry::{Entry, EntryId};
use crate::schedule::Times;
use crate::service::from_ms;
use crate::timers::Timer;
use crate::turn::{self, Product, Turn};
use crate::{Error, Schedule, Server, Servers};

/// Gives a [handler](Server::handle) its transaction. Everything that it does commits together with the server's state.
///
/// The asynchronous methods have the errors of [`Transaction::write`]. Return them from the handler.
pub struct Context<S: Server> {
    pub(crate) turn: Arc<Turn>,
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

    /// The time for which this timer or run of a schedule was set, or at which this message was sent. A delay or a retry does
    /// not change it.
    #[must_use]
    pub fn due(&self) -> SystemTime {
        from_ms(self.turn.message.since_ms)
    }

    /// How often this message has failed before. Always 0 for a call.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.turn.message.failures
    }

    /// Sends a message to a server of any type. It is handled once, after this server's earlier messages to it.
    /// [`Servers::to`] adds a delay or an idempotency key.
    ///
    /// # Errors
    /// [`Error::MailboxFull`]. If the handler returns it, its own message waits for room, and loses no attempt.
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
        self.schedule(name, &Schedule(Times::Once { at_ms: self.turn.service.ms_after(delay) }), message)
            .await
    }

    /// Has this server handle `message` at the times of a schedule. Replaces the server's timer with the same name. If that
    /// has the same period or cron expression, its next time stays.
    ///
    /// # Errors
    /// [`Error::BadSchedule`] if a cron expression has no time in the future.
    pub async fn schedule(&self, name: &str, schedule: &Schedule, message: S::Message) -> Result<(), Error> {
        let message = self.turn.service.codecs.message.store(message)?;
        self.timer(name).set(self.transaction(), schedule, message).await
    }

    /// Cancels a timer that has not fired yet, or a schedule, and deletes their dead letters.
    pub async fn cancel_timer(&self, name: &str) -> Result<(), Error> {
        Ok(self.timer(name).cancel(self.transaction()).await?)
    }

    fn timer<'a>(&'a self, name: &'a str) -> Timer<'a> {
        Timer { service: &self.turn.service, key: &self.turn.key, name }
    }

    /// Has [`Server::perform`] run after the commit. Effects run concurrently, in any order.
    pub async fn emit(&self, effect: S::Effect) -> Result<(), Error> {
        let Turn { service, key, .. } = &*self.turn;
        let (id, effect) = (turn::next_id(service, Product::Effect), service.codecs.effect.store(effect)?);
        let entry =
            Entry::new(EntryId::effect(service, key.clone(), id.clone()), effect, id, service.now_ms());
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
