//! Commands that name a table which this node does not know. The node catches up with the main group before it
//! replies `NOTABLE`, because another node may have just created the table.
//!
//! A command on rows runs first, and runs again after the wait if its table was missing, so an existing table
//! costs no second lookup. The other commands, and `EXEC`, may have effects or reply later, so their names are
//! checked beforehand.

use mnemon_table::router::Rejected;

use crate::answer::Answer;
use crate::command::{Command, Family, Run, flag};
use crate::executor::transaction::Queue;
use crate::executor::{Execution, Executor, tables_of};
use crate::failure::Failure;
use crate::protocol::Args;

impl Executor {
    /// The wait that a command on rows needs before its reply `NOTABLE` is certain; `None` for other replies.
    #[inline]
    pub(crate) fn confirm_missing_table(
        &mut self,
        command: &Command,
        execution: &Execution,
    ) -> Option<Execution> {
        let is_uncertain =
            matches!(execution, Execution::Done(Answer::Failed(Failure::Rejected(Rejected::NoTable), _)))
                && matches!(command.run, Run::Data(_))
                && command.family == Family::Table
                && self.needs_current_names(command);
        is_uncertain.then(|| self.freshness.catch_up_on_tables(&self.host.catalog))?
    }

    /// Whether `NOTABLE` must be certain. For a forwarded command, the sender's router decides that.
    fn needs_current_names(&self, command: &Command) -> bool {
        let is_stale_read = self.freshness.allows_stale_reads && command.has(flag::READONLY);
        self.host.catalog.has_groups() && !self.serves_node() && !is_stale_read
    }

    /// The wait or the error for any other command that names an unknown table; `None` if it can run now.
    #[inline]
    pub(crate) fn check_table_names(
        &mut self,
        command: &Command,
        args: Args<'_>,
        queue: Option<&Queue>,
    ) -> Option<Execution> {
        if matches!(command.run, Run::Data(_)) || !self.needs_current_names(command) {
            return None;
        }
        let is_unknown = match queue.filter(|_| command.name == "exec") {
            Some(queue) => queue.any(|queued, args| self.names_unknown_table(queued, args)),
            None => self.names_unknown_table(command, args),
        };
        is_unknown.then(|| self.freshness.catch_up_on_tables(&self.host.catalog))?
    }

    fn names_unknown_table(&self, command: &Command, args: Args<'_>) -> bool {
        let names_tables = match command.name {
            "subscribe" => true,
            // The table need not exist, or the catalog itself catches up.
            "t.create" | "t.cancel" | "t.wait" | "t.backup" => false,
            _ => command.family == Family::Table,
        };
        names_tables
            && tables_of(command, args, self.number)
                .iter()
                .any(|name| self.host.catalog.directory().is_unknown(&String::from_utf8_lossy(name)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_table::Catalog;
    use mnemon_testkit::Lagging;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use crate::connection::Connection;
    use crate::host::{Host, Settings};
    use crate::protocol::Limits;
    use crate::server::ConnectionSlot;

    /// Sends the commands as one pipeline, and returns the first word of each line of the replies.
    async fn replies(catalog: Arc<Catalog>, commands: &[&str]) -> Vec<String> {
        let host = Arc::new(Host::new(catalog, Settings::default()));
        let (mut client, stream) = tokio::io::duplex(1 << 20);
        client.write_all((commands.join("\r\n") + "\r\n").as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        let place = ConnectionSlot::take(host, 0);
        tokio::spawn(Connection::new(stream, Default::default(), place, Limits::default()).serve());
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        text.lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect()
    }

    #[tokio::test]
    async fn a_lagging_node_finds_a_table_that_another_node_has_created() {
        let cases: [(&[&str], &[&str]); 4] = [
            (&["INCR k", "T.WRITE t [1,1]", "T.DELETE t 1", "INCR k"], &[":1", "+OK", ":1", ":2"]),
            (&["MULTI", "T.WRITE t [1,1]", "EXEC"], &["+OK", "+QUEUED", "*1", "+OK"]),
            (&["T.DROP t"], &["+OK"]),
            (&["T.WAIT 30000 t"], &["+OK"]),
        ];
        for (commands, expected) in cases {
            let (catalog, main) = Lagging::catalog();
            main.create_elsewhere("t");
            assert_eq!(replies(catalog, commands).await, expected, "{commands:?}");
        }
    }

    #[tokio::test]
    async fn only_missing_tables_cost_a_read_barrier() {
        let (catalog, main) = Lagging::catalog();
        assert_eq!(replies(catalog.clone(), &["T.CREATE t", "T.WRITE t [1,1]"]).await, ["+OK"; 2]);
        assert_eq!(main.reads(), 0);
        assert_eq!(replies(catalog, &["T.READ a 1", "T.WRITE b [1,1]", "T.INFO c"]).await, ["-NOTABLE"; 3]);
        assert_eq!(main.reads(), 3);
    }

    #[tokio::test]
    async fn without_a_quorum_no_table_is_reported_missing_and_local_tables_work() {
        let (catalog, main) = Lagging::catalog();
        main.lose_quorum();
        let steps = [
            ("T.READ t 1", "-NOQUORUM"),
            ("MULTI", "+OK"),
            ("INCR k", "+QUEUED"),
            ("T.WRITE t [1,1]", "+QUEUED"),
            ("EXEC", "-NOQUORUM"),
            ("INCR k", ":1"),
            ("T.CREATE t", "+OK"),
            ("T.WRITE t [1,1]", "+OK"),
            ("READONLY", "+OK"),
            ("T.READ other 1", "-NOTABLE"),
        ];
        let commands = steps.map(|(command, _)| command);
        assert_eq!(replies(catalog, &commands).await, steps.map(|(_, reply)| reply));
    }
}
