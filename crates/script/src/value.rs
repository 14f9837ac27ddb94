//! The values exchanged with scripts: command replies and script results.

use crate::signals::{Signals, StopCheck};
use crate::stack::{Field, Item, TableRef};

/// Maximum nesting depth of a script's result.
const MAX_DEPTH: usize = 100;
/// Maximum number of elements in a result, including nested ones. A few shared tables can expand to very many
/// elements.
const MAX_ELEMENTS: usize = 1 << 22;
/// Maximum total string bytes in a result or a command. One string may occur many times.
pub(crate) const MAX_TOTAL_BYTES: usize = 512 << 20;

/// A command's reply, or a script's result.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// No value.
    Nil,
    /// An integer.
    Int(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// A short status.
    Status(Vec<u8>),
    /// An error message that starts with its error code, such as `ERR`.
    Error(Vec<u8>),
    /// Values in order.
    Array(Vec<Value>),
    /// A map. RESP3 only.
    Map(Vec<(Value, Value)>),
    /// A set. RESP3 only.
    Set(Vec<Value>),
    /// A floating-point number. RESP3 only.
    Double(f64),
    /// A boolean. RESP3 only.
    Bool(bool),
}

impl Value {
    /// Converts a script's return value.
    pub(crate) fn from_lua(value: Item<'_>, version: u8, signals: &Signals) -> Result<Self, String> {
        Conversion { version, elements: 0, bytes: 0, stop: StopCheck::new(signals) }.value(value, 0)
    }
}

/// The conversion of a result, with its size so far.
struct Conversion<'s> {
    version: u8,
    elements: usize,
    bytes: usize,
    stop: StopCheck<'s>,
}

impl Conversion<'_> {
    /// Copies a string and adds its length to the result's size.
    fn copy(&mut self, text: &[u8]) -> Result<Vec<u8>, String> {
        self.bytes += text.len();
        if self.bytes > MAX_TOTAL_BYTES {
            return Err("the script's reply has too many bytes (limit: 512 MiB)".to_owned());
        }
        self.stop.count(text.len())?;
        Ok(text.to_vec())
    }

    fn value(&mut self, value: Item<'_>, depth: usize) -> Result<Value, String> {
        self.stop.count_value()?;
        self.elements += 1;
        if self.elements > MAX_ELEMENTS {
            return Err("the script's reply has too many elements (limit: 4194304)".to_owned());
        }
        if depth > MAX_DEPTH {
            return Err("reached lua stack limit".to_owned());
        }
        Ok(match value {
            Item::Text(text) => Value::Bulk(self.copy(text)?),
            Item::Number(number) => Value::Int(number as i64),
            Item::Bool(is_true) if self.version == 3 => Value::Bool(is_true),
            Item::Bool(true) => Value::Int(1),
            Item::Table(table) => return self.table(table, depth + 1),
            _ => Value::Nil,
        })
    }

    /// Converts a table whose contents are at `depth`.
    fn table(&mut self, table: TableRef<'_>, depth: usize) -> Result<Value, String> {
        for field in [Field::Err, Field::Ok, Field::Double, Field::Map, Field::Set] {
            if let Some(value) = table.field(field, |value| self.typed(field, value, depth))? {
                return Ok(value);
            }
        }
        let mut values = Vec::new();
        while table.element(values.len() + 1, |value| match value {
            Item::Nil => Ok(false),
            value => self.value(value, depth).map(|value| values.push(value)).map(|()| true),
        })? {}
        Ok(Value::Array(values))
    }

    /// The reply that a field stands for; `None` if its value has the wrong type.
    fn typed(&mut self, field: Field, value: Item<'_>, depth: usize) -> Result<Option<Value>, String> {
        Ok(Some(match (field, value) {
            (Field::Err, Item::Text(text)) => Value::Error(self.copy(text)?),
            (Field::Ok, Item::Text(text)) => Value::Status(self.copy(text)?),
            (Field::Double, Item::Number(number)) => Value::Double(number),
            (Field::Map, Item::Table(map)) => {
                let mut pairs = Vec::new();
                map.for_each(|key, value| {
                    pairs.push((self.value(key, depth)?, self.value(value, depth)?));
                    Ok(())
                })?;
                Value::Map(pairs)
            }
            (Field::Set, Item::Table(set)) => {
                let mut members = Vec::new();
                set.for_each(|member, _| self.value(member, depth).map(|member| members.push(member)))?;
                Value::Set(members)
            }
            _ => return Ok(None),
        }))
    }
}
