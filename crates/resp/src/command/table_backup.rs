//! `T.BACKUP`: takes a backup of tables.

use mnemon_table::BackupWanted;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::plan::Context;
use crate::command::table_schema::SchemaFuture;
use crate::protocol::{Args, Reply};

/// `T.BACKUP [THISNODE] [ALLOWPARTIAL] [name [table ...]]`: writes a backup of the given tables, or of all tables, to
/// the node's backup directory. Replies with its name, its table, row and byte counts, and the tables that a partial
/// backup lacks.
pub(super) fn backup(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let Some(handler) = context.catalog.backup_handler() else {
        return Err(Answer::error("NODIRECTORY backups are not configured on this node"));
    };
    let taking = handler.take(parse(args));
    Ok(Box::pin(async move {
        match taking.await {
            Ok(taken) => {
                let number = |count: u64| Reply::Int(i64::try_from(count).unwrap_or(i64::MAX));
                let pair = |name, value| (Reply::StaticBulk(name), value);
                let mut fields = vec![
                    pair("name", Reply::bulk(taken.name)),
                    pair("tables", number(taken.tables)),
                    pair("rows", number(taken.rows)),
                    pair("bytes", number(taken.bytes)),
                ];
                if !taken.left_out.is_empty() {
                    fields.push(pair(
                        "left_out",
                        Reply::Array(taken.left_out.into_iter().map(Reply::bulk).collect()),
                    ));
                }
                Reply::Map(fields).into()
            }
            Err(refused) => Answer::failure(format!("{} {}", refused.word, refused.message)),
        }
    }))
}

/// The request in the arguments of `T.BACKUP`.
pub(crate) fn parse(args: Args<'_>) -> BackupWanted {
    let mut words = (1..args.len()).map(|place| String::from_utf8_lossy(arg(args, place)).into_owned());
    let mut wanted = BackupWanted::default();
    for word in words.by_ref() {
        match word.to_ascii_uppercase().as_str() {
            "THISNODE" => wanted.is_of_node = true,
            "ALLOWPARTIAL" => wanted.allows_partial = true,
            _ => {
                wanted.name = Some(word);
                break;
            }
        }
    }
    wanted.tables = Some(Vec::from_iter(words)).filter(|tables| !tables.is_empty());
    wanted
}
