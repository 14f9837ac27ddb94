//! The routing of a cluster-aware client: which node serves which keys, according to `CLUSTER NODES`.

use std::ops::RangeInclusive;

use mnemon_table::slot;

use super::trio::JOIN_TIMEOUT;
use super::writers::{KEYS, Target};
use crate::client::Client;
use crate::clock::Deadline;
use crate::error::Error;

/// The port of each node that serves slots, with its slots, in port order.
type SlotMap = Vec<(u16, Vec<RangeInclusive<u16>>)>;

/// Divides the keys among the nodes at `ports`. Waits until all of them report the same slot map and it
/// assigns keys to each of them, which takes a moment in a new cluster.
pub(super) fn targets(ports: &[u16]) -> Result<Vec<Target>, Error> {
    let read = |port: &u16| Client::connect(*port)?.ask_bulk(&["CLUSTER", "NODES"]);
    let mut replies = Vec::new();
    let targets = Deadline::after(JOIN_TIMEOUT).wait_for(|| {
        replies = ports.iter().map(|port| read(port).unwrap_or_else(|error| error.to_string())).collect();
        Ok::<_, Error>(agreed(&replies).and_then(|map| divide(&map)))
    })?;
    targets.ok_or_else(|| {
        Error::Embedded(format!("the nodes did not agree on a complete slot map in time: {replies:?}"))
    })
}

/// The slot map in the replies of all nodes, if it is the same in each and has one entry per node.
fn agreed(replies: &[String]) -> Option<SlotMap> {
    let mut maps = replies.iter().map(String::as_str).map(parse);
    let first = maps.next()?;
    (first.len() == replies.len() && maps.all(|map| map == first)).then_some(first)
}

fn parse(nodes: &str) -> SlotMap {
    let mut map: SlotMap = nodes.lines().filter_map(parse_node).collect();
    map.sort_by_key(|(port, _)| *port);
    map
}

/// Parses `ID HOST:PORT@BUS FLAGS PRIMARY PING PONG EPOCH LINK SLOTS…`. Returns `None` for a node without slots.
fn parse_node(line: &str) -> Option<(u16, Vec<RangeInclusive<u16>>)> {
    let mut fields = line.split_ascii_whitespace();
    let (address, _) = fields.nth(1)?.split_once('@')?;
    let port: u16 = address.rsplit_once(':')?.1.parse().ok()?;
    let mut ranges: Vec<RangeInclusive<u16>> = Vec::new();
    for range in fields.skip(6) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        ranges.push(first.parse().ok()?..=last.parse().ok()?);
    }
    (!ranges.is_empty()).then_some((port, ranges))
}

/// The keys of each node. Returns `None` if a key has no node or a node has no key.
fn divide(map: &SlotMap) -> Option<Vec<Target>> {
    let mut keys = vec![Vec::new(); map.len()];
    for key in 0..KEYS {
        let slot = slot(format!("key:{key:012}").as_bytes());
        let node = map.iter().position(|(_, ranges)| ranges.iter().any(|range| range.contains(&slot)))?;
        keys[node].push(key);
    }
    map.iter()
        .zip(keys)
        .map(|((port, _), keys)| (!keys.is_empty()).then(|| Target { port: *port, keys: keys.into() }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "a 127.0.0.1:7001@0 myself,master - 0 0 1 connected 0-537 539-8191\n";
    const SECOND: &str = "b 127.0.0.1:7002@17002 master - 0 0 2 connected 538 8192-16383\n";
    const REPLICA: &str = "c 127.0.0.1:7003@17003 slave b 0 0 2 connected\n";

    #[test]
    fn each_key_is_assigned_to_the_primary_of_its_slot() {
        let map = agreed(&[[SECOND, REPLICA, FIRST].concat(), [FIRST, SECOND].concat()]).unwrap();
        let targets = divide(&map).unwrap();
        assert_eq!(targets.iter().map(|target| target.port).collect::<Vec<_>>(), [7001, 7002]);
        assert_eq!((targets[0].keys.len() + targets[1].keys.len()) as u64, KEYS);
        // Redis reports slot 538 for `key:000000000007`.
        assert!(targets[1].keys.contains(&7));
    }

    #[test]
    fn an_incomplete_or_disputed_slot_map_is_not_used() {
        let whole = [FIRST, SECOND].concat();
        assert!(agreed(&[whole, FIRST.to_owned()]).is_none());
        assert!(agreed(&[FIRST.to_owned(), FIRST.to_owned()]).is_none());
        assert!(divide(&parse(FIRST)).is_none());
    }
}
