//! The placements on which a test runs, as seen from node `n2` of a cluster.

use mnemon::{Consistency, Node, Placement, TableBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::remote::on;

pub(crate) const STRONG: [&str; 4] = ["all", "ram", "remote", "partitioned"];
pub(crate) const EVENTUAL: [&str; 2] = ["eventual", "eventual_partitioned"];

/// Defines the table that is named after its placement.
pub(crate) fn define<T: Serialize + DeserializeOwned>(node: &Node, placement: &str) -> TableBuilder<T> {
    let (table, one) = (node.open_or_create(placement), Placement::Count(1));
    match placement {
        "local" => table.copies(Placement::Local),
        "all" => table.copies(Placement::All),
        "ram" => table.copies(Placement::All).ram(),
        "remote" => table.copies(on(&["n1"])),
        "partitioned" => table.partitioned(2).copies(one),
        "eventual" => table.consistency(Consistency::Eventual),
        "eventual_partitioned" => table.consistency(Consistency::Eventual).partitioned(2).copies(one),
        other => panic!("unknown placement {other}"),
    }
}
