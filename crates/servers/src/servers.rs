//! The handle for one type of server.

use std::borrow::Borrow;
use std::sync::Arc;

use mnemon::servers_support::WorkQueue as _;
use mnemon::term::to_term;
use mnemon::{Node, Table, Term, Transaction};
use serde::Serialize;

use crate::behaviour::Typed;
use crate::service::Service;
use crate::timers::Timer;
use crate::turn::refuse_inside_handler;
use crate::{
    Backlog, Builder, DeadLetter, Error, Schedule, Sending, Server, Work, client, dead_letters, tree,
};

/// The servers of one type: one for each key. Cheap to clone.
pub struct Servers<S> {
    pub(crate) table: Table<S>,
    pub(crate) service: Arc<Service>,
}

impl<S: Server> Servers<S> {
    /// Opens or creates the table `name` for the states, and runs this node's share of the servers until
    /// [`stop`](Self::stop) or the node's shutdown. Call this on every node at every start.
    ///
    /// # Errors
    /// Same as [`open`](Self::open) and [`serve`](Self::serve).
    pub async fn start(node: &Node, name: impl Into<String>, shared: S::Shared) -> Result<Self, Error> {
        Self::builder(node, name).start(shared).await
    }

    /// Like [`start`](Self::start), but the servers run only on other nodes until [`serve`](Self::serve) is called. Use
    /// this for servers whose [`Shared`](Server::Shared) resources contain their own handle or each other's.
    ///
    /// # Errors
    /// [`Error::NotStarted`] for invalid settings or an eventual table; the errors of [`Node::define`].
    pub async fn open(node: &Node, name: impl Into<String>) -> Result<Self, Error> {
        Self::builder(node, name).open().await
    }

    /// Returns a builder for servers with other settings.
    pub fn builder(node: &Node, name: impl Into<String>) -> Builder<S> {
        Builder::new(node, name.into())
    }

    /// Starts to run servers on this node.
    ///
    /// # Errors
    /// [`Error::NotStarted`] if this node already runs them.
    pub async fn serve(&self, shared: S::Shared) -> Result<(), Error> {
        tree::start(
            &self.service,
            Box::new(Typed::<S> {
                service: self.service.clone(),
                table: self.table.clone(),
                shared: Arc::new(shared),
            }),
        )
        .await
    }

    /// Stops this node's servers. The other nodes take over their keys, and the handle stays usable. Running effects get up
    /// to 20 seconds to finish, as they do at the node's shutdown, and are then handed over.
    pub async fn stop(&self) {
        tree::stop(&self.service).await;
    }

