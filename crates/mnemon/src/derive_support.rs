//! The items that the code of `#[derive(Record)]` uses. They are not part of the API.
//!
//! The macro cannot know which traits a field's type implements. [`Hooks`] therefore has inherent constants for types with
//! the necessary traits, and the compiler falls back to those of [`NoHooks`] for the others.

use std::cmp::Ordering;
use std::marker::PhantomData;

pub use mnemon_table::join::StoredForm;
use mnemon_table::query::{Compare, Synonyms};
use mnemon_term::{Term, TermRef, to_term};
pub use serde;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::layout::decode_term;

/// What the macro knows about a field, and serde does not reveal.
#[derive(Clone, Copy, Debug)]
pub struct DeclaredField {
    /// Its `#[serde(alias)]` names.
    pub aliases: &'static [&'static str],
    /// Compares stored values, if the type has an order.
    pub compare: Option<Compare>,
    /// Set if the type has an equality.
    pub synonyms: Option<Synonyms>,
    /// Whether the field has `#[custom_ord]`.
    pub has_custom_order: bool,
    /// Whether the field has `#[text_ord]`.
    pub has_text_order: bool,
    /// Set for a field with `#[serde(with)]`.
    pub form: Option<StoredForm>,
    /// Returns the stored form of the default of a field with `skip_serializing_if`.
    pub default: fn() -> Option<Term>,
}

/// A way to serialize values of `V`.
pub trait Format<V> {
    /// Writes a value.
    fn write<S: Serializer>(value: &V, serializer: S) -> Result<S::Ok, S::Error>;

    /// Reads a value.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<V, D::Error>;
}

/// The type's own way.
#[derive(Debug)]
pub struct Own;

impl<V: Serialize + DeserializeOwned> Format<V> for Own {
    fn write<S: Serializer>(value: &V, serializer: S) -> Result<S::Ok, S::Error> {
        value.serialize(serializer)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<V, D::Error> {
        V::deserialize(deserializer)
    }
}

struct Formatted<V, F>(V, PhantomData<F>);

impl<V, F: Format<V>> Serialize for Formatted<&V, F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        F::write(self.0, serializer)
    }
}

impl<'de, V, F: Format<V>> Deserialize<'de> for Formatted<V, F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        F::read(deserializer).map(|value| Self(value, PhantomData))
    }
}

fn encode<V, F: Format<V>>(value: &V) -> Option<Term> {
    to_term(&Formatted(value, PhantomData::<F>)).ok()
}

fn decode<V, F: Format<V>>(term: TermRef<'_>) -> Option<V> {
    decode_term::<Formatted<V, F>>(term).ok().map(|decoded| decoded.0)
}

fn convert<V, From: Format<V>, To: Format<V>>(term: TermRef<'_>) -> Option<Term> {
    encode::<V, To>(&decode::<V, From>(term)?)
}

/// Decodes and compares two values.
pub fn compare<V: PartialOrd, F: Format<V>>(one: TermRef<'_>, other: TermRef<'_>) -> Option<Ordering> {
    decode::<V, F>(one)?.partial_cmp(&decode::<V, F>(other)?)
}

/// Adds the order of a type's own form.
#[must_use]
pub const fn with_order(form: Option<StoredForm>, compare: Option<Compare>) -> Option<StoredForm> {
    match form {
        Some(form) => Some(StoredForm { compare, ..form }),
        None => None,
    }
}

/// The functions for a field of type `V` in the format `F`.
#[derive(Debug)]
pub struct Hooks<V, F>(PhantomData<(V, F)>);

impl<V: PartialOrd, F: Format<V>> Hooks<V, F> {
    /// See [`DeclaredField::compare`].
    pub const COMPARE: Option<Compare> = Some(compare::<V, F>);
}

impl<V, F: Format<V>> Hooks<V, F> {
    /// Returns the stored form of a value.
    pub const ENCODE: fn(&V) -> Option<Term> = encode::<V, F>;
}

impl<V: Serialize + DeserializeOwned, F: Format<V>> Hooks<V, F> {
    /// See [`DeclaredField::form`].
    pub const FORM: Option<StoredForm> =
        Some(StoredForm { store: convert::<V, Own, F>, load: convert::<V, F, Own>, compare: None });
}

impl<V: PartialEq + Serialize + DeserializeOwned, F: Format<V>> Hooks<V, F> {
    /// See [`DeclaredField::synonyms`].
    pub const SYNONYMS: Option<Synonyms> = Some(Synonyms {
        compare: |one, other| (decode::<V, F>(one)? == decode::<V, F>(other)?).then_some(Ordering::Equal),
        load: convert::<V, F, Own>,
        store: convert::<V, Own, F>,
    });
}

/// The fallbacks for the constants of [`Hooks`].
#[allow(missing_docs, reason = "`Hooks` describes the constants")]
pub trait NoHooks<V> {
    const COMPARE: Option<Compare> = None;
    const ENCODE: fn(&V) -> Option<Term> = |_| None;
    const FORM: Option<StoredForm> = None;
    const SYNONYMS: Option<Synonyms> = None;
}

impl<V, F> NoHooks<V> for Hooks<V, F> {}
