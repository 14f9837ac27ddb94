//! `SENTINEL`: the subcommands with which clients find a node. The nodes besides the master appear as replicas.

use std::net::SocketAddr;

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::arg;
use crate::command::channel::help;
use crate::command::entry::Subcommand;
use crate::executor::{Executor, Mode};
use crate::protocol::{Args, Reply};
use crate::sentinel::{Endpoint, Instance, Sentinel};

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
    "    Return the master's address, or null if this node knows no ready master.",
    "MASTER <name>, MASTERS",
    "    Describe the master.",
    "REPLICAS <name>",
    "    Describe the ready nodes besides the master.",
    "SENTINELS <name>",
    "    Describe the ready nodes besides this one.",
];

/// The commands that the Sentinel port accepts.
pub(crate) const SENTINEL_COMMANDS: [&str; 15] = [
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "role",
    "sentinel",
    "subscribe",
    "unsubscribe",
];

/// The master and the replicas, as one client sees them.
struct Layout {
    /// This node if there is no ready master.
    master: Instance,
    is_down: bool,
    ready: Vec<Instance>,
}

impl Layout {
    fn of(client: &Client, sentinel: &Sentinel) -> Self {
        let (host, (ready, master)) = (client.host(), sentinel.ready_nodes());
        // The client is known to reach this host.
        let local: SocketAddr = client.handle.local.parse().unwrap_or(host.addr);
        let reached = (local.ip().to_canonical().to_string(), host.addr.port());
        let address = sentinel.settings.announced.clone().unwrap_or(reached);
        let own = Instance { id: host.run_id.clone(), sentinel: address.clone(), address, is_this: true };
        let is_down = host.topology().is_some() && master.is_none();
        Self { master: master.unwrap_or(own), is_down, ready }
    }

    fn replicas(&self) -> impl Iterator<Item = &Instance> {
        self.ready
            .iter()
            .filter(|node| if self.master.is_this { !node.is_this } else { **node != self.master })
    }

    fn sentinels(&self) -> impl Iterator<Item = &Instance> {
        self.ready.iter().filter(|node| !node.is_this)
    }

    fn describe_master(&self, name: &str) -> Reply {
        let flags = if self.is_down { "s_down,master" } else { "master" };
        let more = [
            ("role-reported", "master".to_owned()),
            ("num-slaves", self.replicas().count().to_string()),
            ("num-other-sentinels", self.sentinels().count().to_string()),
        ];
        describe(Some(name), &self.master.address, &self.master.id, flags, &more)
    }

    fn describe_replica(&self, node: &Instance) -> Reply {
        let (host, port) = self.master.address.clone();
        let more = [
            ("role-reported", "slave".to_owned()),
            ("master-link-status", "ok".to_owned()),
            ("master-host", host),
            ("master-port", port.to_string()),
        ];
        describe(None, &node.address, &node.id, "slave", &more)
    }
}

fn describe(
    name: Option<&str>,
    (host, port): &Endpoint,
    id: &str,
    flags: &str,
    more: &[(&'static str, String)],
) -> Reply {
    let fields = [
        ("name", name.map_or_else(|| format!("{host}:{port}"), str::to_owned)),
        ("ip", host.clone()),
        ("port", port.to_string()),
        ("runid", id.to_owned()),
        ("flags", flags.to_owned()),
    ];
    Reply::Map(
        fields
            .iter()
            .chain(more)
            .map(|(field, value)| (Reply::StaticBulk(field), Reply::bulk(value)))
            .collect(),
    )
}

pub(super) fn sentinel(client: &mut Client, args: Args<'_>) -> Answer {
    let Some(sentinel) = &client.host().sentinel else {
        return Answer::error(
            "ERR this node does not answer Sentinel clients; start it with --sentinel NAME",
        );
    };
    if client.executor.mode != Mode::Sentinel {
        return Answer::failure(format!(
            "ERR send SENTINEL to this node's Sentinel port, {}",
            sentinel.settings.port
        ));
    }
    let (name, layout) = (&sentinel.settings.name, Layout::of(client, sentinel));
    let (is_known, (host, port)) = (arg(args, 2) == name.as_bytes(), &layout.master.address);
    Answer::from(match arg(args, 1).to_ascii_lowercase().as_slice() {
        b"help" => return help(HELP),
        b"masters" => Reply::Array(vec![layout.describe_master(name)]),
        b"get-master-addr-by-name" if layout.is_down || !is_known => Reply::NullArray,
        b"get-master-addr-by-name" => Reply::Array(vec![Reply::bulk(host), Reply::bulk(port.to_string())]),
        _ if !is_known => return Answer::error("ERR No such master with that name"),
        b"master" => layout.describe_master(name),
        b"sentinels" => {
            let described =
                layout.sentinels().map(|node| describe(None, &node.sentinel, &node.id, "sentinel", &[]));
            Reply::Array(described.collect())
        }
        _ => Reply::Array(layout.replicas().map(|node| layout.describe_replica(node)).collect()),
    })
}

/// `ROLE`. Every node accepts writes, so it is a master unless Sentinel clients expect otherwise.
pub(super) fn role(executor: &mut Executor, _: Args<'_>) -> Answer {
    let (host, word) = (&executor.host, Reply::StaticBulk);
    Answer::from(Reply::Array(
        match (
            host.sentinel.as_ref().filter(|_| executor.mode == Mode::Sentinel),
            host.replica_of(executor.mode),
        ) {
            (Some(sentinel), _) => {
                vec![word("sentinel"), Reply::Array(vec![Reply::bulk(&sentinel.settings.name)])]
            }
            (None, Some((host, port))) => {
                vec![
                    word("slave"),
                    Reply::bulk(host),
                    Reply::Int(port.into()),
                    word("connected"),
                    Reply::Int(0),
                ]
            }
            (None, None) => vec![word("master"), Reply::Int(0), Reply::Array(Vec::new())],
        },
    ))
}
