//! Reports a client's drops, flushes and schema changes to the audit log. Commands without a client are
//! audited by the node or HTTP route that received them.

use mnemon_table::diagnostics::PendingAudit;

use super::Client;
use crate::answer::Answer;
use crate::command::{Command, Found, flag};
use crate::executor::Execution;
use crate::protocol::{Args, Version};

impl Client {
    /// Runs a command that has the flag `AUDITED`.
    #[inline(never)]
    pub(super) fn execute_audited(&mut self, found: Found, args: Args<'_>) -> Execution {
        let changes = found.map(|(_, command)| self.changes_of(command, args)).unwrap_or_default();
        let execution = self.dispatch(found, args);
        if changes.is_empty() || matches!(execution, Execution::Behind(_)) {
            return execution;
        }
        let (catalog, client) = (&self.executor.host.catalog, &self.handle.peer);
        let pending = PendingAudit::begin(catalog, self.executor.user.name(), client, changes.join("; "));
        execution.map(move |answer: Answer| {
            pending.end(&result(&answer));
            answer
        })
    }

    /// The changes that a command makes now. Those of a transaction are made by `EXEC`.
    fn changes_of(&self, command: &Command, args: Args<'_>) -> Vec<String> {
        match (self.transaction.queue(), command.name == "exec") {
            (Some(queue), true) => queue
                .with_databases(self.executor.number)
                .filter(|(command, ..)| command.has(flag::AUDITED))
                .map(|(command, args, database)| describe(command, args, database))
                .collect(),
            (None, false) if self.authenticated => vec![describe(command, args, self.executor.number)],
            _ => Vec::new(),
        }
    }
}

/// The arguments of `T.TRANSFORM` are left out, because they can contain values of records.
pub(crate) fn describe(command: &Command, args: Args<'_>, database: usize) -> String {
    let shown = args.iter().skip(1).take(if command.name == "t.transform" { 1 } else { 32 });
    let words = shown.map(|word| String::from_utf8_lossy(&word[..word.len().min(256)]).into_owned());
    let database = (command.name == "flushdb").then(|| format!("db{database}"));
    Vec::from_iter([command.name.to_ascii_uppercase()].into_iter().chain(database).chain(words)).join(" ")
}

fn result(answer: &Answer) -> String {
    if !answer.is_error() {
        return if answer.is_null() { "ABORTED" } else { "ok" }.to_owned();
    }
    let reply = answer.to_bytes(Version::Resp2);
    reply
        .iter()
        .skip(1)
        .take_while(|byte| byte.is_ascii_alphanumeric())
        .map(|byte| char::from(*byte))
        .collect()
}
