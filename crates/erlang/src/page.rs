//! Reads the records of the keys that follow a key. The node keeps no state between pages.

use std::ops::Bound;

use mnemon_table::schema::Kind;
use mnemon_table::{KeyRange, Object, Table, TableError, Transaction};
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

    /// Reads the page. Only an empty page marks the end of a `set` or `bag`.
    pub(crate) async fn run(&self, table: &Table) -> Result<Vec<Object>, TableError> {
        match table.kind() {
            Kind::OrderedSet => table.range(&self.range()).await,
            _ => table.records_after(self.after.as_ref(), self.keys).await,
        }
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
        transaction.range(table, &self.range()).await
    }

    fn range(&self) -> KeyRange {
        let start = self.after.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let (from, to) = if self.is_reverse { (Bound::Unbounded, start) } else { (start, Bound::Unbounded) };
        KeyRange { from, to, limit: Some(self.keys), reverse: self.is_reverse }
    }
}
