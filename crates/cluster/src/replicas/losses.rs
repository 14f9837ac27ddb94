//! Records lost data in the main group, and reports it with the alarm `data_lost` until an operator acknowledges it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use mnemon_api::{Alarm, Failure, Severity};
use mnemon_disc::volume;
use mnemon_replica::{Loss, LossCause, MemberId, RaftReplica};
use mnemon_store::GroupId;
use mnemon_table::Catalog;
use mnemon_table::schema::Consistency;

use super::groups::{CHECK_INTERVAL, GroupController};
use super::replica_files::{create_marker, remove_files};
use crate::health::status::ClusterStatus;
use crate::membership::leaving::refused;

/// The number of tables that an alarm names.
const MAX_NAMED_TABLES: usize = 20;

/// The sorted names of the tables that these tables or partitions belong to.
pub(crate) fn whole_tables(catalog: &Catalog, parts: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    parts.into_iter().map(|part| catalog.directory().whole_of(&part).unwrap_or(&part).to_owned()).collect()
}

/// The cause for a RAM table that has lost all its copies.
pub(crate) fn loss_of_memory(copies: usize) -> LossCause {
    if copies > 1 { LossCause::Memory } else { LossCause::Cache }
}

/// Whether the remaining replicas of a group include a voter of every quorum, and so have every acknowledged write.
pub(super) fn has_every_write(
    voters: &[MemberId],
    is_one_of_two: bool,
    remains: impl Fn(MemberId) -> bool,
) -> bool {
    is_one_of_two || 2 * voters.iter().filter(|voter| remains(**voter)).count() > voters.len()
}

/// Records that tables or partitions have lost data, or may have. Call it before they serve again.
pub(crate) async fn record_loss(
    main: &RaftReplica,
    catalog: &Catalog,
    cause: LossCause,
    parts: impl IntoIterator<Item = String>,
) -> Result<(), String> {
    let tables = whole_tables(catalog, parts);
    if tables.is_empty() {
        return Ok(());
    }
    main.record_loss(cause, tables).await.map_err(|cause| cause.to_string())
}

/// Records that a node has gone without handing over its last writes to eventual tables.
pub(crate) async fn record_unconfirmed_writes(main: &RaftReplica, catalog: &Catalog) -> Result<(), String> {
    let mut tables = Vec::from_iter(
        catalog.directory().tables().iter().filter(|of| of.schema().is_eventual()).map(|of| of.name()),
    );
    let partitioned = catalog.directory().everything_partitioned().into_iter();
    tables.extend(
        partitioned
            .filter(|(_, of)| of.partition_layout.consistency == Consistency::Eventual)
            .map(|(name, _)| name),
    );
    record_loss(main, catalog, LossCause::Unconfirmed, tables).await
}

fn subject(loss: &Loss) -> String {
    format!("loss-{}", loss.id)
}

fn alarm(
    subject: String,
    severity: Severity,
    tables: &BTreeSet<String>,
    has_more: bool,
    what: &str,
) -> Alarm {
    let named = Vec::from_iter(tables.iter().take(MAX_NAMED_TABLES).map(String::as_str)).join(", ");
    let more = if has_more || tables.len() > MAX_NAMED_TABLES { ", …" } else { "" };
    Alarm {
        name: "data_lost".to_owned(),
        text: format!("{named}{more}: {what}"),
        cure: "Refill these tables or restore them from a backup, if necessary. Then acknowledge this alarm."
            .to_owned(),
        subject,
        severity,
        ..Alarm::default()
    }
}

impl GroupController {
    /// Like [`record_loss`], for all tables of a group.
    pub(super) async fn record_group_loss(
        &self,
        main: &RaftReplica,
        group: GroupId,
        cause: LossCause,
    ) -> Result<(), String> {
        record_loss(main, &self.catalog, cause, self.catalog.directory().tables_of_group(group)).await
    }

    /// Marks this node as running, and returns whether its previous run has ended with unconfirmed writes.
    pub(crate) async fn record_start(&self) -> bool {
        let marker = self.copies.running_marker();
        let has_crashed = volume::current().exists(&marker);
        if let Err(cause) = create_marker(marker).await {
            tracing::warn!(
                cause,
                "cannot mark this node as running; if it crashes, no alarm reports lost writes"
            );
        }
        has_crashed
    }

    /// Records the loss that the end of this node's previous run may have caused.
    pub(crate) async fn record_crash(&self, main: &RaftReplica) {
        while record_unconfirmed_writes(main, &self.catalog).await.is_err() && main.closed().is_none() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Removes the marker of [`Self::record_start`], unless an earlier crash may not have been recorded yet.
    pub(crate) async fn record_clean_stop(&self) {
        if self.peers.has_joined.load(Ordering::SeqCst) {
            // A marker that remains only causes a needless alarm.
            drop(remove_files(self.copies.running_marker()).await);
        }
    }

    pub(crate) fn loss_alarms(&self) -> Vec<Alarm> {
        let Some(main) = self.copies.get(GroupId::MAIN).map(|copy| copy.member) else { return Vec::new() };
        let mut alarms = Vec::new();
        for (cause, mut loss) in main.losses() {
            let (severity, what) = match cause {
                LossCause::Cache => {
                    (Severity::Warning, "rows were lost with the node that had their only copy, in RAM")
                }
                LossCause::Unconfirmed => {
                    (Severity::Warning, "a node has stopped with writes that no other node may have received")
                }
                LossCause::Memory => (
                    Severity::Critical,
                    "rows were lost, because all nodes that had them in RAM have stopped",
                ),
                LossCause::Rollback => (
                    Severity::Critical,
                    "acknowledged writes may be lost, because most of the current copies are gone",
                ),
                LossCause::Recovery => {
                    loss.tables = whole_tables(&self.catalog, self.catalog.directory().shared_names());
                    (
                        Severity::Critical,
                        "acknowledged writes may be lost, because the cluster was recovered without a quorum",
                    )
                }
            };
            alarms.push(alarm(subject(&loss), severity, &loss.tables, loss.has_more_tables, what));
        }
        // These tables stay unavailable until an operator acts, so their loss needs no record.
        let lost = Vec::from_iter(
            main.groups().borrow().iter().filter(|(_, of)| of.nodes.is_empty()).map(|(group, _)| *group),
        );
        let tables = whole_tables(
            &self.catalog,
            lost.into_iter().flat_map(|group| self.catalog.directory().tables_of_group(group)),
        );
        if !tables.is_empty() {
            let what = "all nodes that had some of their rows have been removed from the cluster";
            alarms.push(alarm("replicas".to_owned(), Severity::Critical, &tables, false, what));
        }
        alarms
    }
}

impl ClusterStatus {
    /// Deletes the record behind a `data_lost` alarm, and returns whether there was one.
    ///
    /// # Errors
    /// `NOQUORUM`.
    pub async fn acknowledge_loss(&self, alarm_subject: &str) -> Result<bool, Failure> {
        let main = self.present()?;
        let Some(loss) = main.losses().into_values().find(|loss| subject(loss) == alarm_subject) else {
            return Ok(false);
        };
        let acknowledged = main.acknowledge_loss(loss.id).await;
        acknowledged
            .map(|()| true)
            .map_err(|cause| refused("NOQUORUM", format!("cannot acknowledge the loss: {cause}")))
    }
}
