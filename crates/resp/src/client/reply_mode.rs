//! `CLIENT REPLY`: controls whether a client receives replies. Push messages are always sent.

use super::Client;
use crate::answer::Answer;
use crate::command::Found;
use crate::executor::Execution;
use crate::protocol::Args;

/// Which replies the client receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ReplyMode {
    /// Every reply is sent.
    #[default]
    On,
    /// No reply is sent.
    Off,
    /// The reply to the next command is suppressed.
    SkipNext,
    /// The reply to the current command is suppressed.
    SkipThis,
}

impl ReplyMode {
    #[inline]
    pub(super) fn is_muted(self) -> bool {
        self != Self::On
    }
}

impl Client {
    /// Runs a command and suppresses its reply, unless the command turns replies on.
    #[cold]
    pub(super) fn execute_muted(&mut self, found: Found, args: Args<'_>) -> Execution {
        let before = self.reply_mode;
        if self.reply_mode == ReplyMode::SkipNext {
            self.reply_mode = ReplyMode::SkipThis;
        }
        let execution = self.perform(found, args);
        if matches!(execution, Execution::Behind(_)) {
            // The command will run again.
            self.reply_mode = before;
            return execution;
        }
        if self.reply_mode == ReplyMode::On {
            return execution;
        }
        if self.reply_mode == ReplyMode::SkipThis {
            self.reply_mode = ReplyMode::On;
        }
        execution.map(|answer| if answer.is_push() { answer } else { Answer::Static(b"") })
    }
}
