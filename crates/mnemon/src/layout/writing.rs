//! Encodes records.
//!
//! A type may serialize other fields than it deserializes, or values that it cannot read. Its first record is therefore
//! matched by name and read back. So is every later one, unless the type has proved to be regular.

use std::sync::atomic::Ordering::Relaxed;

use mnemon_term::{Error, Notes, Record, RecordRef, Result, Term, TermRef, to_record_with_notes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::variants::heads;
use super::{Layout, Source, UNDEFINED};

impl Layout {
    #[inline]
    pub(crate) fn write<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Record> {
        let is_regular = self.is_regular.load(Relaxed);
        let mut notes = Notes { names: (!is_regular).then(Vec::new), ..Notes::default() };
        let record = to_record_with_notes(value, &mut notes)?;
        let is_nil =
            |field: &usize| self.omitted.get(*field).and_then(|of| of.get()).is_some_and(Term::is_nil);
        if is_regular && self.is_positional && notes.skipped.iter().all(is_nil) {
            return Ok(record);
        }
        let serialized = Serialized { layout: self, record, notes, read_back: read_back::<T> };
        if is_regular { serialized.arrange(&Some) } else { serialized.arrange_and_check() }
    }

    /// Decodes a record and encodes it again.
    pub(crate) fn recode<T: Serialize + DeserializeOwned>(&self, record: RecordRef<'_>) -> Result<Record> {
        self.write(&self.read::<T>(record, Some(to_record_with_notes))?)
    }
}

fn read_back<T: Serialize + DeserializeOwned>(layout: &Layout, record: &Record) -> Result<(Record, Notes)> {
    let value = layout.read::<T>(record.as_ref(), Some(to_record_with_notes)).map_err(|cause| {
        let cause = match cause {
            Error::Attribute { index, source } if index < layout.names.len() => {
                format!("field {:?}: {source}", layout.names[index])
            }
            other => other.to_string(),
        };
        Error::Shape(format!("the value could not be read back: {cause}"))
    })?;
    let mut notes = Notes::default();
    Ok((to_record_with_notes(&value, &mut notes)?, notes))
}

/// A value whose fields are in the order in which it has serialized them.
struct Serialized<'l> {
    layout: &'l Layout,
    record: Record,
    notes: Notes,
    /// Decodes a stored record, and serializes the value.
    read_back: fn(&Layout, &Record) -> Result<(Record, Notes)>,
}

/// Gives the position at which a field was serialized. `skip_serializing` leaves it without one.
type Positions<'p> = &'p dyn Fn(usize) -> Option<usize>;

