//! Runs transactions.

use std::pin::pin;

use super::Node;
use crate::{Error, Transaction, TransactionOptions, budget, spans};

impl Node {
    /// Runs `body` as a transaction over local tables, or over any strong replicated and partitioned tables. Its
    /// reads see a consistent state. Its writes are applied atomically, and only if everything it read is unchanged.
    ///
    /// `body` may run more than once: after a conflict it is retried, for up to 5 seconds from the first
    /// conflict. It should therefore be fast and have no side effects that must happen only once. The first
    /// attempt holds no locks, but later ones may make other writers wait. If `body` returns an error, which can be
    /// of any type that converts from [`Error`], the transaction is aborted and that error is returned.
    ///
    /// An `async` closure borrows the tables it uses. To pass the future to `tokio::spawn`, move clones of
    /// the node and tables into it; both are cheap to clone.
    ///
    /// # Errors
    /// Any error returned by `body`; [`Error::Aborted`] after 5 seconds of conflicts. See also
    /// [`Transaction`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::Node;
    ///
    /// enum TransferError { Poor, Store(mnemon::Error) }
    /// impl From<mnemon::Error> for TransferError {
    ///     fn from(error: mnemon::Error) -> Self { Self::Store(error) }
    /// }
    ///
    /// let node = Node::builder().start().await?;
    /// let accounts = node.create_table::<(String, u64)>("accounts").await?;
    /// accounts.write(&("ada".into(), 30)).await?;
    /// accounts.write(&("bob".into(), 0)).await?;
    ///
    /// let transfer = async |amount: u64| {
    ///     node.transaction(async |tx| {
    ///         let (_, ada) = tx.read(&accounts, "ada").await?.unwrap_or_default();
    ///         let (_, bob) = tx.read(&accounts, "bob").await?.unwrap_or_default();
    ///         let rest = ada.checked_sub(amount).ok_or(TransferError::Poor)?;
    ///         tx.write(&accounts, &("ada".into(), rest)).await?;
    ///         tx.write(&accounts, &("bob".into(), bob + amount)).await?;
    ///         Ok(())
    ///     })
    ///     .await
    /// };
    /// assert!(transfer(20).await.is_ok());
    /// assert!(matches!(transfer(20).await, Err(TransferError::Poor)));
    /// assert_eq!(accounts.read("bob").await?, Some(("bob".into(), 20)));
    /// # Ok(()) }
    /// ```
    pub async fn transaction<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        self.transaction_with(TransactionOptions::default(), body).await
    }

    /// Like [`transaction`](Self::transaction), but with a custom deadline or in read-only mode. A read-only
    /// transaction runs on a snapshot, and may read any number of rows until its deadline. It runs once, unless it
    /// uses several partitions or replication groups.
    ///
    /// # Errors
    /// Same as `transaction`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().start().await?;
    /// # let accounts = node.create_table::<(String, u64)>("accounts").await?;
    /// use mnemon::TransactionOptions;
    ///
    /// let options = TransactionOptions { read_only: true, ..Default::default() };
    /// let total = node
    ///     .transaction_with(options, async |tx| tx.fold(&accounts, 0, |sum, (_, amount)| sum + amount).await)
    ///     .await?;
    /// assert_eq!(total, 0);
    /// # Ok(()) }
    /// ```
    pub async fn transaction_with<T, E, F, A>(&self, options: TransactionOptions, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        budget::consume().await;
        let work = pin!(self.0.catalog.transaction_with(options, |run| body(Transaction::new(run))));
        spans::timed(
            spans::Operation { name: "transaction", scope: spans::Scope::Node(&self.0.catalog) },
            None,
            work,
        )
        .await
    }

    /// Like Mnesia's `sync_transaction`: returns once every reachable node has synced the writes to fully
    /// replicated tables to disk. [`transaction`](Self::transaction) waits only for a quorum.
    ///
    /// # Errors
    /// Same as `transaction`.
    pub async fn sync_transaction<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        let done = self.transaction(body).await?;
        spans::slow("sync_transaction", None, self.0.catalog.groups().wait_for_all_copies()).await;
        Ok(done)
    }
}
