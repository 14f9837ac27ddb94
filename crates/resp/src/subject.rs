//! The table and the keys of a command, as operators see them.

use mnemon_table::Catalog;
use mnemon_table::diagnostics::key_text;
use mnemon_term::{TermRef, json};

use crate::command::{Command, Family, Splitting, flag};
use crate::protocol::Args;

/// Only the first keys of a command are counted.
const KEYS_MAX: usize = 4;
/// Longer JSON is not parsed to find its key.
const JSON_BYTES_MAX: usize = 16 << 10;

/// The table whose rows a command reads or writes, if `database` is selected.
pub(crate) fn table(command: &Command, args: Args<'_>, database: usize) -> Option<String> {
    if command.family == Family::Table {
        let name = args.get(if command.name == "t.copy" { 2 } else { 1 });
        let has_table = !matches!(command.name, "t.list" | "t.changes" | "t.wait" | "t.unsubscribe");
        return name.filter(|_| has_table).map(|name| key_text(TermRef::Binary(name)));
    }
    let has_rows = command.has_keys() || command.has(flag::READONLY | flag::WRITE) || command.name == "exec";
    (has_rows && command.family != Family::PubSub)
        .then(|| ["db", itoa::Buffer::new().format(database)].concat())
}

/// The first keys of a command on `table`.
pub(crate) fn keys(
    catalog: &Catalog,
    command: &Command,
    args: Args<'_>,
    table: &str,
) -> impl Iterator<Item = String> {
    let has_row = command.family == Family::Table && command.splitting.is_by_row();
    let of_row = args.get(2).filter(|text| has_row && text.len() <= JSON_BYTES_MAX).and_then(|text| {
        if !matches!(command.splitting, Splitting::SumByRecord | Splitting::FirstRecord) {
            return Some(key_text(json::parse_key(text).ok()?.view()));
        }
        let record = json::record_from_json(text, &catalog.get(table).ok()?.schema().attribute_names());
        record.ok()?.as_ref().key().map(key_text)
    });
    let named = command.key_indexes(args).take(KEYS_MAX).filter_map(move |index| args.get(index));
    named.map(|key| key_text(TermRef::Binary(key))).chain(of_row)
}

/// Counts the keys of a command that represents `weight` commands.
pub(crate) fn record_access(
    catalog: &Catalog,
    (command, args): (&Command, Args<'_>),
    database: usize,
    weight: u8,
) {
    if weight > 0
        && let Some(table) = table(command, args, database)
    {
        for key in keys(catalog, command, args, &table) {
            catalog.diagnostics.record_access(table.clone(), key, weight.into());
        }
    }
}
