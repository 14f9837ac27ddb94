//! Decodes records.

use mnemon_term::{Error, Notes, Record, RecordRef, Result, Term, from_named_record, from_record};
use serde::de::DeserializeOwned;

use super::variants::{as_maps, choices, heads};
use super::{Layout, Serializer, UNDEFINED};

impl Layout {
    /// Whether the fields are the attributes in their order, so that `from_record` fails or gives the result of `read`.
    #[inline]
    pub(crate) fn is_direct(&self) -> bool {
        self.is_positional && !self.has_hidden_parts
    }

    /// Decodes a record. If an `untagged` enum can read it in several ways, the `serializer` finds the one that was written.
    #[inline]
    pub(crate) fn read<T: DeserializeOwned>(
        &self,
        record: RecordRef<'_>,
        serializer: Option<Serializer<T>>,
    ) -> Result<T> {
        if self.has_hidden_parts {
            self.read_hidden_variants(record, serializer)
        } else {
            self.read_as_stored(record)
        }
    }

    #[inline]
    fn read_as_stored<T: DeserializeOwned>(&self, record: RecordRef<'_>) -> Result<T> {
        let read =
            if self.is_positional { from_record(record) } else { from_named_record(record, &self.names) };
        read.or_else(|error| self.read_with_defaults(record, error))
    }

    /// Gives each field that rejects its `nil` the default instead. A writer stores `nil` for a field that it has skipped
    /// or does not know.
    #[cold]
    fn read_with_defaults<T: DeserializeOwned>(&self, record: RecordRef<'_>, mut error: Error) -> Result<T> {
        let mut kept = Vec::from_iter(record.iter().zip(&self.names).enumerate());
        while let Error::Attribute { index, .. } = error
            && record.arity() == self.names.len()
            && record.get(index).is_some_and(|value| value.is_nil() || value.exact_eq(UNDEFINED.view()))
        {
            kept.retain(|(place, _)| *place != index);
            let (values, names): (Vec<_>, Vec<&String>) =
                kept.iter().map(|(_, attribute)| *attribute).unzip();
            match Record::new(values).and_then(|rest| from_named_record(rest.as_ref(), &names)) {
                Ok(value) => return Ok(value),
                Err(Error::Attribute { index, source }) => {
                    error = Error::Attribute { index: kept[index].0, source }
                }
                // A field has no default.
                Err(_) => break,
            }
        }
        Err(error)
    }

    #[inline(never)]
    fn read_hidden_variants<T: DeserializeOwned>(
        &self,
        record: RecordRef<'_>,
        serializer: Option<Serializer<T>>,
    ) -> Result<T> {
        let is_hidden = |place| self.field_at(place).is_some_and(|field| field.has_hidden_parts);
        let attributes = |is_wanted: &dyn Fn(u16) -> bool| {
            heads((0..).zip(record).filter(|of| is_wanted(of.0)).map(|of| of.1))
        };
        let (hidden, mut best) = (attributes(&is_hidden), self.read_as_stored(record));
        if hidden.is_empty() {
            return best;
        }
        let stored = attributes(&|place| self.field_at(place).is_some()).len();
        let keeps_all = |value: &T| {
            let written = serializer.map(|serialize| serialize(value, &mut Notes::default()));
            written.is_none_or(|written| written.is_ok_and(|written| heads(written.as_ref()).len() >= stored))
        };
        if best.as_ref().is_ok_and(keeps_all) {
            return best;
        }
        for (attempt, variants) in choices(hidden).enumerate() {
            let convert = |(place, value)| as_maps(value, if is_hidden(place) { &variants } else { &[] });
            let converted = Record::new(&(0..).zip(record).map(convert).collect::<Result<Vec<Term>>>()?)?;
            match self.read_as_stored(converted.as_ref()) {
                Ok(value) if keeps_all(&value) => return Ok(value),
                // The first choice is the most likely, and so has the most helpful error.
                read if best.is_err() && (read.is_ok() || attempt == 0) => best = read,
                _ => {}
            }
        }
        best
    }
}
