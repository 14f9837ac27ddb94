//! What a lock covers, and which locks exclude each other.

use mnemon_term::Term;

use crate::answer::ErrorReply;
use crate::read::parse_name;

const TABLE: Term = Term::atom("table");
const GLOBAL: Term = Term::atom("global");
const READ: Term = Term::atom("read");
const WRITE: Term = Term::atom("write");

/// `{{table, Name} | {global, Name}, [] | [Key], read | write}`. A lock without a key covers all keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(super) resource: Resource,
    pub(super) key: Option<Term>,
    pub(super) is_write: bool,
}

/// The resource that is locked, or that contains the locked record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Resource {
    Table(String),
    Global(Term),
}

impl Resource {
    pub(super) fn to_term(&self) -> Term {
        match self {
            Self::Table(name) => Term::tuple([TABLE, name.as_str().into()]),
            Self::Global(name) => Term::tuple([GLOBAL, name.clone()]),
        }
    }
}

impl Lock {
    pub(crate) fn on_table(name: impl Into<String>, key: Option<Term>, is_write: bool) -> Self {
        Self { resource: Resource::Table(name.into()), key, is_write }
    }

    pub(crate) fn parse(term: &Term) -> Result<Self, ErrorReply> {
        let malformed = || {
            ErrorReply::request("a lock must be {{table, Name} | {global, Name}, [] | [Key], read | write}")
        };
        let Term::Tuple(parts) = term else { return Err(malformed()) };
        let [Term::Tuple(resource), Term::List(keys), mode] = &**parts else { return Err(malformed()) };
        let resource = match &**resource {
            [kind, name] if *kind == TABLE => Resource::Table(parse_name(name, "a table")?),
            [kind, name] if *kind == GLOBAL => Resource::Global(name.clone()),
            _ => return Err(malformed()),
        };
        if keys.len() > 1 || ![READ, WRITE].contains(mode) {
            return Err(malformed());
        }
        Ok(Self { resource, key: keys.first().cloned(), is_write: *mode == WRITE })
    }

    pub(crate) fn parse_all(term: &Term) -> Result<Vec<Self>, ErrorReply> {
        let Term::List(locks) = term else { return Err(ErrorReply::request("expected a list of locks")) };
        locks.iter().map(Self::parse).collect()
    }

    pub(crate) fn to_term(&self) -> Term {
        Term::tuple([
            self.resource.to_term(),
            Term::list(self.key.clone()),
            if self.is_write { WRITE } else { READ },
        ])
    }

    /// Whether two locks on the same resource exclude each other. As in an `ordered_set`, 1 and 1.0 are one key.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        let keys = self.key.as_ref().zip(other.key.as_ref());
        (self.is_write || other.is_write)
            && keys.is_none_or(|(a, b)| mnemon_etf::compare(a.view(), b.view()).is_eq())
    }
}
