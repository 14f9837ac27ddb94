//! Encodes a single value as the only field of a record, so that it accepts what records accept.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use mnemon_term::{Error, Record, Result, Term, TermRef, from_term, to_record_with_notes, to_term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::unknown_fields::unknown_paths;
use super::{Layout, Source};
use crate::field_info::fields_of;

#[derive(Serialize, Deserialize)]
struct Single<T> {
    value: T,
}

/// Converts between the values of one type and their stored form. Its methods must be used with that type.
pub struct ValueCodec {
    layout: Layout,
}

impl ValueCodec {
    /// The codec of `T`.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        let fields = fields_of::<Single<T>>(&[]);
        let layout = Layout {
            sources: vec![Source::Field(0)],
            names: vec!["value".to_owned()],
            is_positional: true,
            has_hidden_parts: fields.iter().any(|field| field.has_hidden_parts),
            is_regular: AtomicBool::new(false),
            omitted: vec![OnceLock::new()],
            has_omitted_structs: AtomicBool::new(false),
            fields,
        };
        Self { layout }
    }

    /// # Errors
    /// Fails if the value cannot be serialized, or would not be read back as it is.
    pub fn encode<T: Serialize + DeserializeOwned>(&self, value: T) -> Result<Term> {
        let record = self.layout.write(&Single { value }).map_err(without_position)?;
        record.as_ref().key().map_or(Ok(Term::nil()), TermRef::to_term)
    }

    /// Ignores [unknown fields](Self::unknown_fields).
    ///
    /// # Errors
    /// Fails if the term is not a `T`.
    pub fn decode<T: Serialize + DeserializeOwned>(&self, term: &Term) -> Result<T> {
        if self.layout.is_direct() {
            return from_term(term);
        }
        let read = self.layout.read::<Single<T>>(Record::new([term])?.as_ref(), Some(to_record_with_notes));
        read.map(|single| single.value).map_err(without_position)
    }

    /// The paths of the fields that were ignored when `term` was decoded as `value`, such as `Buy.coupon`.
    pub fn unknown_fields<T: Serialize + DeserializeOwned>(&self, term: &Term, value: &T) -> Vec<String> {
        let recode = |term: &Term| self.layout.recode::<Single<T>>(Record::new([term]).ok()?.as_ref()).ok();
        unknown_paths(term, || to_term(value).ok(), &recode)
    }

    /// Whether two terms are the same `T`, whatever the order of their sets, or the defaults that they omit.
    #[must_use]
    pub fn are_equal<T: Serialize + DeserializeOwned>(&self, one: &Term, other: &Term) -> bool {
        let identity = |term| {
            let recoded = to_term(&self.decode::<T>(term).ok()?).ok()?;
            Some(self.layout.fields.first()?.typing.comparison.collation.sort_bytes(recoded.view()))
        };
        one == other || identity(one).is_some_and(|one| Some(one) == identity(other))
    }
}

fn without_position(error: Error) -> Error {
    if let Error::Attribute { source, .. } = error { *source } else { error }
}

impl std::fmt::Debug for ValueCodec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ValueCodec").finish_non_exhaustive()
    }
}
