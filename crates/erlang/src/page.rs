//! Reads the records of the keys that follow a key. The node keeps no state between pages.

use std::ops::Bound;

use mnemon_table::schema::Kind;
use mnemon_table::{Catalog, KeyRange, Object, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::Term;

use crate::answer::ErrorReply;

const MAX_KEYS: usize = 10_000;

/// The request `{page, next | prev, [] | [Key], Keys}`. Only an `ordered_set` has a reverse order.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    after: Option<Term>,
    keys: usize,
    is_reverse: bool,
}

impl Page {
    /// Parses the arguments of the request.
    pub(crate) fn parse(table: &Table, args: &[Term]) -> Result<Self, ErrorReply> {
        let malformed =
            || ErrorReply::request(format!("expected {{page, next | prev, [] | [Key], 1..{MAX_KEYS}}}"));
        let [Term::Atom(direction), Term::List(after), Term::Int(keys)] = args else {
            return Err(malformed());
        };
        let keys = usize::try_from(*keys).unwrap_or(0);
        if !matches!(direction.as_str(), "next" | "prev")
            || after.len() > 1
            || !(1..=MAX_KEYS).contains(&keys)
        {
            return Err(malformed());
        }
        let after = after.first().map(|key| table.schema().spell(0, key.clone()));
        Ok(Self { after, keys, is_reverse: direction.as_str() == "prev" })
    }

    /// Reads the page from one snapshot.
    pub(crate) async fn run(&self, catalog: &Catalog, table: &Table) -> Result<Vec<Object>, TableError> {
        let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
        let body = |transaction: Transaction| async move { self.read(&transaction, table).await };
        catalog.transaction_with(options, body).await
    }

    /// Reads the page in a transaction that may write. Its commit cannot validate part of a `set` or `bag`.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Table,
    ) -> Result<Vec<Object>, TableError> {
        let kind = table.schema().kind();
        if kind != Kind::OrderedSet {
            let cause = "a transaction can read pages only from an ordered_set; use select instead";
            return Err(TableError::Unsupported { table: table.name(), cause });
        }
        self.read(transaction, table).await
    }

    async fn read(&self, transaction: &Transaction, table: &Table) -> Result<Vec<Object>, TableError> {
        let mut after = self.after.clone();
        let kind = table.schema().kind();
        if kind == Kind::OrderedSet {
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let (from, to) =
                if self.is_reverse { (Bound::Unbounded, start) } else { (start, Bound::Unbounded) };
            let range = KeyRange { from, to, limit: Some(self.keys), reverse: self.is_reverse };
            return transaction.range(table, &range).await;
        }
        let mut objects = Vec::new();
        for _ in 0..self.keys {
            after = match &after {
                Some(key) => transaction.next(table, key).await?,
                None => transaction.first(table).await?,
            };
            let Some(key) = &after else { break };
            objects.extend(transaction.lookup(table, key).await?);
        }
        Ok(objects)
    }
}
