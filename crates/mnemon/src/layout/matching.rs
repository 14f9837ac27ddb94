//! Matches the fields of a Rust type to the attributes of a table, by name.

use mnemon_table::TableError as Error;
use mnemon_table::schema::Schema;
use serde::de::DeserializeOwned;

use crate::shape::{Shape, names_of, shape_of};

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

/// Returns the index of the field that each attribute stores. An older program has none for an appended attribute.
///
/// # Errors
/// [`LayoutMismatch`].
pub(crate) fn order_of<T: DeserializeOwned>(schema: &Schema) -> Result<Vec<Option<usize>>, LayoutMismatch> {
    match shape_of::<T>() {
        Shape::Struct(_) => match_fields(schema, &names_of::<T>()),
        shape => {
            shape.fits(&schema.field_names()).map(|()| by_position(schema)).map_err(LayoutMismatch::Other)
        }
    }
}

fn by_position(schema: &Schema) -> Vec<Option<usize>> {
    (0..schema.arity()).map(Some).collect()
}

pub(super) fn by_name(schema: &Schema, fields: &[&[&str]]) -> Vec<Option<usize>> {
    schema.field_names().iter().map(|name| fields.iter().position(|names| names.contains(name))).collect()
}

/// The attributes of a schema for which `T` has no field, although it has all required ones.
pub(crate) fn unknown_attributes<T: DeserializeOwned>(schema: &Schema) -> Vec<&str> {
    let Shape::Struct(listed) = shape_of::<T>() else { return Vec::new() };
    let appended = schema.field_names().into_iter().skip(schema.required_arity());
    appended.filter(|name| schema.knows_fields() && !listed.contains(name)).collect()
}

/// Matches the table's attributes to fields, each of which is given by its name and aliases.
fn match_fields(schema: &Schema, listed: &[&[&'static str]]) -> Result<Vec<Option<usize>>, LayoutMismatch> {
    let (names, required) = (schema.field_names(), schema.required_arity());
    let (fields, found) = (listed.len(), by_name(schema, listed));
    let are_in_place = found.iter().enumerate().all(|(at, place)| place.is_none_or(|place| place == at));
    if !schema.knows_fields() && are_in_place && fields == names.len() {
        // The attributes were named independently of the type, so some names may differ. Match by position.
        return Ok(by_position(schema));
    }
    let unknown: Vec<&str> = names
        .iter()
        .zip(&found)
        .take(required)
        .filter(|(_, place)| place.is_none())
        .map(|(name, _)| *name)
        .collect();
    let new: Vec<&'static str> =
        (0..fields).filter(|field| !found.contains(&Some(*field))).map(|field| listed[field][0]).collect();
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
        (true, true) => Ok(found),
        (true, false) => Err(LayoutMismatch::NewFields(new)),
        (false, _) => Err(LayoutMismatch::Other(format!(
            "the table has the attributes {} and the type has the fields {}: the type lacks {}. Rewrite \
             the records with a `migration` or `transform_table`; a renamed field can keep its old name with \
             `#[serde(alias = \"…\")]`",
            names.join(", "),
            listed.concat().join(", "),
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
        names_of::<T>().iter().take(names.len()).map(|names| names[0]).collect()
    };
    schema.alter().fields(fields).build()
}

/// The position of the attribute that stores a field, which has this index and these names.
pub(crate) fn place_of_field(schema: &Schema, index: usize, names: &[&str]) -> Result<u16, Error> {
    let place = schema.field_names().iter().position(|name| names.contains(name));
    let place = place.or((!schema.knows_fields() && index < schema.arity()).then_some(index));
    let missing =
        || Error::BadQuery(format!("table {:?} has no attribute for the field {names:?}", schema.name()));
    place.and_then(|place| place.try_into().ok()).ok_or_else(missing)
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
        let fields = order_of::<T>(&schema.build().unwrap())?;
        Ok((!fields.is_sorted()).then(|| fields.into_iter().flatten().collect()))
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
        assert_eq!(order_of::<Payment>(&schema), Ok(by_position(&schema)));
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
