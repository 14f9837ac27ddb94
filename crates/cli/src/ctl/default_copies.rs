//! `mnemon ctl default-copies`: sets the placement of tables that are created without one.

use mnemon_http::api::{DefaultCopies, DefaultCopiesChosen, LocalKeys};

use super::{Options, show};
use crate::error::CliError;

/// Sets the default, and names the databases that stay local.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn choose(copies: &str, Options { output, target }: &Options) -> Result<(), CliError> {
    // Serializing a string cannot fail.
    let body = serde_json::to_vec(&DefaultCopies { copies: copies.to_owned() }).unwrap_or_default();
    let chosen: DefaultCopiesChosen =
        target.decode_response(&target.post("/api/v1/default-copies", &body)?)?;
    show(*output, &chosen, |DefaultCopiesChosen { copies, local_databases }| {
        let kept = local_databases.iter().map(|LocalKeys { database, node }| {
            format!(
                "{database} stays local, because {node} has keys in it; to replicate them, run \
                 `T.PLACE {database} COPIES all` on {node}\n"
            )
        });
        format!("new tables now get COPIES {copies}\n") + &kept.collect::<String>()
    });
    Ok(())
}
