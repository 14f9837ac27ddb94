//! Conditions whose fields and values the compiler checks.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use mnemon_table::join::StoredForm;
use mnemon_table::query::{Comparison, Condition, Query, Test};
use mnemon_term::{Term, TermRef};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::derive_support::DeclaredField;
use crate::{Error, Table, codec};

/// A field of type `V` in records of type `R`. See [`TypedRecord`](crate::TypedRecord).
///
/// Values compare as they do in Rust, with two exceptions:
///
/// - `lt`, `le`, `gt` and `ge` never match `None`.
/// - Serde cannot see a handwritten `Ord`, so it is tested on samples. If it differs from a derived one only on rare values,
///   mark the field with `#[custom_ord]`.
///
/// Ranges and sorting decode the values, and so use no index, if a type has its own order or is an unknown type that is
/// stored as text. If such a type sorts as its text does, mark the field with `#[text_ord]`.
pub struct Field<R, V> {
    pub(crate) id: FieldId,
    types: PhantomData<fn(R, V)>,
}

/// A [`Field`] without its types.
#[derive(Clone, Copy)]
pub(crate) struct FieldId {
    /// The field's position among the stored ones.
    pub(crate) index: usize,
    /// All fields of the record type.
    pub(crate) declared: &'static [DeclaredField],
}

impl fmt::Debug for FieldId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.index.fmt(f)
    }
}

/// A value that can be compared with a field of type `V`.
#[diagnostic::on_unimplemented(message = "a field of type `{V}` cannot be compared with `{Self}`")]
pub trait Operand<V>: Serialize {}

impl<V: Serialize> Operand<V> for V {}
impl<V: Serialize> Operand<V> for &V {}
impl<V: Serialize> Operand<Option<V>> for V {}
impl Operand<String> for &str {}
impl Operand<Option<String>> for &str {}

/// A condition on records of type `R`. Negate it with `!`.
#[must_use]
pub struct Filter<R>(Clause, PhantomData<fn(R)>);

#[derive(Clone, Debug)]
enum Clause {
    /// Holds an error if the operand cannot be encoded.
    On(FieldId, Result<Test, Error>),
    And(Vec<Clause>),
    Or(Vec<Clause>),
    Not(Box<Clause>),
}

impl<R, V> Field<R, V> {
    #[doc(hidden)]
    #[must_use]
    pub const fn at(position: usize) -> Self {
        Self::declared(position, &[])
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn declared(index: usize, declared: &'static [DeclaredField]) -> Self {
        Self { id: FieldId { index, declared }, types: PhantomData }
    }

    /// The field is equal to `value`.
    pub fn eq(self, value: impl Operand<V>) -> Filter<R> {
        self.test(codec::term(&value).map(Test::Eq))
    }

    /// The field is not equal to `value`.
    pub fn ne(self, value: impl Operand<V>) -> Filter<R> {
        self.test(codec::term(&value).map(Test::Ne))
    }

    /// The field is less than `value`, and is not `None`.
    pub fn lt(self, value: impl Operand<V>) -> Filter<R> {
        self.compare(codec::term(&value).map(Test::Lt))
    }

    /// The field is at most `value`, and is not `None`.
    pub fn le(self, value: impl Operand<V>) -> Filter<R> {
        self.compare(codec::term(&value).map(Test::Le))
    }

    /// The field is greater than `value`, and is not `None`.
    pub fn gt(self, value: impl Operand<V>) -> Filter<R> {
        self.compare(codec::term(&value).map(Test::Gt))
    }

    /// The field is at least `value`, and is not `None`.
    pub fn ge(self, value: impl Operand<V>) -> Filter<R> {
        self.compare(codec::term(&value).map(Test::Ge))
    }

    /// The field is equal to one of `values`.
    pub fn is_in(self, values: impl IntoIterator<Item: Operand<V>>) -> Filter<R> {
        self.test(values.into_iter().map(|value| codec::term(&value)).collect::<Result<_, _>>().map(Test::In))
    }

    /// The field is a string that begins with `prefix`.
    pub fn starts_with<'p>(self, prefix: &'p str) -> Filter<R>
    where
        &'p str: Operand<V>,
    {
        self.test(Ok(Test::Prefix(prefix.into())))
    }

    fn test(self, test: Result<Test, Error>) -> Filter<R> {
        Filter(Clause::On(self.id, test), PhantomData)
    }

