//! A reference model of a table: a list of records that is searched linearly.

use mnemon_table::query::{Condition, Query, Test};
use mnemon_table::schema::Kind;
use mnemon_term::{Record, RecordRef, Term};

/// The records of one table.
#[derive(Debug)]
pub(crate) struct Model {
    kind: Kind,
    /// In key order if the table kind is ordered, otherwise in insertion order.
    records: Vec<Record>,
}

impl Model {
    /// An empty table.
    pub(crate) fn new(kind: Kind) -> Self {
        Self { kind, records: Vec::new() }
    }

    /// Inserts a record and removes the records that it replaces.
    pub(crate) fn write(&mut self, record: &Record) {
        let key = attribute(record, 0);
        let kind = self.kind;
        self.records.retain(|other| match kind {
            Kind::OrderedSet => Term::compare(&attribute(other, 0), &key).is_ne(),
            Kind::Set => attribute(other, 0) != key,
            Kind::Bag => other != record,
        });
        self.records.push(record.clone());
        if kind == Kind::OrderedSet {
            self.records.sort_by(|one, other| Term::compare(&attribute(one, 0), &attribute(other, 0)));
        }
    }

    /// Returns all records that match the query's condition, ignoring its limit and direction.
    pub(crate) fn filter(&self, query: &Query) -> Vec<Record> {
        let wanted = |record: &&Record| {
            let holds = holds(query.condition(), record.as_ref());
            assert_eq!(query.matches(record.as_ref()), holds, "{record:?} and {query:?}");
            holds
        };
        self.records.iter().filter(wanted).cloned().collect()
    }
}

/// Returns an attribute of a test record.
pub(crate) fn attribute(record: &Record, place: u16) -> Term {
    let term = record.as_ref().get(usize::from(place)).expect("all records have all attributes");
    term.to_term().expect("records hold checked terms")
}

/// An independent implementation of the documented meaning of conditions, on term trees instead of record
/// bytes.
fn holds(condition: &Condition, record: RecordRef<'_>) -> bool {
    match condition {
        Condition::On(place, test) => {
            let value = record.get(usize::from(*place)).and_then(|value| value.to_term().ok());
            value.is_some_and(|value| passes(test, &value))
        }
        Condition::And(conditions) => !conditions.iter().any(|condition| !holds(condition, record)),
        Condition::Or(conditions) => conditions.iter().any(|condition| holds(condition, record)),
        Condition::Not(condition) => !holds(condition, record),
    }
}

/// Replaces each atom that compares equal to a string with that string. Map keys are unchanged.
fn atoms_to_strings(term: &Term) -> Term {
    match term {
        Term::Atom(name) if !["nil", "true", "false"].contains(&name.as_str()) => Term::from(name.as_str()),
        Term::Tuple(elements) => Term::tuple(elements.iter().map(atoms_to_strings)),
        Term::List(elements) => Term::list(elements.iter().map(atoms_to_strings)),
        Term::Map(pairs) => {
            Term::map(pairs.iter().map(|(key, value)| (key.clone(), atoms_to_strings(value))))
        }
        other => other.clone(),
    }
}

fn passes(test: &Test, value: &Term) -> bool {
    let is_equal = |term: &Term| Term::compare(&atoms_to_strings(value), &atoms_to_strings(term)).is_eq();
    match test {
        Test::Eq(term) => is_equal(term),
        Test::Ne(term) => !is_equal(term),
        Test::Lt(term) => Term::compare(value, term).is_lt(),
        Test::Le(term) => Term::compare(value, term).is_le(),
        Test::Gt(term) => Term::compare(value, term).is_gt(),
        Test::Ge(term) => Term::compare(value, term).is_ge(),
        Test::Exact(term) => atoms_to_strings(value) == atoms_to_strings(term),
        Test::In(terms) => terms.iter().any(is_equal),
        Test::Prefix(prefix) => matches!(value, Term::Binary(bytes) if bytes.starts_with(prefix)),
        Test::Exists(exists) => *exists == (*value != Term::nil()),
    }
}
