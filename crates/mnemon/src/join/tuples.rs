//! The parts of a typed join that are implemented for each size of tuple.

use mnemon_table::join::{Expression, Row};
use serde::de::DeserializeOwned;

use super::{Column, Comparable, FieldOf, Join, Typed, record};
use crate::layout::decode_term;
use crate::{Error, Field, Table};

/// The position of a table in a join, counted from 0.
#[derive(Clone, Copy, Debug)]
pub struct At<const N: usize>;

/// A tuple of tables that has a table of `R` at position `I`.
#[diagnostic::on_unimplemented(message = "the join has no table of `{R}`")]
pub trait Holds<R, I> {
    #[doc(hidden)]
    const INPUT: usize;

    #[doc(hidden)]
    fn table(&self) -> &Table<R>;
}

/// A tuple of [`Column`]s.
pub trait Columns<T, I> {
    /// The tuple of their values.
    type Values;

    #[doc(hidden)]
    fn expressions(&self, tables: &T) -> Result<Vec<Expression>, Error>;

    #[doc(hidden)]
    fn decode(row: Row<'_>) -> Result<Self::Values, Error>;
}

macro_rules! holds {
    (@one ($($all:ident)+) $record:ident $at:tt) => {
        impl<$($all),+> Holds<$record, At<$at>> for ($(Table<$all>,)+) {
            const INPUT: usize = $at;

            fn table(&self) -> &Table<$record> {
                &self.$at
            }
        }
    };
    ($all:tt: $($record:ident $at:tt),+) => {
        $(holds!(@one $all $record $at);)+
    };
}

holds!((A B): A 0, B 1);
holds!((A B C): A 0, B 1, C 2);
holds!((A B C D): A 0, B 1, C 2, D 3);
holds!((A B C D E): A 0, B 1, C 2, D 3, E 4);

macro_rules! joins {
    ($($record:ident $at:tt),+; $last:tt) => {
        impl<$($record: DeserializeOwned),+> Join<($(Table<$record>,)+), ($($record,)+)> {
            /// Joins a further table, whose field `right` must equal `left`. A join has up to five tables.
            pub fn join<R: DeserializeOwned, L, W, I>(
                self,
                other: &Table<R>,
                left: L,
                right: Field<R, W>,
            ) -> Join<($(Table<$record>,)+ Table<R>), ($($record,)+ R)>
            where
                L: FieldOf<($(Table<$record>,)+), I>,
                <L as Typed>::Value: Comparable<W>,
            {
                let Self { tables, guards, definition, .. } = self.with_input(other, left, right);
                Join {
                    tables: ($(tables.$at,)+ other.clone()),
                    guards,
                    definition,
                    decode: |tables, row| {
                        Ok(($(record(&tables.$at, row, $at)?,)+ record(&tables.$last, row, $last)?))
                    },
                }
            }
        }
    };
}

joins!(A 0, B 1; 2);
joins!(A 0, B 1, C 2; 3);
joins!(A 0, B 1, C 2, D 3; 4);

macro_rules! columns {
    ($($column:ident $input:ident $at:tt),+) => {
        impl<T, $($column, $input),+> Columns<T, ($($input,)+)> for ($($column,)+)
        where
            $($column: Column<T, $input>, <$column as Typed>::Value: DeserializeOwned,)+
        {
            type Values = ($(<$column as Typed>::Value,)+);

            fn expressions(&self, tables: &T) -> Result<Vec<Expression>, Error> {
                Ok(vec![$(Column::<T, $input>::expression(&self.$at, tables)?),+])
            }

            fn decode(row: Row<'_>) -> Result<Self::Values, Error> {
                Ok(($(row.with_loaded($at, decode_term::<<$column as Typed>::Value>)?,)+))
            }
        }
    };
}

columns!(A I 0);
columns!(A I 0, B J 1);
columns!(A I 0, B J 1, C K 2);
columns!(A I 0, B J 1, C K 2, D L 3);
columns!(A I 0, B J 1, C K 2, D L 3, E M 4);
columns!(A I 0, B J 1, C K 2, D L 3, E M 4, F N 5);
columns!(A I 0, B J 1, C K 2, D L 3, E M 4, F N 5, G O 6);
columns!(A I 0, B J 1, C K 2, D L 3, E M 4, F N 5, G O 6, H P 7);