impl Serialized<'_> {
    fn arrange_and_check(self) -> Result<Record> {
        let (fields, names) = (&self.layout.fields, self.notes.names.as_deref().unwrap_or_default());
        let mut positions = Vec::from_iter(
            fields.iter().map(|field| names.iter().position(|name| field.names.contains(name))),
        );
        let has_no_names = names.is_empty() || self.layout.names.is_empty();
        let is_in_place =
            names.len() == fields.len() && (0..).zip(&positions).all(|(at, of)| of.is_none_or(|of| of == at));
        let unmatched =
            |at: &usize| !fields[*at].names.iter().any(|name| differ_only_in_case(name, names[*at]));
        if has_no_names || is_in_place && !(0..names.len()).any(|at| unmatched(&at)) {
            let record = self.check(self.arrange(&Some)?)?;
            self.layout.is_regular.store(!fields.iter().any(|field| field.is_irregular), Relaxed);
            return Ok(record);
        }
        for (position, name) in names.iter().enumerate() {
            let similar = |field: &usize| differ_only_in_case(name, fields[*field].names[0]);
            if !positions.contains(&Some(position))
                && let Some(field) = (0..fields.len()).find(similar)
            {
                positions[field].get_or_insert(position);
            }
        }
        self.match_renamed_fields(&mut positions);
        let record = self.arrange(&|field| positions[field])?;
        if positions.iter().flatten().count() == names.len() {
            return self.check(record);
        }
        // The values of `skip_deserializing` are lost on purpose.
        (self.read_back)(self.layout, &record).map(|_| record)
    }

    /// Pairs the remaining fields with the remaining positions. A field with `rename(serialize)` reads back from its
    /// position, unlike one with `skip_serializing`, whose place a field with `skip_deserializing` may have taken.
    fn match_renamed_fields(&self, positions: &mut [Option<usize>]) {
        let fields = (0..positions.len()).filter(|field| positions[*field].is_none());
        let pairs = Vec::from_iter(
            fields.zip((0..self.record.as_ref().arity()).filter(|at| !positions.contains(&Some(*at)))),
        );
        // A pair of different types fails the whole record, so each is also tried alone.
        for tried in pairs.chunks(pairs.len().max(1)).chain(pairs.chunks(1)) {
            let paired = |field: usize| {
                positions[field].or_else(|| tried.iter().find(|pair| pair.0 == field).map(|pair| pair.1))
            };
            let Ok((again, _)) =
                self.build(&paired, None).and_then(|record| (self.read_back)(self.layout, &record))
            else {
                continue;
            };
            for &(field, position) in tried {
                let values = self.record.as_ref().get(position).zip(again.as_ref().get(position));
                positions[field] = values.filter(|(one, other)| one.exact_eq(*other)).map(|_| position);
            }
            if tried.len() == pairs.len() {
                return;
            }
        }
    }

    /// Returns the record if it reads back as the same value.
    fn check(&self, record: Record) -> Result<Record> {
        let (again, notes) = (self.read_back)(self.layout, &record)?;
        let variants = |record: &Record| heads(record.as_ref()).len();
        if notes.ambiguous < self.notes.ambiguous
            || self.layout.has_hidden_parts && variants(&again) < variants(&self.record)
        {
            let cause = "the value would be read back as another one, which is stored alike; give `untagged` enums a \
                         `tag`, and rename variants that are called `nil`, `true` or `false`";
            return Err(Error::Shape(cause.to_owned()));
        }
        Ok(record)
    }

    /// Puts each field at the position of its attribute.
    fn arrange(&self, positions: Positions<'_>) -> Result<Record> {
        if self.layout.names.is_empty() {
            return Ok(self.record.clone());
        }
        for (field, omitted) in
            self.layout.omitted.iter().enumerate().filter(|(_, omitted)| omitted.get().is_none())
        {
            if let Some(position) = positions(field).filter(|position| self.notes.skipped.contains(position))
            {
                let term = self.term_for_omitted((field, position), positions)?;
                if self.layout.fields[field].may_be_omitted_struct(&term) {
                    self.layout.has_omitted_structs.store(true, Relaxed);
                }
                drop(omitted.set(term));
            }
        }
        self.build(positions, None)
    }

    /// Finds a term that reads back as a value which is omitted again. It prefers the default, which older versions and
    /// other clients can read too.
    fn term_for_omitted(&self, (field, position): (usize, usize), positions: Positions<'_>) -> Result<Term> {
        let read_back =
            |term: &Term| (self.read_back)(self.layout, &self.build(positions, Some((field, term)))?);
        let mut candidates =
            self.layout.fields[field].default.clone().into_iter().chain([Term::nil(), UNDEFINED]);
        match candidates
            .find(|term| read_back(term).is_ok_and(|(_, notes)| notes.skipped.contains(&position)))
        {
            Some(term) => Ok(term),
            None => read_back(&Term::nil()).map(|_| Term::nil()),
        }
    }

    fn build(&self, positions: Positions<'_>, replaced: Option<(usize, &Term)>) -> Result<Record> {
        let values = Vec::from_iter(self.record.as_ref());
        let value_of = |field: usize| match (positions(field), replaced) {
            (_, Some((of, term))) if of == field => Some(term.view()),
            (Some(position), _) if !self.notes.skipped.contains(&position) => values.get(position).copied(),
            _ => Some(self.layout.omitted[field].get().map_or(TermRef::NIL, Term::view)),
        };
        let attributes = self.layout.sources.iter().map(|source| match source {
            Source::Field(field) => value_of(*field),
            Source::Unknown(default) => Some(default.view()),
        });
        let missing = Error::Arity { expected: self.layout.fields.len(), found: values.len() };
        Record::new(attributes.collect::<Option<Vec<_>>>().ok_or(missing)?)
    }
}

/// Whether `rename_all` can give one field both names.
fn differ_only_in_case(one: &str, other: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    one == other || letters(one).eq(letters(other))
}
