//! Commands on a table that is moving to other nodes or being partitioned. A command rejected for that reason
//! is retried at the records' new location.
//!
//! Invariants: a command is retried only if it had no effect, and later commands wait for its reply.

use mnemon_table::{MOVED_WITHIN, TRY_AGAIN_EVERY};
use tokio::time::{Instant, sleep};

use super::{PendingReply, Session};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run};
use crate::error_reply;
use crate::failure::Rejection;
use crate::protocol::Args;

fn table(args: Args<'_>) -> &str {
    std::str::from_utf8(arg(args, 1)).unwrap_or_default()
}

/// Whether a command was rejected for a transient reason that a table move can cause.
fn passes(answer: &Answer) -> bool {
    matches!(
        answer.rejection(),
        Some(
            Rejection::Busy
                | Rejection::NoCopy
                | Rejection::Loading
                | Rejection::NoTable
                | Rejection::NoQuorum
                | Rejection::Partitioned
        )
    )
}

impl Session {
    /// Whether a command accesses records that are being moved.
    #[inline]
    pub(super) fn is_on_moving_table(&self, command: &Command, args: Args<'_>) -> bool {
        // A forwarded command is retried by the node that sent it.
        command.family == Family::Table
            && matches!(command.run, Run::Data(_) | Run::Session(_))
            && args.len() > 1
            && !self.serves_node
            && self.queue.is_none()
            && self.host.catalog.is_moving(table(args))
    }

    /// Runs a command on a moving table, retrying until it succeeds at the table's current location or times
    /// out.
    #[cold]
    pub(super) fn run_on_moving_table(&self, args: Args<'_>) -> PendingReply {
        let (host, database, version) = (self.host.clone(), self.number, self.version);
        let (name, request) = (table(args).to_owned(), args.to_buf());
        Box::pin(async move {
            let until = Instant::now() + MOVED_WITHIN;
            loop {
                let is_moving = host.catalog.is_moving(&name);
                // Refresh the table's placement first, because other nodes may already be writing to it at
                // its new location.
                if let Err(refused) = host.catalog.knows_places().await {
                    return error_reply::from_table_error(&refused);
                }
                let mut session = Session::forwarded(&host, database, version);
                session.serve_node();
                let answer = session.answer(request.as_args()).await;
                if let Err(refused) = host.catalog.own_is_synced().await {
                    return error_reply::from_table_error(&refused);
                }
                if !passes(&answer) || !is_moving || Instant::now() >= until {
                    return answer;
                }
                sleep(TRY_AGAIN_EVERY).await;
            }
        })
    }
}
