//! `mnemon ctl recover`: shows the state of a cluster that has lost its quorum, and recovers it from one node.

use std::io::{self, BufRead as _, Write as _};

use clap::Args;
use mnemon_http::api::{Recover, Recovery};

use crate::error::CliError;
use crate::operator::Target;
use crate::output::{print, table};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// The name of the node to keep, which must be the connected node.
    #[arg(long, value_name = "NODE")]
    keep: String,
    /// Skips the confirmation prompt.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    target: Target,
}

impl RecoverArgs {
    /// Shows the state of the members, asks for confirmation and recovers the cluster.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn run(&self) -> Result<(), CliError> {
        let found: Recovery = self.target.read("/api/v1/recovery")?;
        print(&describe(&found, &self.keep));
        if !self.yes {
            print(&format!("Type {} to recover the cluster from this node: ", self.keep));
            let mut answer = String::new();
            let read = io::stdout().flush().and_then(|()| io::stdin().lock().read_line(&mut answer));
            if read.is_err() || answer.trim() != self.keep {
                return Err(CliError::Refused("recovery was not confirmed; nothing was changed".to_owned()));
            }
        }
        let wanted = serde_json::to_vec(&Recover { keep: self.keep.clone() }).unwrap_or_default();
        let _: Recover = self.target.decode_response(&self.target.post("/api/v1/recover", &wanted)?)?;
        print(&format!("{} is now the only member of the cluster. New nodes can join it.\n", self.keep));
        Ok(())
    }
}

fn describe(found: &Recovery, keep: &str) -> String {
    let rows = found.members.iter().map(|member| {
        let entry = member.last_entry.map_or_else(
            || "cannot be reached".to_owned(),
            |(term, entry)| format!("{entry} of term {term}"),
        );
        vec![member.name.clone(), entry]
    });
    let mut text = table(&["node", "last entry"], rows);
    let kept = found.members.iter().find(|member| member.name == keep).and_then(|member| member.last_entry);
    let newest = found.members.iter().max_by_key(|member| member.last_entry);
    if let Some(newest) = newest.filter(|newest| newest.last_entry > kept) {
        text += &format!("{} has a newer log than {keep}: recover from that node instead.\n", newest.name);
    }
    text += "Writes that were stored only on the lost nodes are gone. Other nodes can rejoin only as new nodes, \
     with an empty data directory.\n";
    if !found.without_copy.is_empty() {
        text += &format!(
            "This node has no copy of the following tables, so their rows are lost; remove them with T.DROP: {}\n",
            found.without_copy.join(", ")
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use mnemon_http::api::Survivor;

    use super::*;

    #[test]
    fn the_survivor_with_the_newest_log_is_recommended() {
        let survivor =
            |name: &str, last_entry| Survivor { name: name.to_owned(), is_this: name == "n1", last_entry };
        let members =
            vec![survivor("n1", Some((3, 90))), survivor("n2", Some((4, 80))), survivor("n3", None)];
        let found = Recovery { members, without_copy: vec!["carts".to_owned()] };
        let text = describe(&found, "n1");
        assert!(
            text.contains("n2 has a newer log than n1")
                && text.contains("cannot be reached")
                && text.contains("carts")
        );
        assert!(!describe(&found, "n2").contains("instead"));
    }
}
