//! The objects under one key of a `bag`: distinct records in insertion order, as in ETS.

mod formats;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use smallvec::SmallVec;
use triomphe::ThinArc;

/// Maximum number of objects in a flat array. Larger bags use trees.
const SMALL_BAG_MAX: usize = 16;
/// Overhead per object in the array: its allocation, rounded up, and its slot.
const ARRAY_OVERHEAD: usize = 32;
/// Overhead per object in the trees.
const TREE_OVERHEAD: usize = 80;

type Object = ThinArc<(), u8>;

fn object(bytes: &[u8]) -> Object {
    ThinArc::from_header_and_slice((), bytes)
}

/// An object as a key of the tree ordered by content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Content(Object);

struct Lookup<'a>(&'a [u8]);

impl equivalent::Equivalent<Content> for Lookup<'_> {
    fn equivalent(&self, content: &Content) -> bool {
        self.0 == &content.0.slice
    }
}

impl equivalent::Comparable<Content> for Lookup<'_> {
    fn compare(&self, content: &Content) -> std::cmp::Ordering {
        self.0.cmp(&content.0.slice)
    }
}

/// Objects indexed by insertion order and by content.
#[derive(Clone, Default)]
struct Trees {
    by_sequence: OrdMap<u64, Object>,
    by_content: OrdMap<Content, u64>,
    next_sequence: u64,
}

impl Trees {
    fn insert(&mut self, object: Object) {
        self.by_content.insert(Content(object.clone()), self.next_sequence);
        self.by_sequence.insert(self.next_sequence, object);
        self.next_sequence += 1;
    }
}

#[derive(Clone)]
enum Form {
    /// Objects in insertion order. At this size, two trees would use several times the memory of the objects.
    Few(SmallVec<Object, 2>),
    Many(Trees),
}

/// The objects of one key.
#[derive(Clone)]
pub struct Bag {
    form: Form,
    bytes: usize,
}

impl Default for Bag {
    fn default() -> Self {
        Self { form: Form::Few(SmallVec::new()), bytes: 0 }
    }
}

impl PartialEq for Bag {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for Bag {}

/// Prints only the objects, in order, so that equal bags print the same. Insertion numbers are omitted
/// because they depend on history and restart when a bag is loaded from disk.
impl std::fmt::Debug for Bag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Bag {
    /// Returns the number of objects.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Few(objects) => objects.len(),
            Form::Many(trees) => trees.by_sequence.len(),
        }
    }

    /// Whether the bag is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds an object. Returns `false` if an equal one already exists. O(log n).
    pub fn insert(&mut self, bytes: &[u8]) -> bool {
        if self.contains(bytes) {
            return false;
        }
        if let Form::Few(objects) = &mut self.form
            && objects.len() == SMALL_BAG_MAX
        {
            let mut trees = Trees::default();
            objects.drain(..).for_each(|object| trees.insert(object));
            self.form = Form::Many(trees);
        }
        match &mut self.form {
            Form::Few(objects) => objects.push(object(bytes)),
            Form::Many(trees) => trees.insert(object(bytes)),
        }
        self.bytes += bytes.len();
        true
    }

    /// Removes an object and returns whether it existed. O(log n).
    pub fn remove(&mut self, bytes: &[u8]) -> bool {
        let was_there = match &mut self.form {
            Form::Few(objects) => {
                let place = objects.iter().position(|object| object.slice == *bytes);
                place.map(|place| drop(objects.remove(place))).is_some()
            }
            Form::Many(trees) => {
                let turn = trees.by_content.remove(&Lookup(bytes));
                turn.map(|turn| drop(trees.by_sequence.remove(&turn))).is_some()
            }
        };
        if was_there {
            self.bytes -= bytes.len();
        }
        was_there
    }

    /// Whether the bag contains an equal object. O(log n).
    #[must_use]
    pub fn contains(&self, bytes: &[u8]) -> bool {
        match &self.form {
            Form::Few(objects) => objects.iter().any(|object| object.slice == *bytes),
            Form::Many(trees) => trees.by_content.contains_key(&Lookup(bytes)),
        }
    }

    /// Iterates over the objects in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let (few, many) = match &self.form {
            Form::Few(objects) => (Some(objects.iter()), None),
            Form::Many(trees) => (None, Some(trees.by_sequence.values())),
        };
        few.into_iter().flatten().chain(many.into_iter().flatten()).map(|object| &object.slice)
    }

    /// Calls `visit` with each object that `new` has gained, and `true`, or lost, and `false`. An object may be reported
    /// as both. O(changes × log n) if one bag was derived from the other.
    pub(crate) fn visit_changes(&self, new: &Self, mut visit: impl FnMut(&[u8], bool)) {
        let (Form::Many(before), Form::Many(after)) = (&self.form, &new.form) else {
            new.iter().filter(|object| !self.contains(object)).for_each(|object| visit(object, true));
            return self
                .iter()
                .filter(|object| !new.contains(object))
                .for_each(|object| visit(object, false));
        };
        for change in before.by_sequence.diff(&after.by_sequence) {
            if let DiffItem::Add(_, object) | DiffItem::Update { new: (_, object), .. } = change {
                visit(&object.slice, true);
            }
            if let DiffItem::Remove(_, object) | DiffItem::Update { old: (_, object), .. } = change {
                visit(&object.slice, false);
            }
        }
    }

    /// An estimate of the bytes the objects take.
    #[must_use]
    pub fn memory(&self) -> usize {
        let overhead = match &self.form {
            Form::Few(_) => ARRAY_OVERHEAD,
            Form::Many(_) => TREE_OVERHEAD,
        };
        self.bytes + self.len() * overhead
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_bags_have_equal_debug_output() {
        let (mut one, mut other) = (Bag::default(), Bag::default());
        assert!(one.insert(b"gone") && one.remove(b"gone") && one.insert(b"a") && other.insert(b"a"));
        assert_eq!(one, other);
        assert_eq!(format!("{one:?}"), format!("{other:?}"));
    }

    #[test]
    fn equal_objects_are_stored_once_and_order_is_of_insertion() {
        let mut bag = Bag::default();
        assert!(bag.insert(b"b") && bag.insert(b"a") && !bag.insert(b"b"));
        assert_eq!(bag.iter().collect::<Vec<_>>(), [b"b", b"a"]);
        assert!(bag.remove(b"b") && !bag.remove(b"b"));
        assert!(bag.insert(b"b"));
        assert_eq!(bag.iter().collect::<Vec<_>>(), [b"a", b"b"]);
    }

    #[test]
    fn a_bag_is_the_same_with_trees_and_without() {
        let numbers: Vec<[u8; 4]> = (0..3 * SMALL_BAG_MAX as u32).map(u32::to_be_bytes).collect();
        let mut bag = Bag::default();
        for (count, number) in numbers.iter().enumerate() {
            assert!(bag.insert(number) && !bag.insert(number));
            assert_eq!((bag.len(), matches!(bag.form, Form::Few(_))), (count + 1, count < SMALL_BAG_MAX));
            assert!(bag.iter().eq(numbers[..=count].iter().map(|number| &number[..])));
        }
        let before = bag.clone();
        for number in &numbers[1..] {
            assert!(bag.contains(number) && bag.remove(number) && !bag.remove(number));
        }
        let mut one = Bag::default();
        one.insert(&numbers[0]);
        assert_eq!((&bag, before.len()), (&one, numbers.len()));
    }
}
