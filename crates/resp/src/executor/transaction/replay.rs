//! Rebuilds the reply to a call that was applied through another replica. Nothing is committed.

use std::sync::Arc;

use mnemon_store::Applied;
use mnemon_store::receipts::{Receipt, ReplySource};
use mnemon_table::Table;

use super::exec::answer_all;
use super::planner::Planner;
use super::{BATCH, Queue};
use crate::answer::Answer;
use crate::command::find;
use crate::executor::{is_first_attempt, with_timeout};
use crate::host::Host;
use crate::protocol::ArgsBuf;

/// The reply to the last of `commands`, which are one command, a batch or a transaction. Returns `None` if the receipt does
/// not determine it.
pub(crate) fn rebuild_reply(
    host: &Arc<Host>,
    database: &Arc<Table>,
    commands: &[ArgsBuf],
    receipt: Receipt,
) -> Option<Answer> {
    match receipt.reply {
        ReplySource::Outcomes => {}
        ReplySource::Stored(reply) => return Some(Answer::Encoded(reply.into_vec())),
        ReplySource::None => return None,
    }
    let (mut queue, mut transaction_start) = (Queue::default(), None);
    for args in commands.iter().map(ArgsBuf::as_args) {
        let command = find(if args.name() == BATCH { b"multi" } else { args.name() })?;
        match command.name {
            "watch" | "exec" => {}
            "multi" => transaction_start = Some(queue.commands.len()),
            _ if transaction_start.is_none() && is_first_attempt(command, args) => {
                queue.commands.push((command, with_timeout(command, args, b"0")));
            }
            _ => queue.commands.push((command, args.to_buf())),
        }
    }
    let pieces = Planner { host, database, tracked: None }.plan_again(&queue, &receipt)?;
    let applied = Applied { outcomes: receipt.outcomes, ..Applied::default() };
    let Answer::All(mut answers) = answer_all(&queue, pieces, applied) else { return None };
    match transaction_start {
        Some(start) => Some(Answer::All(answers.split_off(start))),
        None => answers.pop(),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::{Outcome, SystemClock};
    use mnemon_table::Catalog;

    use super::*;
    use crate::executor::Executor;
    use crate::host::Settings;
    use crate::protocol::Version;

    /// The reply to a transaction that has removed one of the members `a` and `b`, and then moved the other.
    fn rebuild_after(removal: &str, removed: Outcome) -> Option<Vec<u8>> {
        let host = Arc::new(Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default()));
        let (database, words) = (host.catalog.database(0), |line: &str| ArgsBuf::from_iter(line.split(' ')));
        let mut executor = Executor::new(&host, 0, Version::Resp2);
        executor.execute(words("SADD s a b").as_args());
        let rows = [b"s", b"t"]
            .map(|key| (database.id(), key[..].into(), database.local().unwrap().get(key).unwrap()))
            .into();
        executor.execute(words("DEL s").as_args());
        let outcomes = [removed, Outcome::Int(1), Outcome::Int(1)].into_iter().map(Ok).collect();
        let receipt = Receipt { time_ms: 1, reply: ReplySource::Outcomes, rows, outcomes };
        let commands = ["MULTI", removal, "SMOVE s t a", "SMOVE s t b", "EXEC"].map(words);
        Some(rebuild_reply(&host, database, &commands, receipt)?.to_bytes(Version::Resp2))
    }

    #[test]
    fn a_reply_is_rebuilt_from_the_old_rows_unless_it_depends_on_a_random_choice() {
        assert_eq!(rebuild_after("SREM s a", Outcome::Int(1)).unwrap(), b"*3\r\n:1\r\n:0\r\n:1\r\n");
        assert_eq!(rebuild_after("SPOP s", Outcome::Elements(Some(vec![b"a"[..].into()]))), None);
    }
}
