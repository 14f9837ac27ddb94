//! Maps the fields of a Rust type to record positions. Fields are matched by name once, when the table is
//! opened.
//!
//! A record is a sequence of attributes, so a type with the same field order is read and written by position.
//! A type whose fields have been reordered is read and written by name. So is the type of an older program, which
//! lacks the attributes that a newer one has appended.

use std::any::type_name;
use std::sync::Arc;

use mnemon_table::TableError as Error;
use mnemon_table::schema::{FieldOrder, FieldSource, FieldType, RecordType, Schema, read_as, recode};
use mnemon_term::{Record, RecordRef, from_named_record};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::shape::{Shape, field_at, field_indexes, field_named, shape_of};

/// The reason a table's records cannot be read as a type.
#[derive(Debug, PartialEq)]
pub(crate) enum LayoutMismatch {
    /// The type has all of the table's required attributes, plus these new fields.
    NewFields(Vec<&'static str>),
    /// Any other mismatch, with a description.
    Other(String),
}

impl LayoutMismatch {
    /// Converts the mismatch to the error returned when opening the table.
    pub(crate) fn into_error(self, table: &str) -> Error {
        let cause = match self {
            Self::NewFields(names) => format!(
                "the type has the new fields {}. Open the table with `open_or_create` to fill them with \
                 default values, or convert the records with a `migration` or `transform_table`",
                names.join(", ")
            ),
            Self::Other(cause) => cause,
        };
        Error::BadSchema(format!("table {table:?} does not match the Rust type: {cause}"))
    }
}

/// Checks that records of a schema can be read as `T`.
///
/// # Errors
/// `BadSchema`, describing the mismatch.
pub(crate) fn fits<T: DeserializeOwned>(schema: &Schema) -> Result<(), Error> {
    order_of::<T>(schema).map(drop).map_err(|misfit| misfit.into_error(schema.name()))
}

/// Returns the positions of the type's fields in records of a schema, or `None` if they are in declaration
/// order.
///
/// # Errors
/// [`LayoutMismatch`].
pub(crate) fn order_of<T: DeserializeOwned>(
    schema: &Schema,
) -> Result<Option<Arc<FieldOrder>>, LayoutMismatch> {
    let names = schema.field_names();
    let shape = shape_of::<T>();
    let Shape::Struct(listed) = shape else {
        return shape.fits(&names).map(|()| None).map_err(LayoutMismatch::Other);
    };
    if listed == names {
        return Ok(None);
    }
    let is_reordered = listed.len() == names.len() && listed.iter().all(|name| names.contains(name));
    // serde lists a field's aliases as if they were more fields. If the listed names are just the attribute
    // names in another order, the type has no aliases. Otherwise, find out which names belong to the same
    // field.
    let places = if is_reordered { (0..listed.len()).collect() } else { field_indexes::<T>(listed) };
    match_fields(schema, listed, &places)
}

/// The attributes of a schema for which `T` has no field, although it has all required ones.
pub(crate) fn unknown_attributes<T: DeserializeOwned>(schema: &Schema) -> Vec<&str> {
    let Shape::Struct(listed) = shape_of::<T>() else { return Vec::new() };
    let appended = schema.field_names().into_iter().skip(schema.required_arity());
    appended.filter(|name| schema.knows_fields() && !listed.contains(name)).collect()
}

/// Decodes a record of a schema. An older program stores nil in an appended attribute whose default is not constant.
/// If the field does not accept nil, it takes its default now.
pub(crate) fn decode<T: DeserializeOwned>(
    record: RecordRef<'_>,
    schema: &Schema,
    order: Option<&FieldOrder>,
) -> Result<T, mnemon_term::Error> {
    let mut decoded = read_as(record, order);
    if decoded.is_ok() {
        return decoded;
    }
    let (mut names, mut values) = (schema.field_names(), Vec::from_iter(record));
    while let Err(mnemon_term::Error::Attribute { index, .. }) = decoded
        && (schema.required_arity()..names.len()).contains(&index)
        && values.get(index).is_some_and(|value| value.is_nil())
    {
        names.remove(index);
        values.remove(index);
        decoded = from_named_record(Record::new(values.iter().copied())?.as_ref(), &names);
    }
    decoded
}

/// Matches the table's attributes to the field names and aliases in `listed`. `places` holds the field index of each
/// listed name.
fn match_fields(
    schema: &Schema,
    listed: &[&'static str],
    places: &[usize],
) -> Result<Option<Arc<FieldOrder>>, LayoutMismatch> {
    let (names, required) = (schema.field_names(), schema.required_arity());
    let fields = places.last().map_or(0, |last| last + 1);
    let place_of = |name: &str| listed.iter().position(|known| *known == name).map(|at| places[at]);
    let found: Vec<Option<usize>> = names.iter().map(|name| place_of(name)).collect();
    let are_in_place = found.iter().enumerate().all(|(at, place)| place.is_none_or(|place| place == at));
    if !schema.knows_fields() && are_in_place && fields == names.len() {
        // The attributes were named independently of the type, so some names may differ. Match by position.
        return Ok(None);
    }
    let unknown: Vec<&str> = names
        .iter()
        .zip(&found)
        .take(required)
        .filter(|(_, place)| place.is_none())
        .map(|(name, _)| *name)
        .collect();
    let new: Vec<&'static str> = (0..fields)
        .filter(|field| !found.contains(&Some(*field)))
        .filter_map(|field| places.iter().position(|place| *place == field).map(|at| listed[at]))
        .collect();
    let places: Vec<usize> = found.iter().copied().flatten().collect();
    match (unknown.is_empty(), new.is_empty()) {
        (true, true) if places.len() != fields => {
            let is_shared = |place: usize| places.iter().filter(|other| **other == place).count() > 1;
            let shared: Vec<&str> = names
                .iter()
                .zip(&found)
                .filter(|(_, place)| place.is_some_and(is_shared))
                .map(|(name, _)| *name)
                .collect();
            Err(LayoutMismatch::Other(format!(
                "the attributes {} share a field through `#[serde(alias = \"…\")]`. Give each attribute its \
                 own field",
                shared.join(", ")
            )))
        }
        (true, true) if places.is_sorted() && places.len() == names.len() => Ok(None),
        (true, true) => {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            let defaults = schema.defaults();
            let source = |(at, field): (usize, Option<usize>)| {
                field
                    .map_or_else(|| FieldSource::Unknown(defaults[at - required].clone()), FieldSource::Field)
            };
            Ok(Some(Arc::new(FieldOrder {
                names,
                places: found.into_iter().enumerate().map(source).collect(),
            })))
        }
        (true, false) => Err(LayoutMismatch::NewFields(new)),
        (false, _) => Err(LayoutMismatch::Other(format!(
            "the table has the attributes {} and the type has the fields {}: the type lacks {}. Rewrite \
             the records with a `migration` or `transform_table`; a renamed field can keep its old name with \
             `#[serde(alias = \"…\")]`",
            names.join(", "),
            listed.join(", "),
            unknown.join(", ")
        ))),
    }
}

/// Records the type's field names in the schema of a new table. They are used to match fields when the table
/// is reopened.
pub(crate) fn with_fields<T: DeserializeOwned>(schema: Schema) -> Result<Schema, Error> {
    let Shape::Struct(listed) = shape_of::<T>() else { return Ok(schema) };
    let names = schema.attribute_names();
    let fields: Vec<&str> = if names.iter().all(|name| listed.contains(name)) {
        names
    } else {
        // The attributes are named differently from the fields. Any one alias of each field is enough.
        let places = field_indexes::<T>(listed);
        let first = |place| places.iter().position(|known| *known == place).map(|at| listed[at]);
        (0..names.len()).filter_map(first).collect()
    };
    schema.alter().fields(fields).build()
}

/// The name and the aliases of the field of `T` at a position.
fn names_of_field<T: DeserializeOwned>(position: usize) -> Vec<&'static str> {
    let Shape::Struct(listed) = shape_of::<T>() else { return Vec::new() };
    let names = listed.iter().zip(field_indexes::<T>(listed));
    names.filter(|(_, field)| *field == position).map(|(name, _)| *name).collect()
}

/// The name of the attribute that stores the field of `T` at a position.
pub(crate) fn attribute_of<T: DeserializeOwned>(schema: &Schema, position: usize) -> Result<&str, Error> {
    let (names, fields) = (names_of_field::<T>(position), schema.field_names());
    let place =
        fields.iter().position(|name| names.contains(name)).or((!schema.knows_fields()).then_some(position));
    let missing =
        || Error::BadQuery(format!("table {:?} has no attribute for the field {names:?}", schema.name()));
    Ok(place.and_then(|place| schema.attributes().get(place)).ok_or_else(missing)?.name())
}

/// Returns the type of the key field.
pub(crate) fn key_type<T: DeserializeOwned>(order: Option<&FieldOrder>) -> FieldType {
    match (shape_of::<T>(), order.and_then(|order| order.names.first())) {
        (Shape::Struct(_), Some(name)) => field_named::<T>(name),
        (Shape::Struct(listed), None) => {
            listed.first().map_or(FieldType::Other, |name| field_named::<T>(name))
        }
        (Shape::Tuple(_), _) => field_at::<T>(0),
        (Shape::Open | Shape::Other(_), _) => FieldType::Other,
    }
}

/// Describes `T` for the schema. Returns `None` for a type that accepts any record.
pub(crate) fn record_type<T>(schema: &Schema, order: Option<Arc<FieldOrder>>) -> Option<RecordType>
where
    T: Serialize + DeserializeOwned,
{
    let fields = match (shape_of::<T>(), &order) {
        (Shape::Struct(_), Some(order)) => order.names.iter().map(|name| field_named::<T>(name)).collect(),
        (Shape::Struct(listed), None) => {
            let places = field_indexes::<T>(listed);
            let named = |place| places.iter().position(|known| *known == place).map(|at| listed[at]);
            (0..schema.arity()).filter_map(named).map(|name| field_named::<T>(name)).collect()
        }
        (Shape::Tuple(len), _) => (0..len).map(|place| field_at::<T>(place)).collect(),
        (Shape::Open | Shape::Other(_), _) => return None,
    };
    Some(RecordType { name: type_name::<T>(), fields, order, recode: recode::<T> })
}

#[cfg(test)]
mod tests {
    use mnemon_table::schema::{AttributeType, Schema};
    use mnemon_term::Term;
    use serde::{Deserialize, Serialize};

