//! Settings for the line protocol server and its buckets.

use std::net::SocketAddr;

use mnemon_table::schema::Placement;

use super::NodeBuilder;
use super::checking::Checked;

#[derive(Default)]
pub(crate) struct LineSettings {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) max_clients: Option<usize>,
    /// Whether buckets are stored in tables instead of in processes.
    pub(crate) tables: bool,
    pub(crate) copies: Option<Placement>,
    pub(crate) partitions: Option<u32>,
}

impl LineSettings {
    pub(super) fn check(&self, is_in_cluster: bool) -> Checked {
        if !is_in_cluster && !matches!(self.copies, None | Some(Placement::Local)) {
            let cause = "only cluster nodes can replicate tables; set `cluster` to this node's address";
            return Err(("line_copies", cause.to_owned()));
        }
        if self.partitions.is_some() && !matches!(self.copies, Some(Placement::Count(_))) {
            let cause =
                "partitioning requires a replica count; set `line_copies` to the copies per partition";
            return Err(("line_partitions", cause.to_owned()));
        }
        Ok(())
    }
}

impl NodeBuilder {
    /// Serves the line protocol on this address. Port 0 selects a free port. The protocol has no
    /// authentication, so use a loopback address unless the network is trusted. Default: no server.
    #[must_use]
    pub fn line(mut self, address: SocketAddr) -> Self {
        self.servers.lines.address = Some(address);
        self
    }

    /// Stores the line protocol's buckets in tables named `line.NAME`, so that they outlive the server's
    /// processes. Default: each bucket is held by a process.
    #[must_use]
    pub fn line_tables(mut self, on: bool) -> Self {
        self.servers.lines.tables = on;
        self
    }

    /// Placement of the bucket tables. Default: the node's default placement.
    #[must_use]
    pub fn line_copies(mut self, placement: Placement) -> Self {
        self.servers.lines.copies = Some(placement);
        self
    }

    /// Splits each bucket table into this many partitions, each with `line_copies` replicas. Default: not
    /// partitioned.
    #[must_use]
    pub fn line_partitions(mut self, partitions: u32) -> Self {
        self.servers.lines.partitions = Some(partitions);
        self
    }

    /// Maximum number of concurrent line protocol clients. Default: 1,024.
    #[must_use]
    pub fn line_max_clients(mut self, clients: usize) -> Self {
        self.servers.lines.max_clients = Some(clients);
        self
    }
}
