//! A database partitioned over three nodes, compared with Redis Cluster.
//!
//! Mnemon is measured with cluster-aware clients and through the ordinary port of one node. Redis always has
//! cluster-aware clients. It is measured between the two, so each ratio comes from consecutive measurements.

use std::io::Write;

use super::redis_cluster::RedisCluster;
use super::trio::Trio;
use super::writers::{Target, Work, total_rate};
use super::{PIPELINES, slots};
use crate::client::Client;
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::redis::Redis;
use crate::report::{Record, Report};
use crate::server::Launch;
use crate::statistics::{median, ratios};

const BENCH: &str = "partitioned";
/// The number of connections, which divides evenly among three nodes.
const CLIENTS: usize = 48;

/// The name of the peer in results, and its primaries.
type Peer<'a> = (&'a str, Vec<Target>);

/// Measures strong and eventual consistency. If one fails, it is reported and the other still runs.
///
/// # Errors
/// Fails if Redis Cluster cannot be started or the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    redis: &Presence<Redis>,
) -> Result<(), Error> {
    let (_cluster, peer) = match redis {
        Presence::Present(redis) => {
            let cluster = RedisCluster::start(&redis.launch)?;
            let primaries = fill(&cluster.primary_ports())?;
            (Some(cluster), Some((redis.name.as_str(), primaries)))
        }
        Presence::Absent(reason) => {
            report.absent(BENCH, "redis", reason)?;
            (None, None)
        }
    };
    for consistency in ["strong", "eventual"] {
        if let Err(error) = compare(options, report, mnemon, consistency, peer.as_ref()) {
            report.failed(BENCH, consistency, &error)?;
        }
    }
    Ok(())
}

/// Writes every key to the node that serves it, and returns the keys of each node.
fn fill(ports: &[u16]) -> Result<Vec<Target>, Error> {
    let targets = slots::targets(ports)?;
    for target in &targets {
        Client::connect(target.port)?.fill(target.keys.iter().copied())?;
    }
    Ok(targets)
}

/// Starts a Mnemon cluster and reports one line per command, pipeline depth and kind of client.
fn compare(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    consistency: &str,
    peer: Option<&Peer<'_>>,
) -> Result<(), Error> {
    let (trio, cluster_ports) = Trio::partitioned(mnemon, consistency)?;
    let (all_nodes, one_node) = (fill(&cluster_ports)?, [Target::all_keys(trio.port(0))]);
    // `SET` is first, so that eventual replicas have received every key before `GET` reads it.
    for command in ["SET", "GET"] {
        for pipeline in PIPELINES {
            let work = Work { clients: CLIENTS, pipeline, command, database: 0, waits: false };
            let (mut aware, mut theirs, mut ordinary) = (Vec::new(), Vec::new(), Vec::new());
            for _ in 0..options.runs {
                aware.push(total_rate(&all_nodes, work, options.phase())?);
                if let Some((_, primaries)) = peer {
                    theirs.push(total_rate(primaries, work, options.phase())?);
                }
                ordinary.push(total_rate(&one_node, work, options.phase())?);
            }
            for (client, ours) in [("cluster-aware", aware), ("ordinary", ordinary)] {
                let pairs = ratios(&ours, &theirs);
                report.add(
                    Record::new(BENCH)
                        .with("consistency", consistency)
                        .with("client", client)
                        .with("command", command)
                        .with("pipeline", pipeline)
                        .with("runs", ours.len())
                        .figure("mnemon_ops", median(&ours))
                        .with("peer", peer.map(|(name, _)| *name))
                        .figure("peer_ops", median(&theirs))
                        .figure("ratio", median(&pairs))
                        .figures("ratios", &pairs),
                )?;
            }
        }
    }
    Ok(())
}
