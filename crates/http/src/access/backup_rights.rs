//! Applies a caller's table rights to backups and their jobs.
//!
//! Invariant: a restore reads only tables that its caller may read, and changes only tables that it may write.

use std::collections::VecDeque;
use std::sync::Arc;

use mnemon_backup::{Backups, Job, Mode, Moment, RestorePlan, Task, table_of_label};
use parking_lot::Mutex;
use serde_json::Value;

use super::{Caller, forbidden};
use crate::api;
use crate::guard::Refused;
use crate::monitored_node::MonitoredNode;

/// The number of jobs whose users are recorded. It exceeds the number of jobs whose results are stored.
const OWNERS_MAX: usize = 1_000;

/// The users who have started the latest jobs.
#[derive(Default)]
pub(crate) struct JobOwners(Mutex<VecDeque<(u64, String)>>);

impl JobOwners {
    pub(crate) fn record(&self, job: &Job, caller: &Caller) {
        let mut owners = self.0.lock();
        owners.push_front((job.id, caller.user.clone()));
        owners.truncate(OWNERS_MAX);
    }

    /// The job as the caller may see it. A caller with limited rights sees only its own jobs and tables.
    pub(crate) fn limit(&self, node: &dyn MonitoredNode, caller: &Caller, mut job: Job) -> Option<Job> {
        let rights = caller.rights(node);
        if rights.reads_all() {
            return Some(job);
        }
        let lists: Vec<&mut Value> = match &mut job.result {
            Some(Value::Object(fields)) => fields.values_mut().collect(),
            other => other.iter_mut().collect(),
        };
        // Every list in a result has one entry per table: its label, alone, as the first element, or as `name`.
        for list in lists.into_iter().filter_map(Value::as_array_mut) {
            list.retain(|entry| {
                let label = entry.get("name").or_else(|| entry.get(0)).unwrap_or(entry).as_str();
                label.is_some_and(|label| rights.reads(table_of_label(label)))
            });
        }
        let is_own = self.0.lock().iter().any(|(id, user)| *id == job.id && *user == caller.user);
        is_own.then_some(job)
    }
}

/// The labels of a backup's tables, if a node has the backup and can read its header.
async fn labels_of(backups: &Arc<Backups>, name: &str) -> Option<Vec<String>> {
    let find = |all: Vec<api::Backup>| all.into_iter().find(|backup| backup.name == name);
    let found = match find(backups.describe().await.unwrap_or_default()) {
        None => find(backups.describe_on_other_nodes().await),
        here => here,
    };
    found.filter(|backup| backup.failure.is_none()).map(|backup| backup.tables)
}

impl Caller {
    fn has_all_tables(&self, node: &dyn MonitoredNode) -> bool {
        node.may_read_all(&self.user) && node.may_write_all(&self.user)
    }

    fn may_restore(&self, node: &dyn MonitoredNode, label: &str) -> bool {
        let (rights, table) = (self.rights(node), table_of_label(label));
        rights.reads(table) && rights.writes(table)
    }

    /// Removes the tables that the caller may not read from a list, and the backups that then have none.
    pub(crate) fn limit_backups(&self, node: &dyn MonitoredNode, list: &mut api::BackupList) {
        let rights = self.rights(node);
        rights.limit_text(&mut list.running);
        list.backups.retain_mut(|backup| {
            backup.tables.retain(|label| rights.reads(table_of_label(label)));
            backup.missing.retain(|label| rights.reads(table_of_label(label)));
            rights.reads_all() || !backup.tables.is_empty()
        });
    }

    /// Checks that the caller may delete a backup, which requires the rights to restore all of it.
    ///
    /// # Errors
    /// 403.
    pub(crate) async fn check_delete(
        &self,
        node: &dyn MonitoredNode,
        backups: &Arc<Backups>,
        name: &str,
    ) -> Result<(), Refused> {
        let are_restorable = |labels: Vec<String>| labels.iter().all(|label| self.may_restore(node, label));
        if self.has_all_tables(node) || labels_of(backups, name).await.is_some_and(are_restorable) {
            return Ok(());
        }
        Err(self.lacks_tables(name, "ask a user who has rw:*"))
    }

    /// Checks that the caller may run a task. For a caller with limited rights, the task then names each of its tables,
    /// so that it reaches no other even if the file is replaced.
    ///
    /// # Errors
    /// 403.
    pub(crate) async fn admit_task(
        &self,
        node: &dyn MonitoredNode,
        backups: &Arc<Backups>,
        task: &mut Task,
    ) -> Result<(), Refused> {
        let is_preview = matches!(task, Task::Preview(..));
        if self.has_all_tables(node) || is_preview && node.may_read_all(&self.user) {
            return Ok(());
        }
        let (name, plan) = match task {
            Task::Restore(name, plan) | Task::RestoreAtNextStart(name, plan) | Task::Preview(name, plan) => {
                (name.as_str(), plan)
            }
            Task::RestoreAs(_, renaming) => {
                self.check_read(node, table_of_label(&renaming.table))?;
                return self.check_write(node, &renaming.name);
            }
            // An error lists the periods of tables.
            Task::CreateAt(Moment { tables: Some(tables), .. }) => {
                return tables.iter().try_for_each(|table| self.check_read(node, table));
            }
            Task::CreateAt(_) if !node.may_read_all(&self.user) => {
                return Err(forbidden(format!("user {} may not read all tables; select some", self.user)));
            }
            _ => return Ok(()),
        };
        let may_use = |label: &str| match is_preview {
            true => self.rights(node).reads(table_of_label(label)),
            false => self.may_restore(node, label),
        };
        let refusal = || self.lacks_tables(name, "select the tables to restore");
        if plan.default != Mode::Skip {
            let mut labels = labels_of(backups, name).await.ok_or_else(refusal)?;
            labels.retain(|label| !plan.tables.contains_key(label) && (!is_preview || may_use(label)));
            // A label with its node would also confirm that the table may replace one of another node.
            let mut named = RestorePlan::only(labels.iter().map(|label| table_of_label(label)), plan.default);
            named.tables.append(&mut plan.tables);
            *plan = named;
        }
        let is_allowed = plan.tables.iter().all(|(label, mode)| *mode == Mode::Skip || may_use(label));
        if is_allowed { Ok(()) } else { Err(refusal()) }
    }

    fn lacks_tables(&self, backup: &str, cure: &str) -> Refused {
        let user = &self.user;
        forbidden(format!(
            "user {user} may not read and write all affected tables of the backup {backup:?}; {cure}"
        ))
    }
}
