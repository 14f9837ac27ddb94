//! Checks that a client's value can be compared with an attribute, so that a type error is not mistaken for an empty
//! result.

use mnemon_term::{Collation, Term, TermRef};

use super::{Comparison, Test};
use crate::TableError;
use crate::schema::{AttributeType, FieldType, Schema, shortened};

/// Values that can be equal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    Null,
    Number,
    Bool,
    /// Binaries, and the atoms that equal one.
    Text,
    Tuple,
    Map,
    List,
}

impl Family {
    pub(super) fn of(value: TermRef<'_>) -> Self {
        match value {
            TermRef::Int(_) | TermRef::Float(_) => Self::Number,
            TermRef::Atom(_) if value.is_integer() => Self::Number,
            TermRef::Atom("nil") => Self::Null,
            TermRef::Atom("true" | "false") => Self::Bool,
            TermRef::Atom(_) | TermRef::Binary(_) => Self::Text,
            TermRef::Tuple(_) => Self::Tuple,
            TermRef::Map(_) => Self::Map,
            TermRef::List(_) => Self::List,
        }
    }
}

/// The families of the values that an attribute can have, and the name of its type. `None` if it can have any value.
fn declared(schema: &Schema, place: u16) -> Option<(&'static [Family], &'static str)> {
    let takes = schema.attributes().get(usize::from(place))?.attribute_type();
    Some(match (takes, schema.field_type(place)) {
        (AttributeType::Int | AttributeType::Float | AttributeType::Number, _)
        | (_, FieldType::Int(_) | FieldType::Float) => (&[Family::Number], "a number"),
        (AttributeType::String | AttributeType::Binary, _) | (_, FieldType::Text) => {
            (&[Family::Text], "a string")
        }
        (AttributeType::Bool, _) | (_, FieldType::Bool) => (&[Family::Bool], "true or false"),
        (AttributeType::Atom, _) => (&[Family::Text, Family::Bool], "an atom"),
        (_, FieldType::Enum(_)) => (&[Family::Text, Family::Tuple], "a variant of its enum"),
        (AttributeType::List, _) => (&[Family::List], "an array"),
        (AttributeType::Map, _) => (&[Family::Map], "a map"),
        (AttributeType::Tuple, _) => (&[Family::Tuple], "a tuple"),
        (AttributeType::Any, _) => return None,
    })
}

/// Whether a value has the form that a collation expects.
pub(super) fn has_form_of(collation: &Collation, value: TermRef<'_>) -> bool {
    collation.sort_bytes(value).starts_with(Collation::AFTER_NONE)
}

/// Describes the values that an attribute can be compared with, unless `operand` is one of them.
fn expected(
    schema: &Schema,
    place: u16,
    collation: &Collation,
    test: &Test,
    operand: TermRef<'_>,
) -> Option<String> {
    let family = Family::of(operand);
    let form = match collation {
        Collation::Default(_, inner) | Collation::Reverse(inner) => {
            return expected(schema, place, inner, test, operand);
        }
        Collation::Plain | Collation::Nullable | Collation::Enclosing(_) => {
            let (families, name) = declared(schema, place)?;
            return (!families.contains(&family)).then(|| name.to_owned());
        }
        Collation::Time | Collation::ZonedTime | Collation::Decimal | Collation::Address
            if matches!(test, Test::Prefix(_)) =>
        {
            return None;
        }
        // A newer program may have written a variant that the collation lacks.
        Collation::Enum(_) if !test.is_ordering() && matches!(family, Family::Text | Family::Tuple) => {
            return None;
        }
        Collation::Struct(fields) => {
            let is_field = |key: TermRef<'_>| {
                let mut names = fields.iter().flat_map(|field| &field.names);
                names.any(|name| key.as_str().or(key.as_atom()) == Some(name.as_str()))
            };
            let fits = matches!(operand, TermRef::Map(pairs)
                if !test.is_ordering() || pairs.iter().all(|(key, _)| is_field(key)));
            let names = fields.iter().filter_map(|field| field.names.first().map(String::as_str));
            return (!fits).then(|| format!("a map with the fields {}", Vec::from_iter(names).join(", ")));
        }
        Collation::Time | Collation::ZonedTime => "a date or timestamp in ISO 8601",
        Collation::Decimal => "a decimal number",
        Collation::Address => "an IP or socket address",
        Collation::Tuple(_) | Collation::List(_) | Collation::Set(_) => "an array",
        Collation::Map(..) => "a map",
        Collation::Enum(_) => "a variant of its enum",
    };
    (!has_form_of(collation, operand)).then(|| form.to_owned())
}

/// Checks the operands of a test.
pub(super) fn check(
    schema: &Schema,
    place: u16,
    comparison: &Comparison,
    test: &Test,
) -> Result<(), TableError> {
    let refuse = |operand: TermRef<'_>, remedy: &str| {
        let name = schema.attributes().get(usize::from(place)).map_or("?", |attribute| attribute.name());
        let (table, kind, value) = (schema.name(), operand.kind(), shortened(operand));
        Err(TableError::BadQuery(format!(
            "attribute {name:?} of table {table:?} cannot be compared with the {kind} {value}; {remedy}"
        )))
    };
    let prefix = if let Test::Prefix(bytes) = test { Some(TermRef::Binary(bytes)) } else { None };
    for operand in test.operands().iter().map(Term::view).chain(prefix) {
        let wanted = match comparison.decoded_for(test) {
            _ if operand.is_nil() && test.is_ordering() => {
                return refuse(operand, "null has no order, so use \"exists\"");
            }
            _ if operand.is_nil() => None,
            Some(compare) => {
                compare(operand, operand).is_none().then(|| "a value of its Rust type".to_owned())
            }
            None => expected(schema, place, &comparison.collation, test, operand),
        };
        if let Some(wanted) = wanted {
            return refuse(operand, &format!("use {wanted}"));
        }
    }
    Ok(())
}

/// Whether the types of two attributes without collations allow them to have equal values.
pub(crate) fn can_be_equal(one: (&Schema, u16), other: (&Schema, u16)) -> bool {
    let both = declared(one.0, one.1).zip(declared(other.0, other.1));
    both.is_none_or(|((one, _), (other, _))| one.iter().any(|family| other.contains(family)))
}

impl Schema {
    /// Checks that the attribute at this position can be compared with a value.
    ///
    /// # Errors
    /// `BadQuery`, naming the attribute and the values that it takes.
    #[doc(hidden)]
    pub fn check_operand(&self, place: u16, value: &Term) -> Result<(), TableError> {
        check(self, place, &self.collation(place).clone().into(), &Test::Eq(value.clone()))
    }
}
