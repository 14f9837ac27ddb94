//! Conditions whose fields and values the compiler checks.

use std::fmt;
use std::marker::PhantomData;

use mnemon_table::query::{Condition, Query, Test};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::layout::attribute_of;
use crate::{Error, Table, codec};

/// A field of type `V` in records of type `R`. See [`TypedRecord`](crate::TypedRecord).
///
/// Values are compared in their stored form: numbers by value, strings by bytes, and enum variants by name. An operand
/// is serialized as its type defines, so a field with `#[serde(with)]` needs [`Table::test`] instead.
pub struct Field<R, V> {
    pub(crate) position: usize,
    types: PhantomData<fn(R, V)>,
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
    On(usize, Result<Test, Error>),
    And(Vec<Clause>),
    Or(Vec<Clause>),
    Not(Box<Clause>),
}

impl<R, V> Field<R, V> {
    #[doc(hidden)]
    #[must_use]
    pub const fn at(position: usize) -> Self {
        Self { position, types: PhantomData }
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
        Filter(Clause::On(self.position, test), PhantomData)
    }

    /// `None` is stored as an atom, which would sort after all numbers and before all strings.
    fn compare(self, test: Result<Test, Error>) -> Filter<R> {
        self.test(test).and(self.test(Ok(Test::Exists(true))))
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

    /// Converts the filter to a query for [`Table::select`].
    ///
    /// # Errors
    /// [`Error::Term`] if a value cannot be encoded; [`Error::BadQuery`] if the filter is too large.
    pub fn to_query(&self, table: &Table<R>) -> Result<Query, Error>
    where
        R: Serialize + DeserializeOwned,
    {
        let schema = table.schema();
        Query::new(self.0.bind(&|position, test| table.test(attribute_of::<R>(&schema, position)?, test))?)
    }
}

impl Clause {
    fn bind(&self, on: &dyn Fn(usize, Test) -> Result<Condition, Error>) -> Result<Condition, Error> {
        let all = |parts: &[Self]| parts.iter().map(|part| part.bind(on)).collect::<Result<_, _>>();
        match self {
            Self::On(position, test) => on(*position, test.clone()?),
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
        f.debug_tuple("Field").field(&self.position).finish()
    }
}
