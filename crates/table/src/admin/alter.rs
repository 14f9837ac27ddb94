//! Changes the schema, the indexes and the storage of a table.

pub(super) mod collations;
mod database_mark;
pub(super) mod definitions;
pub(super) mod dispatch;
pub(super) mod goal;
pub(super) mod indexes;
pub(super) mod partition_settings;
pub(super) mod record_change;
pub(super) mod settings;
pub(super) mod storage;
pub(super) mod transform;
