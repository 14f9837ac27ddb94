//! Parses a table definition: the property list that `mnesia:create_table` takes.

use std::collections::BTreeMap;

use mnemon_etf::{Limits, Reader};
use mnemon_table::schema::{Kind, Storage};
use mnemon_term::Term;

/// A Mnesia table, translated into Mnemon's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Definition {
    /// The name of the table.
    pub name: String,
    /// The table kind.
    pub kind: Kind,
    /// The storage type. It is `Disc` (RAM and disk) if the Mnesia nodes used different types.
    pub storage: Storage,
    /// The Mnesia nodes that have the table, each with its storage type.
    pub replicas: Vec<(String, Storage)>,
    /// The `record_name` and `user_properties`, unless they have their defaults.
    pub properties: BTreeMap<Term, Term>,
    /// Whether any Mnesia node keeps the table only in RAM. A backup taken on such a node may hold the
    /// table's last dump to disk instead of its current records.
    pub has_ram_copies: bool,
    /// The attributes, starting with the key. Characters that Mnemon does not allow in names are replaced with `_`.
    pub attributes: Vec<String>,
    /// The attributes with an index.
    pub indexes: Vec<String>,
    /// Tables with a higher load order are loaded first.
    pub load_order: i32,
    /// Whether the table rejects writes.
    pub is_read_only: bool,
    /// The table that this one is a fragment of.
    pub base: Option<String>,
    /// The number of fragments, including this table.
    pub fragments: i64,
    /// The table's properties that Mnemon does not support, as one message each.
    pub unsupported: Vec<String>,
}

