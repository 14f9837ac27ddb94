//! Cluster commands, for clients of a single cluster node and for Redis Cluster clients.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::{Partitioned, SLOTS, slot};

use crate::answer::Answer;
use crate::command::Context;
use crate::command::argument::{arg, integer, is};
use crate::command::entry::Subcommand;
use crate::command::table_schema::SchemaFuture;
use crate::error_reply;
use crate::executor::{Executor, Mode};
use crate::host::{ClusterMap, ClusterNode};
use crate::protocol::{Args, Reply};

const DISABLED: Answer = Answer::error("ERR This instance has cluster support disabled");

/// `WAIT numreplicas timeout-ms`: returns how many other nodes have the preceding writes on disk; 0 if any of them
/// was local.
pub(super) fn wait(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let wanted = integer(arg(args, 1)).ok_or(error_reply::NOT_AN_INTEGER)?;
    let timeout_ms = match integer(arg(args, 2)) {
        None => return Err(Answer::error("ERR timeout is not an integer or out of range")),
        Some(..0) => return Err(Answer::error("ERR timeout is negative")),
        Some(timeout_ms) => timeout_ms.unsigned_abs(),
    };
    if context.has_local_writes {
        return Ok(Box::pin(std::future::ready(Answer::ZERO)));
    }
    let within = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms));
    let copied = context.catalog.groups().wait_for_copies(
        context.database,
        usize::try_from(wanted).unwrap_or(0),
        within,
    );
    Ok(Box::pin(async move { Answer::Int(i64::try_from(copied.await).unwrap_or(i64::MAX)) }))
}

/// `READONLY`: serves reads from the local replica without contacting other nodes.
pub(super) fn read_only(executor: &mut Executor, _: Args<'_>) -> Answer {
    executor.freshness.allows_stale_reads = true;
    Answer::OK
}

/// `ASKING`
pub(super) fn asking(executor: &mut Executor, _: Args<'_>) -> Answer {
    if executor.mode == Mode::Cluster { Answer::OK } else { DISABLED }
}

/// `READWRITE`
pub(super) fn read_write(executor: &mut Executor, _: Args<'_>) -> Answer {
    executor.freshness.allows_stale_reads = false;
    Answer::OK
}

/// The subcommands of `CLUSTER`.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "info", arity: 2 },
    Subcommand { name: "keyslot", arity: 3 },
    Subcommand { name: "myid", arity: 2 },
    Subcommand { name: "myshardid", arity: 2 },
    Subcommand { name: "nodes", arity: 2 },
    Subcommand { name: "shards", arity: 2 },
    Subcommand { name: "slots", arity: 2 },
];

/// A contiguous range of slots and the node that serves it. Other replicas are not listed, because clients
/// treat a node as either a primary or a replica, and skip replicas when they scan or flush.
struct Range<'m> {
    first: usize,
    last: usize,
    node: &'m ClusterNode,
}

/// The slot ranges. Adjacent partitions on the same node are merged.
fn ranges<'m>(of: &Partitioned, map: &'m ClusterMap) -> Vec<Range<'m>> {
    let count = of.names().len();
    // The first slot of a partition.
    let begin = |partition: usize| (partition * usize::from(SLOTS)).div_ceil(count);
    let mut ranges: Vec<Range<'m>> = Vec::new();
    for (partition, holders) in map.holders.iter().enumerate() {
        let Some(node) = holders.first().and_then(|place| map.nodes.get(*place)) else { continue };
        let (first, last) = (begin(partition), begin(partition + 1) - 1);
        match ranges.last_mut() {
            Some(before) if before.node == node && before.last + 1 == first => before.last = last,
            _ => ranges.push(Range { first, last, node }),
        }
    }
    ranges
}

fn number(number: usize) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

/// `CLUSTER` and its subcommands.
pub(super) fn cluster(executor: &mut Executor, args: Args<'_>) -> Answer {
    if executor.mode != Mode::Cluster {
        return DISABLED;
    }
    if is("KEYSLOT", arg(args, 1)) {
        return Answer::Int(slot(arg(args, 2)).into());
    }
    let host = &executor.host;
    let of: Option<Arc<Partitioned>> = host.catalog.partitioned(0);
    let names = of.as_ref().map(|of| of.names().to_vec()).unwrap_or_default();
    let map = host.topology().map(|topology| topology.map(&names)).unwrap_or_default();
    let ranges = of.as_ref().map(|of| ranges(of, &map)).unwrap_or_default();
    // Each node is reported as a shard without replicas.
    if is("MYID", arg(args, 1)) || is("MYSHARDID", arg(args, 1)) {
        let own = map.nodes.iter().find(|node| node.is_this);
        return own.map_or(Answer::NULL, |own| Reply::bulk(&own.id).into());
    }
    if is("INFO", arg(args, 1)) {
        return Reply::text(info(&ranges, &map)).into();
    }
    if of.is_none() {
        return Answer::error(
            "CLUSTERDOWN db0 is not partitioned; partition it with T.PLACE db0 PARTITIONS 64 COPIES 2",
        );
    }
    if is("NODES", arg(args, 1)) {
        return Reply::text(nodes(&ranges, &map)).into();
    }
    let shows = if is("SHARDS", arg(args, 1)) { shard } else { slots };
    Reply::Array(ranges.iter().map(shows).collect()).into()
}

fn slots(&Range { first, last, node }: &Range<'_>) -> Reply {
    let node = vec![Reply::bulk(&node.host), Reply::Int(node.port.into()), Reply::bulk(&node.id)];
    Reply::Array(vec![number(first), number(last), Reply::Array(node)])
}

fn shard(&Range { first, last, node }: &Range<'_>) -> Reply {
    let facts = [
        ("id", Reply::bulk(&node.id)),
        ("port", Reply::Int(node.port.into())),
        ("ip", Reply::bulk(&node.host)),
        ("endpoint", Reply::bulk(&node.host)),
        ("role", Reply::StaticBulk("master")),
        ("replication-offset", Reply::Int(0)),
        ("health", Reply::StaticBulk("online")),
    ];
    let nodes = vec![Reply::Map(facts.map(|(name, fact)| (Reply::StaticBulk(name), fact)).to_vec())];
    let slots = Reply::Array(vec![number(first), number(last)]);
    Reply::Map(vec![(Reply::StaticBulk("slots"), slots), (Reply::StaticBulk("nodes"), Reply::Array(nodes))])
}

/// The reply to `CLUSTER NODES`: one line per node. All nodes are reported as masters, because any node may
/// be the preferred one for some slots.
fn nodes(ranges: &[Range<'_>], map: &ClusterMap) -> String {
    let line = |node: &ClusterNode| {
        let own = ranges.iter().filter(|range| range.node == node);
        let own: String = own.map(|range| format!(" {}-{}", range.first, range.last)).collect();
        let flags = if node.is_this { "myself,master" } else { "master" };
        format!("{} {}:{}@0 {flags} - 0 0 1 connected{own}\n", node.id, node.host, node.port)
    };
    map.nodes.iter().map(line).collect()
}

fn info(ranges: &[Range<'_>], map: &ClusterMap) -> String {
    let slots: usize = ranges.iter().map(|range| range.last + 1 - range.first).sum();
    let state = if slots == usize::from(SLOTS) { "ok" } else { "fail" };
    let size = map.nodes.len();
    format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots}\r\ncluster_slots_pfail:0\r\n\
         cluster_slots_fail:0\r\ncluster_known_nodes:{size}\r\ncluster_size:{size}\r\n"
    )
}
