//! The commits that replace a row with one that is too large for a single commit.
//!
//! Until the last of them, the key holds an incomplete value, so the table should be hidden.

use std::borrow::Cow;

use mnemon_store::collection::End;
use mnemon_store::op::{ListStep, ScoreWhen, SetStep, SortedSetStep};
use mnemon_store::row_image::{Piece, Pieces};
use mnemon_store::{Collection, ExpireWhen, Limits, Op, Row, When};

use super::row_ops::{delete, put_body};
use crate::error::TableError;
use crate::schema::Schema;

/// The most elements in one commit. It stays below the number of operations at which a commit locks its table.
const BATCH_ELEMENTS: usize = 4_000;
/// The bytes that an element takes in a commit besides its name and value, at most.
const ELEMENT_OVERHEAD: usize = 32;

type Boxed<'r, T> = Box<dyn Iterator<Item = T> + Send + 'r>;

/// The operations of each commit that writes `row` to a table with this schema.
pub(in crate::admin) fn commits<'r>(
    row: &'r Row,
    schema: &Schema,
    limits: &Limits,
) -> Boxed<'r, Vec<Op<'r>>> {
    let fits = |element: Element<'_>| element.bytes(row) <= limits.commit_bytes() / 2;
    // A bounded table can evict the first elements, which only an assembly notices.
    let is_divisible = !schema.copy_spec().is_bounded() && elements(row).is_some_and(|mut all| all.all(fits));
    let parts = match elements(row).filter(|_| is_divisible) {
        Some(elements) => by_elements(row, elements, limits.piece_bytes()),
        None => by_assembly(row, limits.piece_bytes()),
    };
    Box::new(std::iter::once(vec![delete(row.key())]).chain(parts))
}

/// Whether a commit has failed because the table has evicted the start of the row. The row then counts as evicted, and
/// the caller deletes its key.
pub(in crate::admin) fn was_evicted(failure: &TableError, schema: &Schema) -> bool {
    matches!(failure, TableError::Refused { .. }) && schema.copy_spec().is_bounded()
}

/// Collects the row's pieces in a list under its key, and then turns the list into the row. This works for any row, but
/// a replica holds both for a moment, and applies nothing else while it decodes the list.
fn by_assembly(row: &Row, piece_bytes: usize) -> Boxed<'_, Vec<Op<'_>>> {
    let (key, mut length) = (row.key(), 0);
    Box::new(Pieces::new(row, piece_bytes).map(move |Piece { bytes, is_last }| {
        length += bytes.len() as u64;
        let step = ListStep::Push { end: End::Last, elements: vec![bytes.into()], when: When::Always };
        let assemble = is_last.then(|| Op::Assemble { key: key.into(), length });
        std::iter::once(Op::ChangeList { key: key.into(), step }).chain(assemble).collect()
    }))
}

/// Adds the elements in batches, and then sets the expiry.
fn by_elements<'r>(
    row: &'r Row,
    mut elements: Boxed<'r, Element<'r>>,
    piece_bytes: usize,
) -> Boxed<'r, Vec<Op<'r>>> {
    let additions = std::iter::from_fn(move || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < piece_bytes
            && batch.len() < BATCH_ELEMENTS
            && let Some(element) = elements.next()
        {
            bytes += element.bytes(row);
            batch.push(element);
        }
        (!batch.is_empty()).then(|| add(row, &batch))
    });
    let expire =
        |at_ms| vec![Op::ExpireAt { key: row.key().into(), at_ms: Some(at_ms), when: ExpireWhen::Always }];
    Box::new(additions.chain(row.expires_at().map(expire)))
}

/// An element of any collection. Only hashes use `value`, and only sorted sets `score`.
#[derive(Default)]
struct Element<'r> {
    name: Cow<'r, [u8]>,
    value: &'r [u8],
    score: f64,
}

impl Element<'_> {
    /// In a bag, each element repeats the row's key.
    fn bytes(&self, row: &Row) -> usize {
        ELEMENT_OVERHEAD + row.key().len() + self.name.len() + self.value.len()
    }
}

/// The elements of a row, if they are its whole value and not packed.
fn elements(row: &Row) -> Option<Boxed<'_, Element<'_>>> {
    let named = |name| Element { name: Cow::Borrowed(name), ..Element::default() };
    Some(match &**row.unpacked()? {
        Collection::List(list) => Box::new(list.iter().map(named)),
        Collection::Set(set) => Box::new(set.iter().map(|name| Element { name, ..Element::default() })),
        Collection::Bag(bag) => Box::new(bag.iter().map(named)),
        Collection::SortedSet(set) => {
            Box::new(set.iter().map(move |(name, score)| Element { score, ..named(name) }))
        }
        Collection::Hash(hash) if !hash.has_field_expiry() => {
            Box::new(hash.iter().map(move |of| Element { value: of.value(), ..named(of.field()) }))
        }
        _ => return None,
    })
}

/// The operations that add some of a row's [`elements`].
fn add<'r>(row: &'r Row, batch: &[Element<'r>]) -> Vec<Op<'r>> {
    let (key, when) = (row.key().into(), When::Always);
    let names = || batch.iter().map(|element| element.name.clone()).collect();
    vec![match row.as_collection().as_deref() {
        Some(Collection::List(_)) => {
            Op::ChangeList { key, step: ListStep::Push { end: End::Last, elements: names(), when } }
        }
        Some(Collection::Set(_)) => Op::ChangeSet { key, step: SetStep::Add(names()) },
        Some(Collection::SortedSet(_)) => {
            let members = batch.iter().map(|element| (element.score, element.name.clone())).collect();
            Op::ChangeSortedSet { key, step: SortedSetStep::Add { members, when, score: ScoreWhen::Always } }
        }
        Some(Collection::Hash(_)) => {
            let fields = batch.iter().map(|element| (element.name.clone(), element.value.into())).collect();
            Op::FieldPut { key, fields, when }
        }
        _ => return batch.iter().map(|record| put_body(row, record.name.clone())).collect(),
    }]
}
