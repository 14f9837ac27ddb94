//! Finds the one partition that holds every record that a search can return. In a transaction, such a search
//! conflicts only with the writers of that partition.

use std::ops::Bound;

use mnemon_store::{Kind, Source};
use mnemon_term::{Term, TermRef};

use crate::directory::{Partitioned, TEXT_KEY, slot};
use crate::error::TableError;
use crate::query::{Condition, Planner, Route};
use crate::router::remote::Read;
use crate::search::Search;
use crate::table_version::TableVersion;

const NOT_CONFINED: &str = "a search of an eventual table in a transaction must stay within one partition; restrict the key to values \
    or to a range that begin with the same hash tag, such as {user1}, or search outside the transaction";

impl TableVersion {
    /// The partition to which a search is confined, if there is one.
    #[must_use]
    pub fn partition_of_search(&self, of: &Partitioned, search: &Search) -> Option<usize> {
        self.partition_of_read(of, &search.clone().into()).ok()
    }

    /// The partition to which a read is confined.
    ///
    /// # Errors
    /// `Unsupported` if it may find records in several partitions; `BadQuery`.
    pub(crate) fn partition_of_read(&self, of: &Partitioned, read: &Read) -> Result<usize, TableError> {
        let partition = match read {
            _ if of.names().len() == 1 => Some(0),
            Read::Lookup(key) => Some(of.of_key_bytes(&self.key(key))),
            Read::Range(range) => {
                let encoded = |bound: &Bound<Term>| bound.as_ref().map(|key| self.key_bytes(key));
                slot_of_span(&encoded(&range.from), &encoded(&range.to)).map(|slot| of.of_slot(slot))
            }
            Read::Match(pattern) => {
                self.partition_of_condition(of, Planner::of(&self.schema()), &pattern.to_condition())
            }
            Read::Select(query) => {
                let schema = self.schema();
                let query = query.bound_to(&schema)?;
                self.partition_of_condition(of, query.planner(&schema), query.condition())
            }
            Read::Index { .. } | Read::Step(..) => None,
        };
        partition.ok_or_else(|| TableError::Unsupported { table: self.name(), cause: NOT_CONFINED })
    }

    fn partition_of_condition(
        &self,
        of: &Partitioned,
        planner: Planner<'_>,
        condition: &Condition,
    ) -> Option<usize> {
        // A string in a condition also matches the atom with the same characters, which has another slot.
        let schema = self.schema();
        let key_type = schema.attributes().first()?.attribute_type();
        let is_text = !self.has_collated_key()
            && key_type.admits(TermRef::Binary(b"a"))
            && !key_type.admits(TermRef::Atom("a"));
        let is_possible = |key: &[u8]| !is_text || key.first() == Some(&TEXT_KEY);
        let slots: Vec<Option<u16>> = match planner.with_indexes(&[]).route(condition) {
            Route::Keys(keys) => {
                let keys = keys.iter().filter(|key| is_possible(key));
                keys.map(|key| Some(Partitioned::slot_of_key_bytes(key))).collect()
            }
            Route::Spans(Source::Rows, spans) if self.kind() == Kind::OrderedSet => {
                let spans = spans.into_bounds();
                let spans = spans.filter(|(from, to)| common_prefix(from, to).is_none_or(is_possible));
                spans.map(|(from, to)| slot_of_span(&from, &to)).collect()
            }
            _ => return None,
        };
        let mut partitions = slots.into_iter().map(|slot| Some(of.of_slot(slot?)));
        let first = partitions.next()??;
        partitions.all(|other| other == Some(first)).then_some(first)
    }
}

/// The bytes with which all keys between two bounds begin, or `None` if there are none.
fn common_prefix<'b>(from: &'b Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> Option<&'b [u8]> {
    let (Bound::Included(first) | Bound::Excluded(first), Bound::Included(last) | Bound::Excluded(last)) =
        (from, to)
    else {
        return None;
    };
    let shared = first.iter().zip(last).take_while(|(first, last)| first == last).count();
    // The span of a prefix ends just before that prefix with its last byte incremented.
    let is_prefix_end = matches!(to, Bound::Excluded(_))
        && first
            .get(shared)
            .and_then(|byte| byte.checked_add(1))
            .is_some_and(|next| last[shared..] == [next]);
    Some(&first[..shared + usize::from(is_prefix_end)]).filter(|prefix| !prefix.is_empty())
}

/// The slot of all keys between two bounds, if they are strings that begin with the same complete hash tag.
fn slot_of_span(from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> Option<u16> {
    let text = common_prefix(from, to)?.strip_prefix(&[TEXT_KEY])?;
    let open = text.iter().position(|byte| *byte == b'{')?;
    let length = text[open + 1..].iter().position(|byte| *byte == b'}')?;
    (length > 0).then(|| slot(text))
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;
    use crate::local::reading::KeyRange;
    use crate::query::{Query, Test};
    use crate::schema::{Placement, Schema, parse_attributes};

    #[tokio::test]
    async fn a_search_is_confined_only_if_all_its_keys_share_a_hash_tag() {
        let builder = || {
            Schema::builder("t").kind(Kind::OrderedSet).attributes(parse_attributes("id:string,v").unwrap())
        };
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.admin().create(builder().build().unwrap()).await.unwrap();
        let partitioned = builder().partitioned(64).placement(Placement::Count(1)).build().unwrap();
        let of = Partitioned::of_table(&partitioned).unwrap();
        let range = |from: &str, to: &str| {
            let (from, to) = (Bound::Included(from.into()), Bound::Excluded(to.into()));
            table.partition_of_search(&of, &Search::Range(KeyRange { from, to, ..KeyRange::default() }))
        };
        let select = |place, test| {
            table.partition_of_search(&of, &Search::Select(Query::new(Condition::On(place, test)).unwrap()))
        };
        let tagged = Some(of.of_key(b"u1"));
        assert_eq!(range("{u1}:a", "{u1}:z"), tagged);
        assert_eq!(select(0, Test::Eq("{u1}:a".into())), tagged);
        assert_eq!(select(0, Test::Prefix("{u1}".into())), tagged);
        assert_eq!([range("{u1}", "{u2}"), range("{}a", "{}b"), range("a", "b")], [None; 3]);
        assert_eq!([select(0, Test::Prefix("{u1".into())), select(1, Test::Eq("{u1}".into()))], [None; 2]);
    }
}
