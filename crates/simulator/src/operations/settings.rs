//! Operations that change a table's indexes, TTL or bounds.
//!
//! The TTL and the bounds are too large to remove a row, so the model of the table is unaffected. The access mode
//! is not changed, because the invariants treat a read-only table as an outage.

use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::{Done, command};
use crate::cluster::Cluster;

/// The lowest TTL, about 30 years.
const MIN_TTL_MS: u64 = 1_000_000_000_000;
const MIN_ENTRIES: u64 = 1_000_000;

/// A change that rewrites no rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// `T.ADDINDEX`
    AddIndex,
    /// `T.DELINDEX`, after `T.ADDINDEX` in case the table has no index.
    DropIndex,
    /// `T.TTL`
    TimeToLive,
    /// `T.BOUNDS`
    Bounds,
}

impl Setting {
    pub(crate) const ALL: [Self; 4] = [Self::AddIndex, Self::DropIndex, Self::TimeToLive, Self::Bounds];
}

pub(super) async fn change(cluster: &Rc<Cluster>, name: &str, setting: Setting, via: usize) -> Done {
    let send = async |text: String| command(cluster, via, None, &text).await;
    match setting {
        Setting::AddIndex => send(format!("T.ADDINDEX {name} n")).await,
        Setting::DropIndex => {
            drop(send(format!("T.ADDINDEX {name} n")).await);
            send(format!("T.DELINDEX {name} n")).await
        }
        Setting::TimeToLive => {
            send(format!("T.TTL {name} {}", MIN_TTL_MS + cluster.history.new_value())).await
        }
        Setting::Bounds => {
            send(format!("T.BOUNDS {name} MAXENTRIES {}", MIN_ENTRIES + cluster.history.new_value())).await
        }
    }
}
