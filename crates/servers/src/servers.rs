//! The handle for one type of server.

use std::borrow::Borrow;
use std::sync::Arc;

use mnemon::term::{from_term, to_term};
use mnemon::{Node, Table, Transaction};
use serde::Serialize;

use crate::behaviour::{self, Typed};
use crate::service::Service;
use crate::{Builder, DeadLetter, Error, Server, client, dead_letters, inbox, tree};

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
            Box::new(Typed::<S> { table: self.table.clone(), shared: Arc::new(shared) }),
        )
        .await
    }

    /// Stops this node's servers. The other nodes take over their keys, and the handle stays usable.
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
        self.call_as(None, to_term(key)?, message).await
    }

    /// Like [`call`](Self::call), but all calls to this key with the same `idempotency_key` take effect once, and return
    /// the first reply. That holds from any node, for the [retention time](Builder::retention). A failed call is not
    /// recorded, so it can be repeated.
    ///
    /// # Errors
    /// Same as `call`.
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
        self.call_as(Some(idempotency_key), to_term(key)?, message).await
    }

    async fn call_as(
        &self,
        id: Option<&str>,
        key: mnemon::Term,
        message: S::Message,
    ) -> Result<S::Reply, Error> {
        behaviour::refuse_inside_handler()?;
        let reply = client::call(&self.service, key, to_term(&message)?, id).await?;
        from_term(&reply).map_err(|cause| Error::UnreadableReply {
            servers: self.service.name.clone(),
            cause: cause.to_string(),
        })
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
        behaviour::refuse_inside_handler()?;
        inbox::send(&self.service, &to_term(key)?, &inbox::payload(&message)?).await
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
        inbox::send_in(transaction, &self.service, to_term(key)?, inbox::payload(&message)?).await
    }

    /// The table of states. The servers see any change to it with their next message.
    #[must_use]
    pub fn table(&self) -> &Table<S> {
        &self.table
    }

    /// The messages and effects that have failed too often. The alarm `dead_letters` lasts until this table is empty.
    #[must_use]
    pub fn dead_letters(&self) -> &Table<DeadLetter> {
        &self.service.tables.dead_letters
    }

    /// Moves a dead letter to the end of its mailbox, or schedules its effect again. Returns `false` if there is no
    /// such letter.
    ///
    /// # Errors
    /// Same as [`send`](Self::send).
    pub async fn retry_dead_letter(&self, id: &str) -> Result<bool, Error> {
        behaviour::refuse_inside_handler()?;
        dead_letters::retry(&self.service, id).await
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
