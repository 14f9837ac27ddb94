//! Applies the changes of placeholders, and matches them with the tables in this node's data groups.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::{GroupId, GroupSlot, SchemaChange, TableId};

use crate::directory::encoding::{Located, PARTITIONS, database_number, group_of_placeholder};
use crate::directory::eventual::EventualPartition;
use crate::directory::opened::OpenedTable;
use crate::directory::partitions::{PartitionLayout, Partitioned};
use crate::directory::{DirectoryWriter, Entry, Placeholder};
use crate::schema::Schema;
use crate::table::Table;

impl DirectoryWriter<'_> {
    /// Records a newly opened table of the main group if it is a placeholder. Returns whether it is one.
    pub(super) fn note_placeholder(&mut self, id: TableId, definition: &[u8]) -> bool {
        let Some((schema, Some(group))) = self.take_place(id, id, definition) else { return false };
        let name = schema.name().to_owned();
        self.set_reserved(&name, false);
        if let Some(number) = database_number(&name)
            && let Err(occupied) = self.local.give_up_database(self.local.database(number))
        {
            tracing::error!(
                table = name,
                ?occupied,
                "this node has local keys in a database that the cluster replicates"
            );
        }
        if group == GroupId::EVENTUAL {
            self.open_eventual(id, &schema);
        }
        if group == PARTITIONS {
            self.give_way_to_partitions(&name);
        }
        self.follow_goal(id, &schema);
        if !self.take_in_opened(&name, group) {
            if let Some(own) =
                self.handle_here(&name).filter(|own| own.is_numbered() && !own.is_shared()).cloned()
            {
                // The clients of the local database continue on the replicated one.
                self.close_feed(own.id());
                self.afterwards(move || own.end_sessions());
            }
            // Wake tasks that are waiting for the table.
            self.notify_watchers();
        }
        true
    }

    /// Records a table's new location after its ID in the main group changed from `old` to `new`. Returns the
    /// schema and the table's data group, which is `None` for the main group. The whole result is `None` if
    /// the table was in the main group and stays there.
    pub(super) fn take_place(
        &mut self,
        old: TableId,
        new: TableId,
        definition: &[u8],
    ) -> Option<(Schema, Option<GroupId>)> {
        let Located { schema, mut group, partition_layout, replicas, .. } =
            serde_json::from_slice::<Located<Schema>>(definition).ok()?;
        let name = schema.name();
        if group == GroupId::MAIN {
            (self.placeholder_named(name) == Some(old)).then(|| self.set_placeholder(name, None, None))?;
            return Some((schema, None));
        }
        let layout =
            partition_layout.or_else(|| PartitionLayout::of(&schema, None)).filter(|_| group == PARTITIONS);
        if !replicas.is_empty() {
            group = group_of_placeholder(new);
            let partition = EventualPartition {
                replicas,
                schema: schema.clone(),
                placeholder: new,
                definition: definition.to_vec(),
            };
            self.eventual.insert(group, Arc::new(partition));
        }
        let partitions = layout.map(|layout| Partitioned::new(name, layout, new));
        self.set_placeholder(name, Some(Placeholder { group, id: new }), partitions);
        self.shared.has_placeholders.store(true, Ordering::SeqCst);
        let known = self.entries.get(name).and_then(|entry| entry.remote.clone());
        if let Some(known) = &known
            && let Some(remote) = &known.remote
        {
            // Each layout has its own handle.
            let is_repartitioned = group == PARTITIONS && old != new;
            if remote.partitions.is_some() == (group == PARTITIONS) && !is_repartitioned {
                remote.set_group(group);
            } else {
                self.renew_remote(name, known);
            }
        }
        Some((schema, Some(group)))
    }

    /// Sets or removes the placeholder of a name.
    pub(super) fn set_placeholder(
        &mut self,
        name: &str,
        new: Option<Placeholder>,
        partitions: Option<Partitioned>,
    ) {
        debug_assert!(
            new.is_none_or(|new| new.group != GroupId::MAIN),
            "a table of the main group has no placeholder"
        );
        self.update(name, |entry| (entry.placeholder, entry.partitions) = (new, partitions.map(Arc::new)));
    }

    /// Removes a table after its placeholder was dropped in the main group.
    ///
    /// This must not propose anything to a data group. The node may be replaying an old entry, and the name
    /// may belong to a newer table by now.
    pub(super) fn forget_placeholder(&mut self, id: TableId) {
        let placeholder = self.placeholders().find(|(_, of)| of.id == id);
        let Some(name) = placeholder.map(|(name, _)| name.clone()) else { return };
        self.eventual.remove(&group_of_placeholder(id));
        let Entry { replica, remote, .. } = self.update(&name, std::mem::take);
        remote.iter().for_each(|remote| remote.mark_dropped());
        let Some(table) = replica else { return };
        if !table.is_shared() {
            return self.set_replica(&name, Some(table));
        }
        if table.id().is_in(GroupId::EVENTUAL) {
            // This deletes only the replica on this node.
            drop(table.replica().change_schema(&SchemaChange::Drop { table: table.id() }));
        }
        table.mark_dropped();
        self.close_feed(table.id());
    }

    /// Applies the schema of a placeholder that has opened or changed to this node's handle and eventual replicas.
    pub(super) fn follow_goal(&self, placeholder: TableId, goal: &Schema) {
        if self.goal_placeholder(goal.name()) != Some(placeholder) {
            return;
        }
        if goal.is_eventual() {
            self.follow_eventual_goal(goal);
        }
        let remote = self.entries.get(goal.name()).and_then(|entry| entry.remote.clone());
        let Some(table) = remote.filter(|table| table.id() == placeholder) else { return };
        // Start from the handle's schema, which knows the table's Rust type.
        let schema = table.schema().with_attributes_of(goal).with_settings(goal.settings(), goal.version());
        let schema = schema.unwrap_or_else(|_| goal.clone());
        if schema.arity() == table.schema().arity() {
            table.set_schema(schema);
        } else {
            table.renew_schema(schema, 0);
        }
    }

    /// Adds this node's replica of a table to the directory, now that its placeholder refers to `group`.
    /// Returns `false` if the replica does not have the table yet.
    pub(super) fn take_in_opened(&mut self, name: &str, group: GroupId) -> bool {
        let Some(id) = self.referenced_table(group, name) else { return false };
        let groups = self.groups.clone();
        let found = groups.iter().find_map(|group| Some((group, group.store().copy(id).ok()?)));
        let Some((replica, copy)) = found else { return false };
        let is_shown = |table: &Arc<Table>| table.has_rows_in(&copy) && !table.is_dropped();
        if self.is_hidden(&copy) || self.handle_here(name).is_some_and(is_shown) {
            self.notify_watchers();
            return true;
        }
        let Ok(schema) = serde_json::from_slice(&copy.definition()) else { return false };
        self.take_in(replica.store(), copy, schema);
        true
    }

    /// Records a table that has opened in a data group. Returns whether its placeholder refers to it.
    pub(super) fn note_opened(&mut self, name: &str, id: TableId, placeholder: Option<TableId>) -> bool {
        // The placement may already list the next group in this slot, but this node has only one replica in it.
        let here =
            self.router.cluster().and_then(|of| of.groups_here().into_iter().find(|group| id.is_in(*group)));
        let group = here.or(id.slot().map(GroupSlot::first_group)).unwrap_or(GroupId::MAIN);
        self.opened.insert((group, name.to_owned()), OpenedTable { id, placeholder });
        self.referenced_table(group, name).is_some()
    }

    pub(super) fn forget_opened(&mut self, is_gone: impl Fn(TableId) -> bool) {
        let gone = self.opened.iter().filter(|(_, table)| is_gone(table.id)).map(|(place, _)| place.clone());
        for place in Vec::from_iter(gone) {
            self.opened.remove(&place);
        }
    }
}
