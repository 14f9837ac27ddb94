//! The typed columns of a join.

use std::marker::PhantomData;

use mnemon_table::join::{AttributeRef, Expression, Function};
use serde::de::DeserializeOwned;

use super::{At, Holds, attribute_of};
use crate::{Error, Field};

/// A field or an aggregate.
pub trait Typed {
    /// The type of its values.
    type Value;
}

/// A field of the table at position `I` among the tables `T`.
pub trait FieldOf<T, I>: Typed {
    #[doc(hidden)]
    fn attribute(&self, tables: &T) -> Result<AttributeRef, Error>;
}

/// A value that a join of the tables `T` can return or sort by.
pub trait Column<T, I>: Typed {
    #[doc(hidden)]
    fn expression(&self, tables: &T) -> Result<Expression, Error>;
}

/// A field type that can be joined with a field of type `V`.
#[diagnostic::on_unimplemented(message = "a field of type `{Self}` cannot be joined with one of type `{V}`")]
pub trait Comparable<V> {}

impl<V> Comparable<V> for V {}
impl<V> Comparable<Option<V>> for V {}
impl<V> Comparable<V> for Option<V> {}

/// A field type that [`sum`] and [`avg`] accept.
pub trait Number {
    /// The type of a sum.
    type Sum;
}

macro_rules! numbers {
    ($sum:ty: $($number:ty),+) => {
        $(impl Number for $number {
            type Sum = $sum;
        })+
    };
}

numbers!(i64: i8, i16, i32, i64, isize);
numbers!(u64: u8, u16, u32, u64, usize);
numbers!(f64: f32, f64);

impl<V: Number> Number for Option<V> {
    type Sum = V::Sum;
}

/// The result of [`Field::of`].
#[derive(Clone, Copy, Debug)]
pub struct FieldAt<F, const N: usize>(F);

/// The result of [`count`].
#[derive(Clone, Copy, Debug)]
pub struct Count(());

/// An aggregate of type `V` over the field `F`. It skips `None`.
#[derive(Clone, Copy, Debug)]
pub struct Aggregate<F, V>(Function, F, PhantomData<fn() -> V>);

/// The number of rows in a group.
#[must_use]
pub fn count() -> Count {
    Count(())
}

/// The sum of a field.
pub fn sum<F: Typed<Value = V>, V: Number>(field: F) -> Aggregate<F, V::Sum> {
    Aggregate(Function::Sum, field, PhantomData)
}

/// The mean of a field.
pub fn avg<F: Typed<Value: Number>>(field: F) -> Aggregate<F, Option<f64>> {
    Aggregate(Function::Avg, field, PhantomData)
}

/// The smallest value of a field.
pub fn min<F: Typed>(field: F) -> Aggregate<F, Option<F::Value>> {
    Aggregate(Function::Min, field, PhantomData)
}

/// The largest value of a field.
pub fn max<F: Typed>(field: F) -> Aggregate<F, Option<F::Value>> {
    Aggregate(Function::Max, field, PhantomData)
}

impl<R, V> Field<R, V> {
    /// This field in table `N` of a join, counted from 0. Needed only if several tables have the same record type.
    #[must_use]
    pub fn of<const N: usize>(self) -> FieldAt<Self, N> {
        FieldAt(self)
    }
}

impl<R, V> Typed for Field<R, V> {
    type Value = V;
}

impl<T: Holds<R, I>, R: DeserializeOwned, V, I> FieldOf<T, I> for Field<R, V> {
    fn attribute(&self, tables: &T) -> Result<AttributeRef, Error> {
        attribute_of(tables.table(), *self, T::INPUT)
    }
}

impl<T: Holds<R, I>, R: DeserializeOwned, V, I> Column<T, I> for Field<R, V> {
    fn expression(&self, tables: &T) -> Result<Expression, Error> {
        FieldOf::<T, I>::attribute(self, tables).map(Expression::Attribute)
    }
}

impl<F: Typed, const N: usize> Typed for FieldAt<F, N> {
    type Value = F::Value;
}

impl<T, F: FieldOf<T, At<N>>, const N: usize> FieldOf<T, At<N>> for FieldAt<F, N> {
    fn attribute(&self, tables: &T) -> Result<AttributeRef, Error> {
        self.0.attribute(tables)
    }
}

impl<T, F: FieldOf<T, At<N>>, const N: usize> Column<T, At<N>> for FieldAt<F, N> {
    fn expression(&self, tables: &T) -> Result<Expression, Error> {
        self.0.attribute(tables).map(Expression::Attribute)
    }
}

impl Typed for Count {
    type Value = u64;
}

impl<T> Column<T, ()> for Count {
    fn expression(&self, _: &T) -> Result<Expression, Error> {
        Ok(Expression::Count)
    }
}

impl<F, V> Typed for Aggregate<F, V> {
    type Value = V;
}

impl<T, F: FieldOf<T, I>, V, I> Column<T, I> for Aggregate<F, V> {
    fn expression(&self, tables: &T) -> Result<Expression, Error> {
        Ok(Expression::Aggregate(self.0, self.1.attribute(tables)?))
    }
}
