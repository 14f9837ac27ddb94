//! Reads the records of the keys that follow a key. The node keeps no state between pages.

use std::ops::Bound;

use mnemon_table::schema::Kind;
use mnemon_table::{KeyRange, Object, Table, TableError, Transaction};
use mnemon_term::{Term, TermRef};

use crate::answer::ErrorReply;
use crate::read::lookup_all_in;
use crate::search::{Equality, Search};

const MAX_KEYS: usize = 10_000;

/// The request `{page, next | prev, [] | [Key], Keys}`, optionally with a match specification. Only an `ordered_set` has
/// a reverse order.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    after: Option<Term>,
    keys: usize,
    is_reverse: bool,
    filter: Option<Search>,
    /// Whether a transaction may miss keys of a `set` or `bag`. Its commit can validate only the whole of such a table.
    is_partial: bool,
}

impl Page {
    /// Parses the arguments of the request.
    pub(crate) fn parse(table: &Table, args: &[Term], is_partial: bool) -> Result<Self, ErrorReply> {
        let malformed =
            || ErrorReply::request(format!("expected {{page, next | prev, [] | [Key], 1..{MAX_KEYS}}}"));
        let [Term::Atom(direction), Term::List(after), Term::Int(keys), specs @ ..] = args else {
            return Err(malformed());
        };
        let keys = usize::try_from(*keys).unwrap_or(0);
        if !matches!(direction.as_str(), "next" | "prev")
            || after.len().max(specs.len()) > 1
            || !(1..=MAX_KEYS).contains(&keys)
        {
            return Err(malformed());
        }
        let after = after.first().map(|key| table.schema().spell(0, key.clone()));
        let filter = |specs| Search::from_match_specs(&table.name(), specs, Equality::Erlang, None);
        let filter = specs.first().map(filter).transpose()?;
        Ok(Self { after, keys, is_reverse: direction.as_str() == "prev", filter, is_partial })
    }

    /// Reads the page. Only an empty page marks the end of a `set` or `bag`.
    pub(crate) async fn run(&self, table: &Table) -> Result<Vec<Object>, TableError> {
        let objects = match table.kind() {
            Kind::OrderedSet => table.range(&self.range()).await?,
            _ => table.records_after(self.after.as_ref(), self.keys).await?,
        };
        Ok(self.filtered(table, objects))
    }

    /// Reads the page in a transaction that may write.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Table,
    ) -> Result<Vec<Object>, TableError> {
        let kind = table.schema().kind();
        if kind == Kind::OrderedSet {
            return Ok(self.filtered(table, transaction.range(table, &self.range()).await?));
        }
        if !self.is_partial {
            let cause =
                "a transaction can read pages only from an ordered_set; use select or partial_page instead";
            return Err(TableError::Unsupported { table: table.name(), cause });
        }
        let mut keys = Vec::new();
        for object in self.run(table).await? {
            keys.extend(object.record().key().map(TermRef::to_term).transpose()?);
        }
        keys.dedup();
        lookup_all_in(transaction, table, &keys).await
    }

    /// Keeps the records that match, and the last one, whose key the next page starts after.
    fn filtered(&self, table: &Table, mut objects: Vec<Object>) -> Vec<Object> {
        if let Some(filter) = &self.filter
            && let Some(last) = objects.pop()
        {
            let name = table.name();
            objects.retain(|object| filter.accepts(&name, object.record()));
            objects.push(last);
        }
        objects
    }

    fn range(&self) -> KeyRange {
        let start = self.after.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let (from, to) = if self.is_reverse { (Bound::Unbounded, start) } else { (start, Bound::Unbounded) };
        KeyRange { from, to, limit: Some(self.keys), reverse: self.is_reverse }
    }
}