    /// `None` is stored as an atom, which would sort after all numbers and before all strings.
    fn compare(self, test: Result<Test, Error>) -> Filter<R> {
        let is_some = self.test(Ok(Test::Exists(true)));
        match test {
            Ok(Test::Gt(operand) | Test::Ge(operand)) if operand.is_nil() => is_some,
            Ok(Test::Lt(operand) | Test::Le(operand)) if operand.is_nil() => {
                self.test(Ok(Test::In(Vec::new())))
            }
            test => self.test(test).and(is_some),
        }
    }
}

impl<R, V> Field<R, Option<V>> {
    /// The field is `None`.
    pub fn is_none(self) -> Filter<R> {
        self.test(Ok(Test::Exists(false)))
    }
}

impl<R> Filter<R> {
    /// Both conditions hold.
    pub fn and(self, other: Self) -> Self {
        let parts = |clause| if let Clause::And(parts) = clause { parts } else { vec![clause] };
        Self(Clause::And([self.0, other.0].into_iter().flat_map(parts).collect()), PhantomData)
    }

    /// At least one of the conditions holds.
    pub fn or(self, other: Self) -> Self {
        let parts = |clause| if let Clause::Or(parts) = clause { parts } else { vec![clause] };
        Self(Clause::Or([self.0, other.0].into_iter().flat_map(parts).collect()), PhantomData)
    }

    /// Converts the filter to a query for [`Table::dirty_select`].
    ///
    /// # Errors
    /// [`Error::Term`] if a value cannot be encoded; [`Error::BadQuery`] if the filter is too large.
    pub fn to_query(&self, table: &Table<R>) -> Result<Query, Error>
    where
        R: Serialize + DeserializeOwned,
    {
        let (schema, mut comparisons) = (table.schema(), BTreeMap::new());
        let condition = self.0.bind(&mut |field, mut test| {
            let (place, field) = table.field(&schema, field)?;
            if let Some(form) = field.typing.form {
                let Some(converted) = in_stored_form(test, form) else { return Ok(Condition::all()) };
                test = converted;
            }
            let comparison =
                comparisons.remove(&place).unwrap_or_else(|| field.comparison_in(&schema, place));
            comparisons.insert(
                place,
                test.operands_mut().iter().map(Term::view).fold(comparison, Comparison::for_operand),
            );
            Ok(Condition::named(place, test, schema.attributes()[usize::from(place)].name()))
        })?;
        Query::new(condition)?.compared_by(&schema, |place| comparisons.get(&place).cloned())
    }
}

/// Converts the operands of a test to a field's form, which may have less precision. Returns `None` if all values pass.
fn in_stored_form(test: Test, form: StoredForm) -> Option<Test> {
    let round = |value: Term| form.round(value.view()).unwrap_or((value, Ordering::Equal));
    let exact = |value| Some(round(value)).filter(|(_, rounding)| rounding.is_eq()).map(|(value, _)| value);
    Some(match test {
        Test::Eq(value) => Test::In(exact(value).into_iter().collect()),
        Test::In(values) => Test::In(values.into_iter().filter_map(exact).collect()),
        Test::Ne(value) => Test::Ne(exact(value)?),
        Test::Lt(ref value) | Test::Le(ref value) | Test::Gt(ref value) | Test::Ge(ref value) => {
            let (bound, rounding) = round(value.clone());
            test.with_bound(bound, rounding)
        }
        Test::Exists(is_some)
            if let Some(none) = (form.store)(TermRef::NIL).filter(|none| !none.is_nil()) =>
        {
            if is_some {
                Test::Ne(none)
            } else {
                Test::Eq(none)
            }
        }
        other => other,
    })
}

impl Clause {
    fn bind(
        &self,
        on: &mut dyn FnMut(FieldId, Test) -> Result<Condition, Error>,
    ) -> Result<Condition, Error> {
        let mut all = |parts: &[Self]| parts.iter().map(|part| part.bind(on)).collect::<Result<_, _>>();
        match self {
            Self::On(field, test) => on(*field, test.clone()?),
            Self::And(parts) => all(parts).map(Condition::And),
            Self::Or(parts) => all(parts).map(Condition::Or),
            Self::Not(part) => Ok(Condition::Not(Box::new(part.bind(on)?))),
        }
    }
}

impl<R> std::ops::Not for Filter<R> {
    type Output = Self;

    fn not(self) -> Self {
        Self(Clause::Not(Box::new(self.0)), PhantomData)
    }
}

impl<R> Clone for Filter<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<R> fmt::Debug for Filter<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<R, V> Clone for Field<R, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R, V> Copy for Field<R, V> {}

impl<R, V> fmt::Debug for Field<R, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Field").field(&self.id).finish()
    }
}