    use super::*;

    fn order<T: DeserializeOwned>(names: &[&str]) -> Result<Option<Vec<usize>>, LayoutMismatch> {
        let schema = Schema::builder("t");
        let schema = names.iter().fold(schema, |schema, name| schema.attribute(*name, AttributeType::Any));
        let field = |source: &FieldSource| if let FieldSource::Field(at) = source { Some(*at) } else { None };
        order_of::<T>(&schema.build().unwrap())
            .map(|order| order.map(|of| of.places.iter().filter_map(field).collect()))
    }

    #[derive(Serialize, Deserialize)]
    struct Payment {
        id: u32,
        from: String,
        to: String,
    }

    #[test]
    fn fields_are_found_by_their_names() {
        assert_eq!(order::<Payment>(&["id", "from", "to"]), Ok(None));
        assert_eq!(order::<Payment>(&["to", "id", "from"]), Ok(Some(vec![2, 0, 1])));
        assert_eq!(order::<Payment>(&["key", "sender", "receiver"]), Ok(None));
        assert_eq!(order::<Payment>(&["id", "from"]), Err(LayoutMismatch::NewFields(vec!["to"])));
        for names in [&["id", "to", "cents"][..], &["id", "from", "to", "cents"], &["key", "val"]] {
            let misfit = order::<Payment>(names);
            assert!(
                matches!(&misfit, Err(LayoutMismatch::Other(cause)) if cause.contains("id, from, to")),
                "{misfit:?}"
            );
        }
    }

