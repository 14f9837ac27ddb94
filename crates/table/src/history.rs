//! Reads the recent changes of a table from any node: as a feed, as the versions of a key, or as the rows of an earlier
//! moment. `docs/internals/history.md` explains the design.
//!
//! Invariant: a reader gets each change after its cursor once and in order, or `HistoryLost`. It keeps no state on any
//! replica, so it continues through failovers and moves.

mod alarms;
mod consumer;
mod cursor;
mod feed;
mod past;
mod period;
mod questions;
mod setting;

use std::sync::Arc;

use crate::catalog::Catalog;
use crate::directory::DATABASE_NAMES;
use crate::schema::Schema;
use crate::table::Table;

pub use mnemon_store::history::{Change, HistoryLimits, Position};
pub use mnemon_store::{Cause, Row, Stamp};

pub use alarms::HistoryAlarms;
pub use consumer::{Consumer, ConsumerStatus, Keeping};
pub use cursor::Cursor;
pub use feed::{Batch, DEFAULT_BATCH, changes_until, read, read_waiting, settle};
pub use past::{PastRows, versions};
pub use period::{Period, time_text};
pub(crate) use questions::{Question, answer, apply_step, ask, encode};
pub use setting::{DEFAULT_LIMITS, has_setting, limits_of};
pub(crate) use setting::{
    HistorySetting, apply_setting, check_setting, follow_setting, share_of_setting, with_limits,
};

/// The tables and databases that keep history, by name.
#[must_use]
pub fn tables(catalog: &Catalog) -> Vec<Arc<Table>> {
    let directory = catalog.directory();
    let is_used =
        |(number, _): &(usize, &&str)| directory.database_setting(*number, Schema::history).is_some();
    let databases = DATABASE_NAMES.iter().enumerate().filter(is_used).map(|(_, name)| (*name).to_owned());
    let all = databases.chain(directory.table_names()).filter_map(|name| catalog.get(&name).ok());
    all.filter(|table| limits_of(table).is_some()).collect()
}
