//! Recovers the reply to a forwarded write from its [receipt](mnemon_store::receipts), after the connection to the
//! node that received it was lost. Redis client libraries do not retry `OUTCOMEUNKNOWN`.

use std::sync::Arc;

use mnemon_store::StoreError;
use mnemon_table::Table;
use mnemon_table::cross_group::TrackedMessage;
use mnemon_table::router::Rejected;

use super::call::CommandCall;
use super::outbox::FirstAttempt;
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run};
use crate::executor::transaction::rebuild_reply;
use crate::failure::Failure;
use crate::protocol::ArgsBuf;

/// The internal command `REBUILD request-id`. It is followed by the original commands, which are not executed.
pub(super) const REBUILD: &[u8] = b"receipt|rebuild";

const REPLY_IS_LOST: &str = "OUTCOMEUNKNOWN the command has run, but the connection to the node that had its reply \
    was lost; read the data instead of repeating the command";

/// Whether a command can be part of a tracked call. The replies of `T.` commands depend on a schema that may change.
pub(super) fn can_track(command: &Command) -> bool {
    match command.run {
        Run::Data(_) | Run::Script(_) | Run::Stepwise(_) => command.family != Family::Table,
        _ => matches!(command.name, "select" | "watch" | "multi" | "exec"),
    }
}

/// Whether a call fetches the reply to an earlier write.
pub(super) fn is_rebuild(call: &CommandCall) -> bool {
    call.commands.first().is_some_and(|args| args.as_args().name() == REBUILD)
}

impl CommandCall {
    /// The reply to this call, which had `position` in `message`, or a rejection if it was not applied. Returns `None`
    /// if the outcome stays unknown.
    pub(super) async fn recover_reply(&self, message: &TrackedMessage, position: u16) -> Option<Answer> {
        let catalog = &self.caller.host.catalog;
        if !catalog.was_applied(message, position).await? {
            return Some(Answer::refused(&StoreError::withdrawn().into()));
        }
        let id = postcard::to_vec(&message.request(position)).ok()?;
        let commands =
            std::iter::once(ArgsBuf::from_iter([REBUILD, &id])).chain(self.commands.iter().cloned());
        let call = Self::new(self.caller.clone(), self.to.clone(), commands.collect(), true);
        let router = catalog.router();
        let rebuilt = router.until_deadline(message.sent_at(), router.call(call)).await.and_then(Result::ok);
        let reply = rebuilt.and_then(|(_, answer)| unwrapped(answer));
        Some(reply.unwrap_or_else(|| Answer::failed(Failure::Unknown, REPLY_IS_LOST)))
    }
}

impl FirstAttempt {
    /// Replaces a lost reply with that of the call's receipt, if its outcome can be determined.
    pub(super) async fn recover_reply(&mut self, call: &CommandCall) {
        if let Some((message, position)) = self.lost.take()
            && let Some(reply) = Box::pin(call.recover_reply(&message, position)).await
        {
            self.reply = Some(reply);
        }
    }
}

/// Runs a call that starts with [`REBUILD`]. The rebuilt reply is wrapped in an array, which distinguishes it from an
/// error of this call.
pub(super) async fn serve(call: &CommandCall, table: &Table, selected: &Arc<Table>) -> Answer {
    if let Err(cause) = table.caught_up().await {
        return Answer::refused(&cause);
    }
    let rebuilt = call.commands.split_first().and_then(|(request, commands)| {
        let receipt = table.here()?.receipt(postcard::from_bytes(arg(request.as_args(), 1)).ok()?)?;
        rebuild_reply(&call.caller.host, selected, commands, receipt)
    });
    match rebuilt {
        // A blocked command recognises this error by its type.
        Some(Answer::WrongType) => Answer::WrongType,
        Some(answer) => Answer::All(vec![answer]),
        None => Answer::failed(Failure::Rejected(Rejected::Unavailable), REPLY_IS_LOST),
    }
}

fn unwrapped(answer: Answer) -> Option<Answer> {
    match answer {
        Answer::WrongType => Some(answer),
        Answer::All(mut answers) => answers.pop(),
        Answer::Encoded(bytes) => Some(Answer::Encoded(bytes.strip_prefix(b"*1\r\n")?.to_vec())),
        _ => None,
    }
}