    /// Has the key's server handle a message, and returns the reply once it is committed. If a node fails meanwhile, the
    /// call is retried, and takes effect at most once.
    ///
    /// # Errors
    /// [`Error::Failed`], [`Error::Panicked`], [`Error::MailboxFull`], [`Error::InsideHandler`]; after the
    /// [timeout](Builder::call_timeout), [`Error::Unavailable`] or [`Error::OutcomeUnknown`].
    pub async fn call<K>(&self, key: &K, message: S::Message) -> Result<S::Reply, Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        self.call_as(None, self.key(key)?, message).await
    }

    /// Like [`call`](Self::call), but all calls to this key with the same `idempotency_key` take effect once, and return
    /// the first reply. That holds from any node, for the [retention time](Builder::retention). A failed call is not
    /// recorded, so it can be repeated.
    ///
    /// # Errors
    /// Same as `call`, and [`Error::KeyReused`] if the first call had a different message.
    pub async fn call_once<K>(
        &self,
        key: &K,
        idempotency_key: &str,
        message: S::Message,
    ) -> Result<S::Reply, Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        self.call_as(Some(idempotency_key), self.key(key)?, message).await
    }

    async fn call_as(&self, id: Option<&str>, key: Term, message: S::Message) -> Result<S::Reply, Error> {
        refuse_inside_handler()?;
        let codecs = &self.service.codecs;
        let reply = client::call(&self.service, key, codecs.message.values.encode(message)?, id).await?;
        codecs.reply.values.decode(&reply).map_err(|cause| Error::UnreadableReply {
            servers: self.service.name.clone(),
            cause: cause.to_string(),
        })
    }

    fn key<K: Serialize + ?Sized>(&self, key: &K) -> Result<Term, Error> {
        Ok(self.service.keys.normalize(to_term(key)?))
    }

    /// Stores a message in the key's mailbox, and returns without waiting for the server. It is handled once, before
    /// any message or call that starts later.
    ///
    /// # Errors
    /// [`Error::MailboxFull`], [`Error::InsideHandler`]; the errors of [`Node::transaction`].
    pub async fn send<K>(&self, key: &K, message: S::Message) -> Result<(), Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        self.to(key).send(message).await
    }

    /// Like [`send`](Self::send), but the message is sent only if `transaction` commits.
    ///
    /// # Errors
    /// [`Error::MailboxFull`]; the errors of [`Transaction::write`].
    pub async fn send_in<K>(
        &self,
        transaction: &Transaction,
        key: &K,
        message: S::Message,
    ) -> Result<(), Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        self.to(key).send_in(transaction, message).await
    }

    /// Prepares to send a message with a delay or an idempotency key:
    /// `servers.to("ada").after(delay).once("request-17").send(message)`.
    pub fn to<K>(&self, key: &K) -> Sending<'_, S>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        Sending::new(&self.service, self.key(key))
    }

    /// Like [`Context::schedule`](crate::Context::schedule), from outside the server. Setting the same period or cron
    /// expression again changes no time, so every node can call this at every start.
    ///
    /// # Errors
    /// [`Error::BadSchedule`], [`Error::InsideHandler`]; the errors of [`Node::transaction`].
    pub async fn schedule<K>(
        &self,
        key: &K,
        name: &str,
        schedule: &Schedule,
        message: S::Message,
    ) -> Result<(), Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        refuse_inside_handler()?;
        let timer = &Timer { service: &self.service, key: &self.key(key)?, name };
        let message = &self.service.codecs.message.store(message)?;
        let set = |transaction| async move { timer.set(&transaction, schedule, message.clone()).await };
        self.service.node.transaction(set).await
    }

    /// Like [`Context::cancel_timer`](crate::Context::cancel_timer), from outside the server.
    ///
    /// # Errors
    /// [`Error::InsideHandler`]; the errors of [`Node::transaction`].
    pub async fn cancel_timer<K>(&self, key: &K, name: &str) -> Result<(), Error>
    where
        S::Key: Borrow<K>,
        K: Serialize + ?Sized,
    {
        refuse_inside_handler()?;
        let timer = &Timer { service: &self.service, key: &self.key(key)?, name };
        Ok(self
            .service
            .node
            .transaction(|transaction| async move { timer.cancel(&transaction).await })
            .await?)
    }

    /// The table of states. The servers see any change to it with their next message.
    #[must_use]
    pub fn table(&self) -> &Table<S> {
        &self.table
    }

    /// The messages and effects that have failed too often. The alarm `dead_letters` lasts until this table is empty.
    /// To discard a letter, remove it.
    #[must_use]
    pub fn dead_letters(&self) -> &Table<DeadLetter> {
        &self.service.tables.dead_letters
    }

    /// Moves a dead letter to the end of its mailbox, or schedules its effect again. Returns `false` if there is no
    /// such letter.
    ///
    /// # Errors
    /// [`Error::InsideHandler`]; the errors of [`Node::transaction`].
    pub async fn retry_dead_letter(&self, id: &str) -> Result<bool, Error> {
        refuse_inside_handler()?;
        Ok(dead_letters::retry(&self.service, id).await?)
    }

    /// Measures the unfinished work. It reads the rows, and stops after 100,000 messages and timers, and as many effects.
    ///
    /// # Errors
    /// The errors of [`Table::find`].
    pub async fn backlog(&self) -> Result<Backlog, Error> {
        Ok(self.service.backlog().await?)
    }

    /// Lists up to `limit` stored messages, timers and effects: those that are due, and then the others by their time.
    ///
    /// # Errors
    /// The errors of [`Table::find`].
    pub async fn waiting(&self, limit: usize) -> Result<Vec<Work>, Error> {
        Ok(self.service.list(false, limit).await?)
    }

    /// Makes [waiting](Self::waiting) work due now. For a schedule, that is its next run. Returns `false` if the work is gone,
    /// or is an effect that is running.
    ///
    /// # Errors
    /// [`Error::InsideHandler`]; the errors of [`Node::transaction`].
    pub async fn retry_waiting(&self, id: &str) -> Result<bool, Error> {
        refuse_inside_handler()?;
        Ok(self.service.retry(false, id).await?)
    }

    /// Deletes [waiting](Self::waiting) work, which ends a schedule. Returns `false` if it is gone.
    ///
    /// # Errors
    /// [`Error::InsideHandler`]; the errors of [`Table::remove`].
    pub async fn discard_waiting(&self, id: &str) -> Result<bool, Error> {
        refuse_inside_handler()?;
        Ok(self.service.discard(false, id).await?)
    }
}

impl<S> Clone for Servers<S> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), service: self.service.clone() }
    }
}

impl<S> std::fmt::Debug for Servers<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Servers").field("name", &self.service.name).finish_non_exhaustive()
    }
}
