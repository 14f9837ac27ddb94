//! Takes snapshots of all tables, and loads whole tables.

pub(super) mod bulk_load;
pub(super) mod cut;
mod remote_pages;
pub(super) mod restored_layout;
pub(super) mod snapshot;
