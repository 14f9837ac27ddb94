//! Sends a message, optionally with a delay or an idempotency key.

use std::marker::PhantomData;
use std::time::Duration;

use mnemon::{Term, Transaction};

use crate::entry::{Entry, EntryId};
use crate::mailbox::Mailbox;
use crate::replies::{Deadline, Ledger, Place, Seen};
use crate::service::Service;
use crate::turn::{self, Product};
use crate::{Error, Server};

/// The options of one sent message. Returned by [`Servers::to`](crate::Servers::to).
#[must_use = "nothing is sent until `send` or `send_in` is called"]
pub struct Sending<'a, S> {
    service: &'a Service,
    key: Result<Term, Error>,
    delay: Duration,
    idempotency_key: Option<&'a str>,
    servers: PhantomData<fn(S)>,
}

impl<'a, S: Server> Sending<'a, S> {
    pub(crate) fn new(service: &'a Service, key: Result<Term, Error>) -> Self {
        Self { service, key, delay: Duration::ZERO, idempotency_key: None, servers: PhantomData }
    }

    /// Delays the message. It then behaves as a timer: it is not in the mailbox, and holds up nothing.
    pub fn after(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Sends the message only if none was sent to this key with the same `idempotency_key`. That is remembered for the
    /// delay and the [retention time](crate::Builder::retention). Repeat such a message after an unknown outcome.
    pub fn once(self, idempotency_key: &'a str) -> Self {
        Self { idempotency_key: Some(idempotency_key), ..self }
    }

    /// Like [`Servers::send`](crate::Servers::send), with these options.
    ///
    /// # Errors
    /// Same as `Servers::send`, and [`Error::KeyReused`].
    pub async fn send(self, message: S::Message) -> Result<(), Error> {
        turn::refuse_inside_handler()?;
        let (this, payload) = (&self, &self.service.codecs.message.store(message)?);
        self.service
            .node
            .transaction(|transaction| async move { this.write(&transaction, payload).await })
            .await
    }

    /// Like [`send`](Self::send), but only if `transaction` commits. In a handler, pass
    /// [`Context::transaction`](crate::Context::transaction).
    ///
    /// # Errors
    /// [`Error::MailboxFull`], [`Error::KeyReused`]; the errors of [`Transaction::write`].
    pub async fn send_in(self, transaction: &Transaction, message: S::Message) -> Result<(), Error> {
        let payload = self.service.codecs.message.store(message)?;
        self.write(transaction, &payload).await
    }

    async fn write(&self, transaction: &Transaction, payload: &Term) -> Result<(), Error> {
        let (service, key) = (self.service, self.key.as_ref().map_err(Error::clone)?);
        let Some(name) = self.idempotency_key else {
            return self.store(transaction, key, payload, turn::next_id(service, Product::Message)).await;
        };
        let deadline = match Deadline::start(service, key).await {
            Err(mnemon::Error::Aborted(_)) => Err(mnemon::Error::Conflict),
            started => started,
        };
        let (place, deadline) = (Place::of_sent(key, name), deadline?);
        let mut ledger = Ledger::new(service, transaction, deadline.as_ref());
        match ledger.look_up(&place, service.now_ms()).await? {
            Seen::New => {}
            Seen::Replied { message: Some(first), .. }
                if !service.codecs.message.are_equal::<S::Message>(&first, payload) =>
            {
                return Err(Error::KeyReused { servers: service.name.clone() });
            }
            Seen::Replied { .. } => return Ok(()),
            // A handler that returns this loses no attempt.
            Seen::Abandoned => return Err(mnemon::Error::Conflict.into()),
        }
        self.store(transaction, key, payload, place.stable_id(service)).await?;
        ledger.record(&place, payload, Term::nil(), self.delay);
        Ok(ledger.write().await?)
    }

    async fn store(
        &self,
        transaction: &Transaction,
        key: &Term,
        payload: &Term,
        stable_id: String,
    ) -> Result<(), Error> {
        let (service, due_ms) = (self.service, self.service.ms_after(self.delay));
        if self.delay.is_zero() {
            let mailbox = Mailbox { service, key, transaction };
            mailbox.check_room().await?;
            return Ok(mailbox.append(payload.clone(), stable_id, due_ms).await?);
        }
        let id = EntryId::delayed(key.clone(), service.next_number(0), &service.session);
        let entry = Entry::new(id, payload.clone(), stable_id, due_ms).postponed(due_ms);
        Ok(transaction.write(&service.tables.inbox, &entry).await?)
    }
}

impl<S> std::fmt::Debug for Sending<'_, S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sending").field("servers", &self.service.name).finish_non_exhaustive()
    }
}
