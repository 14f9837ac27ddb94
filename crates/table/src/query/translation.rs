//! Translates a condition of the match language into one in the standard order.
//!
//! In the language, an ordering matches only values of its operand's type, and numbers of any size compare by value. A
//! [`Test`] compares as Erlang does. The translation uses only tests that every release has, so any node can run it.

use std::cmp::Ordering;

use mnemon_term::{Collation, Term};

use super::comparison::Comparisons;
use super::large_numbers::{LARGE_MIN, counterpart, equal_counterpart};
use super::operands::{self, Family, has_form_of};
use super::{Comparison, Condition, Test};
use crate::TableError;
use crate::schema::{AttributeType, FieldType, Schema};

/// The smallest term that is not an ordinary number.
const FIRST_ATOM: Term = Term::atom("");
const BOOLEANS: [Term; 2] = [Term::atom("false"), Term::atom("true")];

/// Translates a condition whose depth has been checked.
///
/// # Errors
/// `BadQuery` if an operand cannot be compared with its attribute.
pub(super) fn translate(
    written: &Condition,
    schema: &Schema,
    comparisons: &Comparisons,
) -> Result<Condition, TableError> {
    let each = |parts: &[Condition]| {
        parts.iter().map(|part| translate(part, schema, comparisons)).collect::<Result<_, _>>()
    };
    Ok(match written {
        Condition::On(place, test) => {
            let comparison = comparisons.of(*place);
            operands::check(schema, *place, comparison, test)?;
            Attribute { schema, place: *place }.translate(test, comparison)
        }
        Condition::And(parts) => Condition::And(each(parts)?),
        Condition::Or(parts) => Condition::Or(each(parts)?),
        Condition::Not(part) => not(translate(part, schema, comparisons)?),
    })
}

fn not(condition: Condition) -> Condition {
    Condition::Not(Box::new(condition))
}

/// Hides a condition from the planner, which would take the end of a type for a second bound and prefer that range to
/// a narrower index.
fn unplanned(condition: Condition) -> Condition {
    not(not(condition))
}

fn is_lower_bound(test: &Test) -> bool {
    matches!(test, Test::Gt(_) | Test::Ge(_))
}

/// Builds the conditions on one attribute.
#[derive(Clone, Copy)]
struct Attribute<'s> {
    schema: &'s Schema,
    place: u16,
}

impl Attribute<'_> {
    fn on(self, test: Test) -> Condition {
        Condition::On(self.place, test)
    }

    fn translate(self, test: &Test, comparison: &Comparison) -> Condition {
        if comparison.decoded_for(test).is_some() {
            return self.on(test.clone());
        }
        if !comparison.collation.is_plain_except_for_nil() {
            return self.collated(test, &comparison.collation);
        }
        if let [operand] = test.operands()
            && test.is_ordering()
        {
            return self.ordering(test, operand);
        }
        let mut values =
            Vec::from_iter(test.operands().iter().filter_map(|value| equal_counterpart(value.view())));
        if values.is_empty() || matches!(test, Test::Exact(_)) {
            return self.on(test.clone());
        }
        values.extend_from_slice(test.operands());
        let is_listed = self.on(Test::In(values));
        if matches!(test, Test::Ne(_)) { not(is_listed) } else { is_listed }
    }

    /// A collation excludes `nil` itself, but sorts values of another form last.
    fn collated(self, test: &Test, collation: &Collation) -> Condition {
        let order = if let Collation::Default(_, inner) = collation { inner } else { collation };
        // In an enum, such values are the variants that were added later.
        let needs_end = is_lower_bound(test) && !matches!(order, Collation::Enum(_));
        let lowest = Term::float(f64::MIN).into_iter().chain([FIRST_ATOM]);
        match lowest.filter(|_| needs_end).find(|term| !has_form_of(order, term.view())) {
            Some(end) => Condition::And(vec![self.on(test.clone()), not(self.on(Test::Ge(end)))]),
            None => self.on(test.clone()),
        }
    }

    fn ordering(self, test: &Test, operand: &Term) -> Condition {
        if let Some((other, rounding)) = counterpart(operand.view()) {
            let (own, other) = (test.clone(), test.with_bound(other, rounding));
            let (floats, integers) = if operand.view().is_integer() { (other, own) } else { (own, other) };
            return Condition::Or(vec![
                Condition::And(vec![self.on(floats), self.on(Test::Lt(FIRST_ATOM))]),
                Condition::And(vec![self.on(integers), self.is_large_integer()]),
            ]);
        }
        let operand = self.in_declared_form(operand);
        let (family, is_string) = (Family::of(operand.view()), matches!(operand, Term::Binary(_)));
        let test = test.with_bound(operand, Ordering::Equal);
        let has_type = match family {
            Family::Null | Family::Bool => {
                return self
                    .on(Test::In(BOOLEANS.into_iter().filter(|value| test.passes(value.view())).collect()));
            }
            // Numbers are the first type, and strings are the last.
            Family::Number if !is_lower_bound(&test) => return self.on(test),
            Family::Text if is_string && is_lower_bound(&test) => return self.on(test),
            Family::Number => Condition::Or(vec![self.on(Test::Lt(FIRST_ATOM)), self.is_large_integer()]),
            Family::Text if is_string => self.on(Test::Ge(Term::from(""))),
            Family::Text => Condition::And(vec![
                self.is_between(FIRST_ATOM, Term::tuple([])),
                not(Condition::Or(vec![self.on(Test::In(BOOLEANS.into())), self.is_large_integer()])),
            ]),
            Family::Tuple => self.is_between(Term::tuple([]), Term::map([])),
            Family::Map => self.is_between(Term::map([]), Term::list([])),
            Family::List => self.is_between(Term::list([]), Term::from("")),
        };
        // Unlike `Exists`, this makes an index scan skip the entries of missing values.
        let is_present = Condition::Or(vec![self.on(Test::Lt(Term::nil())), self.on(Test::Gt(Term::nil()))]);
        Condition::And(vec![self.on(test), is_present, unplanned(has_type)])
    }

    /// Converts between an atom and the equal string if the attribute can have only one of them.
    fn in_declared_form(self, operand: &Term) -> Term {
        let takes = self.schema.attributes().get(usize::from(self.place)).map(|of| of.attribute_type());
        let converted = match (takes.unwrap_or_default(), self.schema.field_type(self.place)) {
            (AttributeType::Atom, _) | (_, FieldType::Enum(_)) => {
                operand.as_str().and_then(|name| Term::try_atom(name).ok())
            }
            (AttributeType::String | AttributeType::Binary, _) | (_, FieldType::Text) => {
                operand.view().as_atom().map(Term::from)
            }
            _ => None,
        };
        converted.filter(|term| Family::of(term.view()) == Family::Text).unwrap_or_else(|| operand.clone())
    }

    fn is_between(self, from: Term, before: Term) -> Condition {
        Condition::And(vec![self.on(Test::Ge(from)), self.on(Test::Lt(before))])
    }

    fn is_large_integer(self) -> Condition {
        let [from, to] = [LARGE_MIN, u128::MAX].map(Term::unsigned);
        Condition::And(vec![self.on(Test::Ge(from)), self.on(Test::Le(to))])
    }
}
