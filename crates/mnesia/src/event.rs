//! Decodes the events that a running Mnesia sends to subscribers: `{mnesia_table_event, {Operation, What,
//! Transaction}}`, as requested by `mnesia:subscribe({table, Table, simple})` and `mnesia:subscribe({table,
//! schema, simple})`.
//!
//! Invariant: an event that changes a listed table is never skipped. An event that cannot be decoded is an error.

use std::collections::HashMap;

use mnemon_etf::{Limits, Reader};

use crate::change::{self, Change};
use crate::definition::Definition;

const LIMITS: Limits = change::limits(256 << 20);

/// An event on a table, which is identified by its index in the list of tables.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// A record was written or deleted.
    Changed(usize, Change),
    /// All records were deleted.
    Cleared(usize),
    /// The table was dropped.
    Dropped(usize),
    /// The record layout or the fragmentation has changed.
    Redefined(usize),
}

/// Decodes the events of a list of tables.
#[derive(Debug)]
pub struct Events {
    tables: Vec<Definition>,
    by_name: HashMap<String, usize>,
    /// The table that was just cleared. Mnesia resends its unchanged definition next.
    cleared: Option<usize>,
}

impl Events {
    /// Creates a decoder for these tables.
    pub fn new(tables: Vec<Definition>) -> Self {
        let by_name = tables.iter().enumerate().map(|(place, table)| (table.name.clone(), place)).collect();
        Self { tables, by_name, cleared: None }
    }

    /// Decodes an event from a message without the version byte. Returns `None` if it changes none of the tables.
    ///
    /// # Errors
    /// A message that says what is wrong.
    pub fn read(&mut self, message: &[u8]) -> Result<Option<Event>, String> {
        let mut reader = Reader::new(message, LIMITS);
        let invalid = |cause: mnemon_etf::Error| cause.to_string();
        let arity = reader.tuple().map_err(invalid)?;
        let label = reader.atom().map_err(invalid)?;
        if (label.as_str(), arity) != ("mnesia_table_event", 2) || reader.tuple().map_err(invalid)? != 3 {
            return Err("the message from the Erlang node is not a Mnesia table event".to_owned());
        }
        let operation = reader.atom().map_err(invalid)?;
        let elements = reader.tuple().map_err(invalid)?;
        let name = reader.atom().map_err(invalid)?;
        let cleared = self.cleared.take();
        if name.as_str() == "schema" {
            let name = reader.atom().map_err(invalid)?;
            let Some(&table) = self.by_name.get(name.as_str()) else { return Ok(None) };
            return match (operation.as_str(), elements) {
                // Mnesia reports clearing a table as a deletion of `{schema, Table}`, sent to the table's
                // subscribers. A drop also carries the definition, and is sent to the schema's subscribers.
                ("delete", 2) => {
                    self.cleared = Some(table);
                    Ok(Some(Event::Cleared(table)))
                }
                ("delete", _) => Ok(Some(Event::Dropped(table))),
                _ if cleared == Some(table) => Ok(None),
                _ => self.redefined(table, &Definition::decode(name.as_str(), reader.rest())?),
            };
        }
        let Some(&table) = self.by_name.get(name.as_str()) else { return Ok(None) };
        let Some(definition) = self.tables.get(table) else { return Ok(None) };
        let wrong = |cause| format!("invalid record in table {:?}: {cause}", definition.name);
        let attributes = elements.saturating_sub(1);
        let change = change::read(&mut reader, attributes, definition).map_err(wrong)?;
        let change = match (operation.as_str(), change) {
            ("write" | "delete", change) => change,
            ("delete_object", Some(Change::Write(record))) => Some(Change::DeleteObject(record)),
            // Mnemon cannot represent this record, so it was never imported and the deletion can be skipped.
            ("delete_object", _) => None,
            (other, _) => return Err(wrong(format!("the operation {other:?} is unknown"))),
        };
        Ok(change.map(|change| Event::Changed(table, change)))
    }

