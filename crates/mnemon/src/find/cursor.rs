//! The position between two pages of a query.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use mnemon_table::Object;
use mnemon_term::{Record, Term, from_record, to_record};
use serde::{Deserialize, Serialize};

use crate::streams::SortedQuery;
use crate::{Error, Kind};

/// The position after the last record of a [`Page`](crate::Page). It holds no resources, and is valid on every node and
/// after a restart.
///
/// It converts to and from a text that is safe in a URL. That text is not encrypted: it reveals the record's key and sort
/// values, or in a bag the whole record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Cursor(Record);

impl Cursor {
    pub(super) fn after(query: &SortedQuery, last: &Object) -> Result<Self, Error> {
        Ok(Self(to_record(&(describe_order(query), query.position_of(last)?))?))
    }

    pub(super) fn position_in(&self, query: &SortedQuery) -> Result<Vec<Term>, Error> {
        let values = query.sort.keys.len() + 1 + usize::from(query.schema.kind() == Kind::Bag);
        match from_record::<(&str, Vec<Term>)>(self.0.as_ref()) {
            Ok((order, position)) if order == describe_order(query) && position.len() == values => {
                Ok(position)
            }
            _ => Err(Error::BadQuery(
                "the cursor belongs to another table or sort order; start at the first page".to_owned(),
            )),
        }
    }
}

fn describe_order(SortedQuery { schema, sort, .. }: &SortedQuery) -> String {
    let names = schema.attribute_names();
    let keys = sort
        .keys
        .iter()
        .flat_map(|key| [if key.is_descending { ">" } else { "<" }, names[usize::from(key.place)]]);
    std::iter::once(schema.name()).chain(keys).collect()
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0.as_bytes()))
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let record = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| Record::from_bytes(bytes).ok());
        record
            .map(Self)
            .ok_or_else(|| Error::BadQuery("the text is not a cursor; use the `next` of a page".to_owned()))
    }
}

impl TryFrom<String> for Cursor {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Cursor> for String {
    fn from(cursor: Cursor) -> Self {
        cursor.to_string()
    }
}
