//! Marks a node's data as incomplete while a live import runs, because its TTLs are extended until the end.
//!
//! The mark is an empty table, named after the source. It outlives the importer and the node's process, and raises
//! the alarm `import_incomplete`.

use mnemon_http::INCOMPLETE_IMPORT_PREFIX;
use mnemon_resp::protocol::Reply;

use super::sink::Sink;
use crate::error::CliError;

/// The most characters of the source's address that the name includes.
const SOURCE_CHARS: usize = 200;

/// The mark of one source. Dropping this value leaves the mark on the node.
pub(super) struct Mark {
    table: String,
}

impl Mark {
    /// # Errors
    /// `Refused` if an earlier import from this source has left its mark, and the node has keys. Importing again would
    /// not remove the keys that the source has deleted since.
    pub(super) fn check(sink: &mut Sink, source: &str) -> Result<Self, CliError> {
        let allowed = |sign: char| if sign.is_ascii_alphanumeric() || sign == '.' { sign } else { '-' };
        let source_name = String::from_iter(source.chars().take(SOURCE_CHARS).map(allowed));
        let table = format!("{INCOMPLETE_IMPORT_PREFIX}{source_name}");
        if sink.had_keys() && !matches!(sink.ask(&["T.INFO", &table])?, Reply::Error(_)) {
            return Err(CliError::Refused(format!(
                "an earlier import from {source} did not finish, so its keys may be outdated or expire too late; \
                 delete them with FLUSHALL, or accept them with T.DROP {table}, and import again"
            )));
        }
        Ok(Self { table })
    }

    pub(super) fn set(&self, sink: &mut Sink) -> Result<(), CliError> {
        let mut reply = sink.ask(&["T.CREATE", &self.table, "STORAGE", "disc"])?;
        if code(&reply).is_some_and(|code| code != "EXISTS") {
            // The node may have no data directory.
            reply = sink.ask(&["T.CREATE", &self.table])?;
        }
        self.accept(&reply, "EXISTS", "create")
    }

    pub(super) fn remove(self, sink: &mut Sink) -> Result<(), CliError> {
        self.accept(&sink.ask(&["T.DROP", &self.table])?, "NOTABLE", "drop")
    }

    fn accept(&self, reply: &Reply, harmless: &str, verb: &str) -> Result<(), CliError> {
        match reply {
            Reply::Error(text) if code(reply) != Some(harmless) => Err(CliError::Refused(format!(
                "cannot {verb} the table {}, which marks the import as incomplete: {text}",
                self.table
            ))),
            _ => Ok(()),
        }
    }
}

/// The code of an error reply.
fn code(reply: &Reply) -> Option<&str> {
    if let Reply::Error(text) = reply { text.split(' ').next() } else { None }
}