    /// Returns `Redefined` if the record layout or fragmentation has changed. Changes to indexes, replicas
    /// and other properties are ignored.
    fn redefined(&self, table: usize, now: &Definition) -> Result<Option<Event>, String> {
        let is_same = self.tables.get(table).is_some_and(|before| {
            (before.kind, &before.attributes, &before.base, before.fragments)
                == (now.kind, &now.attributes, &now.base, now.fragments)
        });
        Ok((!is_same).then_some(Event::Redefined(table)))
    }
}

#[cfg(test)]
mod tests {
    use mnemon_etf::encode_bare;
    use mnemon_term::{Record, Term};

    use super::*;

    fn atoms(names: &[&'static str]) -> Term {
        Term::list(names.iter().map(|name| Term::atom(name)))
    }

    fn definition(attributes: &[&'static str]) -> Term {
        let pair = |name: &'static str, value| Term::tuple([Term::atom(name), value]);
        Term::list([pair("type", Term::atom("set")), pair("attributes", atoms(attributes))])
    }

    fn encoded(term: &Term) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_bare(term, &mut bytes).unwrap();
        bytes
    }

    fn events() -> Events {
        Events::new(vec![Definition::decode("users", &encoded(&definition(&["id", "name"]))).unwrap()])
    }

    fn message(operation: &'static str, what: Vec<Term>) -> Vec<u8> {
        let event = Term::tuple([Term::atom(operation), Term::tuple(what), Term::atom("transaction")]);
        encoded(&Term::tuple([Term::atom("mnesia_table_event"), event]))
    }

    #[test]
    fn writes_and_deletions_are_decoded() {
        let mut events = events();
        let users = Term::atom("users");
        let record = || Record::new([&Term::from(1), &Term::from(2)]).unwrap();
        let whole = || vec![users.clone(), Term::from(1), Term::from(2)];
        for (message, change) in [
            (message("write", whole()), Change::Write(record())),
            (message("delete_object", whole()), Change::DeleteObject(record())),
            (message("delete", vec![users.clone(), Term::from(1)]), Change::Delete(Term::from(1))),
        ] {
            assert_eq!(events.read(&message).unwrap(), Some(Event::Changed(0, change)));
        }
        let other = message("write", vec![Term::atom("others"), Term::from(1), Term::from(2)]);
        assert_eq!(events.read(&other).unwrap(), None);
        for wrong in
            [message("write", [whole(), whole()].concat()), message("grow", whole()), vec![], vec![104]]
        {
            assert!(events.read(&wrong).is_err());
        }
    }

    #[test]
    fn clear_drop_and_redefinition_are_distinguished() {
        let mut events = events();
        let schema = |rest: &[Term]| [&[Term::atom("schema"), Term::atom("users")], rest].concat();
        let same = message("write", schema(&[definition(&["id", "name"])]));
        let wider = message("write", schema(&[definition(&["id", "name", "age"])]));
        assert_eq!(events.read(&message("delete", schema(&[]))).unwrap(), Some(Event::Cleared(0)));
        assert_eq!(events.read(&same).unwrap(), None);
        assert_eq!(events.read(&same).unwrap(), None);
        assert_eq!(events.read(&wider).unwrap(), Some(Event::Redefined(0)));
        let dropped = message("delete", schema(&[definition(&["id", "name"])]));
        assert_eq!(events.read(&dropped).unwrap(), Some(Event::Dropped(0)));
    }

    #[test]
    fn an_unsupported_record_reports_its_key() {
        let deep = [b"h\x01".repeat(200), b"j".to_vec()].concat();
        let message =
            [b"h\x02w\x12mnesia_table_eventh\x03w\x05writeh\x03w\x05usersa\x01", &deep[..], b"a\x00"]
                .concat();
        let Some(Event::Changed(0, Change::Unsupported { attribute, key, .. })) =
            events().read(&message).unwrap()
        else {
            panic!("the term is nested too deeply");
        };
        assert_eq!((attribute, key), (Some(1), Some(Term::from(1))));
    }
}
