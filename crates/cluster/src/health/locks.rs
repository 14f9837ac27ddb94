//! The alarm for rows that stay locked because the group that decides their transaction is unavailable.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_api::Alarm;
use mnemon_table::cross_group::LockedTable;
use mnemon_table::table_of_partition;

use super::Health;

const ALARM_AFTER: Duration = Duration::from_secs(10);

impl Health {
    /// One alarm per table, for its oldest lock.
    pub(super) fn lock_alarms(&self) -> Vec<Alarm> {
        let mut locks = LockedTable::older_than(&self.catalog, ALARM_AFTER);
        locks.sort_by_key(|lock| lock.age);
        let table_of = |name: &str| table_of_partition(name).unwrap_or(name).to_owned();
        let oldest = BTreeMap::from_iter(locks.into_iter().map(|lock| (table_of(&lock.name), lock)));
        let alarms = oldest.into_iter().map(|(table, LockedTable { primary, age, .. })| {
            let nodes = self.copies.names_of(&self.controller.nodes_of(primary).unwrap_or_default()).join(", ");
            Alarm {
                name: "rows_locked".to_owned(),
                text: format!(
                    "rows of {table} are locked by a transaction that waits for group {primary} on {nodes}, so \
                     requests for these rows fail"
                ),
                subject: table,
                since_s: Some(age.as_secs()),
                cure: "Start or reconnect the nodes of that group. If they are gone for good, forget them.".to_owned(),
                ..Alarm::default()
            }
        });
        alarms.collect()
    }
}
