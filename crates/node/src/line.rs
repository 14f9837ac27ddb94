//! The line protocol's listener, if configured.

use mnemon_line::{Backing, LineConfig, LineServer};

use crate::config::LineSettings;
use crate::error::NodeError;
use crate::node::Base;

pub(crate) fn server(settings: LineSettings, base: &Base) -> Result<Option<LineServer>, NodeError> {
    let LineSettings { address, max_clients, tables, copies, partitions } = settings;
    let Some(addr) = address else { return Ok(None) };
    let backing = if tables { Backing::Table(base.catalog.clone()) } else { Backing::Process };
    let defaults = LineConfig::default();
    let max_clients = max_clients.unwrap_or(defaults.max_clients);
    let config = LineConfig { addr, backing, copies, partitions, max_clients, ..defaults };
    Ok(Some(LineServer::bind(&base.system, config)?))
}