    #[test]
    fn names_may_differ_only_if_the_schema_has_no_field_names() {
        let names = ["id", "from", "cents"];
        assert_eq!(order::<Payment>(&names), Ok(None));
        let schema = names
            .iter()
            .fold(Schema::builder("t"), |schema, name| schema.attribute(*name, AttributeType::Any));
        let schema = schema.fields(names).build().unwrap();
        assert!(
            matches!(order_of::<Payment>(&schema), Err(LayoutMismatch::Other(cause)) if cause.contains("cents"))
        );
        let schema = with_fields::<Payment>(schema).unwrap();
        assert_eq!(schema.field_names(), ["id", "from", "to"]);
        assert_eq!(order_of::<Payment>(&schema), Ok(None));
    }

    #[test]
    fn a_field_is_found_by_its_aliases() {
        #[derive(Serialize, Deserialize)]
        struct Renamed {
            id: u32,
            #[serde(alias = "from")]
            sender: String,
            #[serde(alias = "to")]
            receiver: String,
        }
        assert_eq!(order::<Renamed>(&["id", "from", "to"]), Ok(None));
        assert_eq!(order::<Renamed>(&["id", "receiver", "from"]), Ok(Some(vec![0, 2, 1])));
        assert_eq!(order::<Renamed>(&["id", "from"]), Err(LayoutMismatch::NewFields(vec!["receiver"])));
        let misfit = order::<Renamed>(&["id", "from", "sender", "to"]);
        assert!(
            matches!(&misfit, Err(LayoutMismatch::Other(cause)) if cause.contains("attributes from, sender share")),
            "{misfit:?}"
        );
    }

    #[test]
    fn tuples_match_by_position_and_lists_match_any_schema() {
        assert_eq!(order::<(u8, u8)>(&["key", "val"]), Ok(None));
        assert!(matches!(order::<(u8, u8)>(&["key"]), Err(LayoutMismatch::Other(_))));
        assert_eq!(order::<Vec<Term>>(&["a", "b", "c"]), Ok(None));
    }
}
