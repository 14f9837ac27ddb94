//! The example service.

#[path = "../../../examples/service/app.rs"]
pub(super) mod app;
#[path = "../../../examples/service/records.rs"]
mod records;
