//! Applies the changes of the tables in a group's store: their opening, replacement and removal.

use std::sync::Arc;

use mnemon_store::{GroupId, SchemaChange, Store, TableId};

use crate::directory::DirectoryWriter;
use crate::directory::encoding::{Located, StoredDefinition, aside};
use crate::error::describe_stored_table;
use crate::schema::Schema;
use crate::table::Table;

impl DirectoryWriter<'_> {
    /// Updates the directory to match a table in a group's store.
    pub(super) fn follow(&mut self, store: &Store, id: TableId) {
        let known = self.handles_with(id).find(|table| std::ptr::eq(table.store(), store)).cloned();
        debug_assert_eq!(
            self.handles_with(id).count(),
            self.handles().filter(|table| table.id() == id).count()
        );
        let Ok(copy) = store.copy(id) else { return self.follow_drop(store, id, known) };
        if copy.definition().is_empty() {
            return;
        }
        let Located { schema, placeholder, .. } = match serde_json::from_slice::<Located<Schema>>(
            &copy.definition(),
        ) {
            Ok(located) => located,
            Err(cause) => {
                let subject = describe_stored_table(id, &copy.definition());
                tracing::error!(table = id.0, %cause, "this version of Mnemon cannot read the replicated schema of {subject}");
                return;
            }
        };
        let is_named = self.groups.is_main(store) || self.note_opened(schema.name(), id, placeholder);
        // A database that moves back to a group has its old ID, so the existing handle may still refer to the
        // dropped rows. Ignore such a handle.
        match known.filter(|table| table.is_in_store() && !table.is_dropped()) {
            // A Raft snapshot has replaced the table's rows with those of a later move into this group.
            Some(table) if !is_named => self.hide(store, &table),
            Some(table) if **table.schema() == schema => {}
            Some(table) => table.set_schema(schema),
            None if self.groups.is_main(store) && self.note_placeholder(id, &copy.definition()) => {}
            None if is_named && !self.is_hidden(&copy) => self.take_in(store, copy, schema),
            None => {}
        }
    }

    fn follow_drop(&mut self, store: &Store, id: TableId, known: Option<Arc<Table>>) {
        if self.groups.is_main(store) {
            self.forget_placeholder(id);
        } else {
            self.forget_opened(|opened| opened == id);
        }
        // Notify watchers even without a local replica, since local programs may have used the table
        // remotely.
        self.notify_watchers();
        if let Some(dropped) = known {
            self.hide(store, &dropped);
        }
    }

    /// Stops serving a table whose rows are gone from this store.
    fn hide(&mut self, store: &Store, table: &Arc<Table>) {
        let name = table.name();
        if !self.groups.is_main(store) && !table.is_numbered() && self.group_of(&name).is_some() {
            // This node lags behind the main group, which will report whether the table was moved or dropped.
            return self.let_go(table);
        }
        table.mark_dropped();
        self.set_replica(&name, None);
        self.close_feed(table.id());
    }

    /// Redirects all users of a replicated table to its replacement.
    pub(super) fn follow_replacement(&mut self, store: &Store, old: TableId, new: TableId) {
        if self.groups.is_main(store) && self.follow_to_group(store, old, new) {
            return;
        }
        let Some(own) = self.tables().into_iter().find(|table| table.id() == old) else {
            // The placeholder has not opened on this node yet.
            self.forget_opened(|opened| opened == old);
            return self.follow(store, new);
        };
        let Some((group, copy)) = self.groups.of_store(store).zip(store.copy(new).ok()) else { return };
        if self.groups.is_main(store) {
            self.end_aside(&own.name());
        } else {
            let stored = StoredDefinition::parse(new, copy.definition()).ok();
            self.note_opened(&own.name(), new, stored.and_then(|stored| stored.placeholder()));
            // The main group may already have reserved a move, which must stay marked.
            self.set_reserved(&aside(&own.name()), false);
        }
        match serde_json::from_slice::<Schema>(&copy.definition()) {
            Ok(schema) => {
                let next = Table::after(&own, schema, copy, group);
                next.begin_layout_of_copy();
                self.shared.moved.expect_move(&own);
                self.lead_on(&own.name(), &own, &next);
            }
            Err(cause) => {
                tracing::error!(table = own.name(), %cause, "this version of Mnemon cannot read the schema of a replicated table");
            }
        }
    }

    /// Applies a table's move to another group. Returns `false` if the replacement was only a transformation.
    fn follow_to_group(&mut self, main: &Store, old: TableId, new: TableId) -> bool {
        let Ok(copy) = main.copy(new) else { return false };
        let Some((schema, place)) = self.take_place(old, new, &copy.definition()) else { return false };
        let name = schema.name().to_owned();
        match place {
            None => self.take_in(main, copy, schema),
            Some(GroupId::EVENTUAL) => self.open_eventual(new, &schema),
            Some(group) if self.take_in_opened(&name, group) => {}
            Some(_) => {
                // The table is now stored only on other nodes.
                if let Some(known) = self.handle_here(&name).filter(|known| known.is_shared()).cloned() {
                    self.shared.moved.retire_later(&known);
                    if known.is_numbered() {
                        let id = known.id();
                        self.afterwards(move || known.mark_dropped());
                        self.close_feed(id);
                    } else {
                        self.let_go(&known);
                    }
                }
            }
        }

        self.end_aside(&name);
        true
    }

    /// Redirects all users of a local table to the partitions that now hold its rows.
    pub(super) fn give_way_to_partitions(&mut self, name: &str) {
        let own = self.user_replica(name).cloned();
        let Some(own) = own.filter(|own| own.is_given_up()) else {
            return;
        };
        let id = own.id();
        self.shared.moved.retire_later(&own);
        self.let_go(&own);
        if let Some(Err(cause)) = self.local.replica.change_schema(&SchemaChange::Drop { table: id }).ready()
        {
            tracing::warn!(table = name, %cause, "could not delete the local rows of a table that is now partitioned; they stay on disk until the node restarts");
        }
    }

    /// Releases the temporary name after the replacement table has taken over.
    fn end_aside(&mut self, name: &str) {
        self.set_reserved(&aside(name), false);
        self.being_replaced.remove(name);
        self.end_move(name);
    }
}