impl Definition {
    /// A definition before its properties are set.
    fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind: Kind::Set,
            storage: Storage::Ram,
            replicas: Vec::new(),
            properties: BTreeMap::new(),
            has_ram_copies: false,
            attributes: Vec::new(),
            indexes: Vec::new(),
            load_order: 0,
            is_read_only: false,
            base: None,
            fragments: 1,
            unsupported: Vec::new(),
        }
    }

    /// Decodes a table's property list, as returned by `mnesia_schema:get_create_list/1`, without the version byte.
    ///
    /// # Errors
    /// A message that says what is wrong.
    pub fn decode(name: &str, properties: &[u8]) -> Result<Self, String> {
        let limits = Limits::default();
        let properties = Reader::new(properties, limits).elements();
        let invalid = |cause| format!("cannot decode the properties of table {name:?}: {cause}");
        Self::read(name, &properties.map_err(invalid)?, limits)
    }

    /// Reads the properties of a table, each an encoded pair.
    ///
    /// # Errors
    /// A message that says what is wrong.
    pub(crate) fn read(name: &str, properties: &[&[u8]], limits: Limits) -> Result<Self, String> {
        let mut definition = Self::named(name);
        let mut copies = Copies::default();
        let mut positions = Vec::new();
        for property in properties {
            let mut reader = Reader::new(property, limits);
            let invalid =
                |cause: mnemon_etf::Error| format!("cannot decode a property of table {name:?}: {cause}");
            if reader.tuple().map_err(invalid)? != 2 {
                return Err(format!("a property of table {name:?} is not a key-value tuple"));
            }
            let key = reader.atom().map_err(invalid)?;
            match reader.term() {
                Ok(value) if key.as_str() == "index" => positions = list(key.as_str(), value)?,
                Ok(value) => definition.set(key.as_str(), value, &mut copies)?,
                // User properties can hold any Erlang term.
                Err(mnemon_etf::Error::Foreign { .. } | mnemon_etf::Error::TooDeep) => {
                    definition.add_unsupported(key.as_str())
                }
                Err(cause) => return Err(invalid(cause)),
            }
        }
        definition.storage = copies.storage();
        definition.has_ram_copies = copies.ram;
        if copies.have_local_content && copies.count > 1 {
            definition.unsupported.push(format!(
                "local_content: each of its {} nodes has different records, and only those of one node are imported; \
                 import each node's table separately with --rename",
                copies.count
            ));
        }
        if definition.attributes.is_empty() {
            return Err(format!("table {name:?} has no attributes"));
        }
        for position in positions {
            definition.index(&position)?;
        }
        Ok(definition)
    }

    fn set(&mut self, key: &str, value: Term, copies: &mut Copies) -> Result<(), String> {
        if let (true, Term::List(nodes)) = (key.ends_with("_copies"), &value) {
            copies.count += nodes.len();
        }
        match (key, &value) {
            // Mnemon does not need these properties. For example, `majority` is implied, because replicated
            // writes always need a quorum.
            ("name" | "cookie" | "version" | "majority", _) => {}
            ("record_name", Term::Atom(name)) if name.as_str() == self.name => {}
            ("record_name", _) => drop(self.properties.insert(Term::atom("record_name"), value)),
            ("user_properties", Term::List(all)) if !all.is_empty() => {
                drop(self.properties.insert(Term::atom("user_properties"), value))
            }
            ("local_content", _) => copies.have_local_content = value.view().as_bool() == Some(true),
            ("type", Term::Atom(kind)) => {
                let known = Kind::ALL.into_iter().find(|known| known.as_str() == kind.as_str());
                let unknown = || format!("table {:?} has the unknown type {}", self.name, kind.as_str());
                self.kind = known.ok_or_else(unknown)?;
            }
            ("attributes", _) => {
                for attribute in list(key, value)? {
                    let Term::Atom(attribute) = attribute else {
                        return Err(unexpected_value(key, &attribute));
                    };
                    self.attribute(attribute.as_str());
                }
            }
            ("ram_copies", _) => copies.ram = self.add_replicas(&list(key, value)?, Storage::Ram),
            ("disc_copies", _) => copies.disc = self.add_replicas(&list(key, value)?, Storage::Disc),
            ("disc_only_copies", _) => {
                copies.disc_only = self.add_replicas(&list(key, value)?, Storage::DiscOnly)
            }
            ("load_order", Term::Int(order)) => {
                let bound = i64::from(i32::MAX);
                self.load_order = i32::try_from((*order).clamp(-bound, bound)).unwrap_or_default();
            }
            ("access_mode", Term::Atom(mode)) => self.is_read_only = mode.as_str() == "read_only",
            (_, Term::List(none)) if none.is_empty() => {}
            ("frag_properties", _) => self.fragments(&list(key, value)?),
            // Any other `*_copies` property lists the nodes that use a storage plug-in.
            (_, Term::List(_)) if key.ends_with("_copies") => {
                copies.disc |= !copies.ram;
                self.unsupported.push(format!(
                    "{key}: storage plug-ins are not supported; the table is stored in RAM and on disk"
                ));
            }
            _ => self.add_unsupported(key),
        }
        Ok(())
    }

    fn add_unsupported(&mut self, key: &str) {
        self.unsupported.push(match key {
            "snmp" => "snmp: Mnemon has no SNMP access".to_owned(),
            "storage_properties" => {
                "storage_properties: ETS and Dets options do not apply to Mnemon".to_owned()
            }
            _ => format!("{key}: Mnemon does not know this table property"),
        });
    }

    /// Adds a replica for each of `nodes`. Returns whether there are any.
    fn add_replicas(&mut self, nodes: &[Term], storage: Storage) -> bool {
        for node in nodes {
            if let Term::Atom(node) = node {
                self.replicas.push((node.as_str().to_owned(), storage));
            }
        }
        !nodes.is_empty()
    }

    /// Adds an attribute by its Mnesia name, which can be any atom.
    fn attribute(&mut self, name: &str) {
        let is_fine = |char: char| char.is_ascii_alphanumeric() || "_.-".contains(char);
        let fine: String = name.chars().map(|char| if is_fine(char) { char } else { '_' }).collect();
        if fine != name {
            self.unsupported.push(format!("attribute {name:?}: renamed to {fine:?}"));
        }
        self.attributes.push(fine);
    }

    fn fragments(&mut self, properties: &[Term]) {
        let value = |wanted: &str| {
            properties.iter().find_map(|property| match property {
                Term::Tuple(pair) => match pair.as_slice() {
                    [Term::Atom(key), value] if key.as_str() == wanted => Some(value),
                    _ => None,
                },
                _ => None,
            })
        };
        match value("base_table") {
            Some(Term::Atom(base)) if base.as_str() != self.name => {
                self.base = Some(base.as_str().to_owned())
            }
            _ => {
                let count = value("n_fragments").and_then(Term::as_int).unwrap_or(1);
                self.fragments = count;
                self.unsupported
                    .push(format!("frag_properties: the table's {count} fragments become one table"));
            }
        }
    }

    /// Adds an index by its position in the record tuple, whose first element is the record name.
    fn index(&mut self, position: &Term) -> Result<(), String> {
        let by_place = match position {
            Term::Int(place) => Some(*place),
            Term::Tuple(parts) => parts.first().and_then(Term::as_int),
            _ => None,
        };
        let Some(place) = by_place else {
            self.unsupported.push(format!("index {position:?}: index plug-ins are not supported"));
            return Ok(());
        };
        let attribute = place.checked_sub(2).and_then(|place| usize::try_from(place).ok());
        let Some(attribute) = attribute.and_then(|place| self.attributes.get(place)) else {
            return Err(format!(
                "table {:?} has an index on element {place}, which is not an attribute",
                self.name
            ));
        };
        self.indexes.push(attribute.clone());
        Ok(())
    }
}

/// The storage types that the Mnesia nodes use for the table.
#[derive(Default)]
struct Copies {
    ram: bool,
    disc: bool,
    disc_only: bool,
    count: usize,
    /// Whether each copy has its own records.
    have_local_content: bool,
}

impl Copies {
    fn storage(&self) -> Storage {
        match (self.disc, self.disc_only, self.ram) {
            (true, ..) | (_, true, true) => Storage::Disc,
            (_, true, false) => Storage::DiscOnly,
            _ => Storage::Ram,
        }
    }
}

fn list(key: &str, value: Term) -> Result<Vec<Term>, String> {
    match value {
        Term::List(elements) => Ok(elements),
        other => Err(unexpected_value(key, &other)),
    }
}

fn unexpected_value(key: &str, found: &Term) -> String {
    let found: String = format!("{found:?}").chars().take(100).collect();
    format!("the table property {key} has the unexpected value {found}")
}
