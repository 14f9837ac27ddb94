//! Describes a query without its values, so that similar queries can be counted together.

use super::{Condition, Query, Test};
use crate::schema::Schema;

const MAX_BYTES: usize = 400;

impl Query {
    /// The condition and sort order, with `?` for each value.
    pub(crate) fn shape(&self, schema: &Schema) -> String {
        let Ok(query) = self.adapted_to(schema) else { return "?".to_owned() };
        let mut text = describe(query.as_written(), schema);
        text.truncate(text.floor_char_boundary(MAX_BYTES));
        if let Some(sort) = query.sort() {
            let names = Vec::from_iter(sort.keys.iter().map(|key| name(key.place, schema)));
            text = format!("{text} order by {}", names.join(", "));
        }
        text
    }
}

fn describe(condition: &Condition, schema: &Schema) -> String {
    let join = |parts: &[Condition], word: &str, if_empty: &str| {
        let mut parts = Vec::from_iter(parts.iter().map(|part| describe(part, schema)));
        parts.dedup();
        match &parts[..] {
            [] => if_empty.to_owned(),
            [only] => only.clone(),
            _ => format!("({})", parts.join(word)),
        }
    };
    match condition {
        Condition::On(place, test) => format!("{} {}", name(*place, schema), describe_test(test)),
        Condition::And(parts) => join(parts, " and ", "all records"),
        Condition::Or(parts) => join(parts, " or ", "no records"),
        Condition::Not(part) => format!("not {}", describe(part, schema)),
    }
}

fn describe_test(test: &Test) -> &'static str {
    match test {
        Test::Eq(_) | Test::Exact(_) => "= ?",
        Test::Ne(_) => "!= ?",
        Test::Lt(_) => "< ?",
        Test::Le(_) => "<= ?",
        Test::Gt(_) => "> ?",
        Test::Ge(_) => ">= ?",
        Test::In(_) => "in ?",
        Test::Prefix(_) => "starts with ?",
        Test::Exists(true) => "exists",
        Test::Exists(false) => "is missing",
    }
}

fn name(place: u16, schema: &Schema) -> &str {
    schema.attributes().get(usize::from(place)).map_or("?", |attribute| attribute.name())
}
