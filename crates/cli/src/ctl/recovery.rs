//! `mnemon ctl recover`: shows the state of a cluster that has lost its quorum, and recovers it from the nodes that are left.

use std::io::{self, BufRead as _, Write as _};

use clap::Args;
use mnemon_http::api::{Recover, Recovery};

use crate::error::CliError;
use crate::operator::Target;
use crate::output::{print, table};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// The name of the connected node. The nodes that it can reach are kept too.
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
        print(&describe(&found));
        if !self.yes {
            print(&format!("Type {} to recover the cluster: ", self.keep));
            let mut answer = String::new();
            let read = io::stdout().flush().and_then(|()| io::stdin().lock().read_line(&mut answer));
            if read.is_err() || answer.trim() != self.keep {
                return Err(CliError::Refused("recovery was not confirmed; nothing was changed".to_owned()));
            }
        }
        let wanted = serde_json::to_vec(&Recover { keep: self.keep.clone() }).unwrap_or_default();
        let _: Recover = self.target.decode_response(&self.target.post("/api/v1/recover", &wanted)?)?;
        print("The cluster has a quorum again. New nodes can join it, and damaged replicas are replaced.\n");
        Ok(())
    }
}

fn describe(found: &Recovery) -> String {
    let rows = found.members.iter().map(|member| {
        let entry = member.last_entry.map_or_else(
            || "cannot be reached".to_owned(),
            |(term, entry)| match entry {
                0 => "no intact log".to_owned(),
                _ => format!("{entry} of term {term}"),
            },
        );
        vec![member.name.clone(), entry]
    });
    let mut text = table(&["node", "last entry"], rows);
    text += "Groups without a quorum give up their damaged replicas. If the cluster has no quorum, the nodes that cannot \
     be reached are removed, and can rejoin only as new nodes, with an empty data directory. Writes that only those \
     replicas and nodes stored are lost.\n";
    if !found.without_copy.is_empty() {
        text += &format!(
            "No remaining node has a copy of the following tables, so their rows are lost; restore or drop them: {}\n",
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
    fn unreachable_nodes_and_lost_tables_are_shown() {
        let survivor =
            |name: &str, last_entry| Survivor { name: name.to_owned(), is_this: name == "n1", last_entry };
        let members =
            vec![survivor("n1", Some((3, 90))), survivor("n2", Some((4, 80))), survivor("n3", None)];
        let found = Recovery { members, without_copy: vec!["carts".to_owned()] };
        let text = describe(&found);
        assert!(text.lines().any(|line| line.contains("n3") && line.contains("cannot be reached")), "{text}");
        assert!(text.contains("80 of term 4") && text.contains("carts"), "{text}");
    }
}
