//! Changes a table's settings on behalf of a program's definition, together with its
//! [history](crate::schema::DefinitionHistory).
//!
//! A change takes effect only if the settings are still those that the definition was compared with, so it cannot undo
//! a concurrent change by an operator or by another program.

use mnemon_control::FormatLevel;

use super::settings::{Bound, alter};
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::remote::Alteration;
use crate::schema::Schema;

/// The operations that opening a table with a definition needs.
#[derive(Clone, Copy, Debug)]
pub struct Definitions<'a> {
    admin: &'a Admin,
}

impl<'a> Definitions<'a> {
    pub(crate) fn new(admin: &'a Admin) -> Self {
        Self { admin }
    }

    /// Whether schemas may store a history. A new cluster is first raised to the format level that it needs.
    pub async fn has_histories(self) -> bool {
        Box::pin(self.admin.router.require_level(FormatLevel::SAFE_DEFAULTS)).await.is_ok()
    }

    /// A table's schema, including all changes that were acknowledged before this call.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`, `Transforming`.
    pub fn current_schema(self, name: &'a str) -> Boxed<'a, Schema> {
        Box::pin(async move {
            let admin = self.admin;
            if admin.directory().has_goal(name) {
                admin.groups().main(name)?.read().await?;
                let goal = admin.directory().goal(name);
                return Ok(goal.ok_or_else(|| TableError::Transforming(name.to_owned()))?.schema().clone());
            }
            let table = admin.directory.get(name)?.newest_handle();
            Ok(admin.current_schema(&table).await?.0)
        })
    }

    /// Gives the table whose schema is `old` the history, access mode, time to live and bounds of `new`, in one step.
    /// A cluster that stores no histories changes them one at a time, and unconditionally.
    ///
    /// # Errors
    /// Nothing was changed after these: `Conflict` if the table's settings or history are not those of `old`;
    /// `Transforming` while the table has a job, which a new schema would interrupt; `Protected`.
    pub fn change(self, old: &'a Schema, new: &'a Schema) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (admin, name) = (self.admin, old.name());
            if old.configuration() == new.configuration() {
                return Ok(());
            }
            if admin.job_of(name).is_some() {
                return Err(TableError::Transforming(name.to_owned()));
            }
            if admin.router.has_level(FormatLevel::SAFE_DEFAULTS) {
                let (old, new) = (Box::new(old.configuration()), Box::new(new.configuration()));
                return alter(admin, name, Alteration::Configuration { old, new }).await;
            }
            if old.ttl_ms() != new.ttl_ms() {
                admin.change_table_ttl(name, new.ttl_ms()).await?;
            }
            if (old.max_entries(), old.max_bytes()) != (new.max_entries(), new.max_bytes()) {
                let bounds = [Bound::Entries(new.max_entries()), Bound::Bytes(new.max_bytes())];
                admin.change_table_bounds(name, &bounds).await?;
            }
            if old.access() != new.access() {
                admin.change_table_access_mode(name, new.access()).await?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;

    #[tokio::test]
    async fn a_definition_does_not_undo_a_change_that_it_has_not_seen() {
        let catalog = Catalog::local(Box::new(SystemClock));
        catalog.admin().create(Schema::builder("t").max_entries(10).build().unwrap()).await.unwrap();
        let seen = catalog.definitions().current_schema("t").await.unwrap();
        catalog.admin().change_table_bounds("t", &[Bound::Entries(Some(1_000))]).await.unwrap();
        let wanted = seen.alter().max_entries(20).build().unwrap();
        assert_eq!(catalog.definitions().change(&seen, &wanted).await, Err(TableError::Conflict));
        assert_eq!(catalog.get("t").unwrap().schema().max_entries(), Some(1_000));
    }
}
