//! Budgets file descriptors. Each client uses one, and enough must remain for the data directory, HTTP and
//! other nodes.

use mnemon_node::NodeBuilder;

use crate::arguments::{ListenAddress, Settings};

/// Descriptors reserved for the node itself, but at most half of the limit.
const RESERVE: usize = 512;
/// The maximum number of line protocol clients, if there are enough descriptors.
const LINE_CLIENTS: usize = 1_024;

/// Raises the open file limit to its maximum, and caps the number of clients to fit it.
pub(crate) fn apply_limit(node: NodeBuilder, settings: &Settings) -> NodeBuilder {
    let limit = match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
        Err(cause) => {
            tracing::warn!(%cause, "cannot read or raise the open file limit");
            return node;
        }
    };
    let (for_resp, for_line) = shares(limit, matches!(settings.line, ListenAddress::At(_)));
    let mut bounds = settings.clients.bounds();
    bounds.client_descriptors = for_resp;
    if bounds.max_clients > for_resp {
        tracing::warn!(
            limit,
            wanted = bounds.max_clients,
            max_clients = for_resp,
            "max_clients was lowered to fit the limit of open files; raise `ulimit -n` to allow more"
        );
        bounds.max_clients = for_resp;
    }
    node.bounds(bounds).line_max_clients(for_line)
}

/// The descriptors available to Redis clients and to line protocol clients.
fn shares(limit: usize, serves_lines: bool) -> (usize, usize) {
    let spare = limit - RESERVE.min(limit / 2);
    let for_line = if serves_lines { LINE_CLIENTS.min(spare / 2) } else { 0 };
    (spare - for_line, for_line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_of_both_protocols_leave_the_reserve() {
        assert_eq!([shares(1_024, false), shares(1_024, true)], [(512, 0), (256, 256)]);
        assert_eq!([shares(256, false), shares(11_536, true)], [(128, 0), (10_000, 1_024)]);
    }
}
