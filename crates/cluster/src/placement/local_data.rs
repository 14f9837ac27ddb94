//! Reports the data that only this node has, unless it was declared local.

use mnemon_api::{Alarm, Failure, Leave};
use mnemon_table::database_number;
use mnemon_table::schema::Placement;

use super::default_copies::stored;
use crate::health::conditions::table_list;
use crate::health::status::ClusterStatus;
use crate::membership::leaving::refused;

impl ClusterStatus {
    /// The alarm of a cluster without a default placement, and of a node whose local data came after the choice of one.
    pub(crate) fn local_data_alarm(&self) -> Option<Alarm> {
        let main = self.present().ok().filter(|_| self.controller.default_copies.is_none())?;
        let (text, cure) = match main.default_copies() {
            None => (
                "this cluster has no default placement, so new tables and the databases that were not placed are \
                 local: each node has its own data in them"
                    .to_owned(),
                "Choose all to replicate new tables and the empty databases, or local to keep them on each node:",
            ),
            Some(choice) if choice.last_member < main.membership().member => {
                stored(&main).filter(|default| *default != Placement::Local)?;
                let tables = self.local_tables(|name, rows| rows > 0 || database_number(name).is_none())?;
                (
                    format!("only this node has {tables}, so the other nodes cannot see or replace that data"),
                    "On this node, run `T.PLACE NAME COPIES all` to replicate a table, or `T.PLACE NAME COPIES local` \
                     to keep it (in Rust, `Node::place_table`). To keep all local data, confirm the cluster's default:",
                )
            }
            Some(_) => return None,
        };
        Some(Alarm {
            name: "local_data".to_owned(),
            text,
            cure: cure.to_owned(),
            command: format!("mnemon ctl default-copies {}", stored(&main).unwrap_or(Placement::All)),
            ..Alarm::default()
        })
    }

    /// Refuses a leave that would take rows out of the cluster, unless the request accepts that.
    pub(crate) fn check_no_local_rows(&self, request: Leave) -> Result<(), Failure> {
        let Some(tables) = self.local_tables(|_, rows| rows > 0 && !request.accept_data_loss) else {
            return Ok(());
        };
        let message = format!(
            "cannot leave the cluster, because only this node has the rows of {tables}; replicate each with \
             `T.PLACE NAME COPIES all` on this node, or leave without them with `mnemon ctl leave --accept-data-loss` \
             (in Rust, `Node::place_table` or `Node::leave_accepting_data_loss`)"
        );
        Err(refused("LOCALDATA", message))
    }

    /// Lists the undeclared local tables that `is_listed` selects by name and size, if there are any.
    fn local_tables(&self, is_listed: impl Fn(&str, usize) -> bool) -> Option<String> {
        let tables = self.catalog.directory().undeclared_local_tables().into_iter();
        let names =
            Vec::from_iter(tables.filter(|(name, rows)| is_listed(name, *rows)).map(|(name, _)| name));
        (!names.is_empty()).then(|| table_list(&names))
    }
}
