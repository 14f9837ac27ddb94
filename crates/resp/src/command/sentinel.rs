//! `SENTINEL`: the subcommands with which clients find a node. The other nodes appear as replicas and as sentinels.

use std::net::SocketAddr;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::channel::help;
use crate::command::entry::Subcommand;
use crate::host::ClusterNode;
use crate::protocol::{Args, Reply};
use crate::session::Session;

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "get-master-addr-by-name", arity: 3 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "master", arity: 3 },
    Subcommand { name: "masters", arity: 2 },
    Subcommand { name: "replicas", arity: 3 },
    Subcommand { name: "sentinels", arity: 3 },
    Subcommand { name: "slaves", arity: 3 },
];

const HELP: &[&str] = &[
    "SENTINEL <subcommand> [<name>]. Subcommands are:",
    "GET-MASTER-ADDR-BY-NAME <name>",
    "    Return this node's address, or null if it is cut off from the cluster.",
    "MASTER <name>, MASTERS",
    "    Describe this node.",
    "REPLICAS <name>, SENTINELS <name>",
    "    Describe the other reachable nodes.",
];

pub(super) fn sentinel(session: &mut Session, args: Args<'_>) -> Answer {
    let host = session.host();
    let Some(sentinel) = &host.sentinel else {
        return Answer::error(
            "ERR this node does not answer Sentinel clients; start it with --sentinel NAME",
        );
    };
    let view = sentinel.view.lock().clone();
    let others = || view.nodes.iter().filter(|node| !node.is_this);
    // The client is known to reach this address.
    let local: SocketAddr = session.client_handle().local.parse().unwrap_or(host.addr);
    let own = ClusterNode {
        id: host.run_id.clone(),
        host: local.ip().to_canonical().to_string(),
        port: local.port(),
        is_this: true,
    };
    let describe = |node: &ClusterNode, name: &str, role: &str| {
        let count = others().count().to_string();
        let fields = [
            ("name", name.to_owned()),
            ("ip", node.host.clone()),
            ("port", node.port.to_string()),
            ("runid", node.id.clone()),
            ("flags", if view.is_cut_off { format!("s_down,{role}") } else { role.to_owned() }),
            ("num-slaves", count.clone()),
            ("num-other-sentinels", count),
        ];
        Reply::Map(
            fields.into_iter().map(|(field, value)| (Reply::StaticBulk(field), Reply::bulk(value))).collect(),
        )
    };
    let list = |role| {
        Reply::Array(
            others().map(|node| describe(node, &format!("{}:{}", node.host, node.port), role)).collect(),
        )
    };
    let is_known = arg(args, 2) == sentinel.name.as_bytes();
    Answer::from(match arg(args, 1).to_ascii_lowercase().as_slice() {
        b"help" => return help(HELP),
        b"masters" => Reply::Array(vec![describe(&own, &sentinel.name, "master")]),
        b"get-master-addr-by-name" if view.is_cut_off || !is_known => Reply::NullArray,
        b"get-master-addr-by-name" => {
            Reply::Array(vec![Reply::bulk(&own.host), Reply::bulk(own.port.to_string())])
        }
        _ if !is_known => return Answer::error("ERR No such master with that name"),
        b"master" => describe(&own, &sentinel.name, "master"),
        b"sentinels" => list("sentinel"),
        _ => list("slave"),
    })
}
