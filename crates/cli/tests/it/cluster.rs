//! Three nodes as real processes: writes are replicated to all, and any node may be killed.

use std::path::{Path, PathBuf};

use mnemon_platform::net::ReservedPort;
use mnemon_testkit::free_address;
use redis::{Connection, ConnectionLike, RedisResult, Value, cmd};

use crate::crash::connect;
use crate::data::{kept_place, place};
use crate::http::{request, try_request};
use crate::operator::post;
use crate::process::{DEADLINE, Running, binary, binary_on, finished, wait_until};
use crate::timed_client::TimedClient;

const SECRET: &str = "known to all nodes of this test";
/// The flags for a cluster whose databases are local.
pub(crate) const LOCAL: &[&str] = &["--default-copies", "local"];

/// A cluster of processes, each with a directory of its own.
pub(crate) struct Cluster {
    place: PathBuf,
    /// The nodes' processes; `None` for a node that was killed.
    nodes: Vec<Option<Running>>,
    /// The cluster addresses of the nodes.
    addresses: Vec<String>,
    /// The cluster and client ports, which the nodes keep through restarts.
    ports: Vec<[ReservedPort; 2]>,
    /// Flags for nodes that join or restart.
    pub(crate) flags: Vec<String>,
    environment: Environment,
}

/// Returns the environment of the node with this data directory.
pub(crate) type Environment = fn(&Path) -> Vec<(&'static str, PathBuf)>;

impl Cluster {
    /// Creates a cluster, passing `flags` to the first node.
    pub(crate) fn found(name: &str, flags: &[&str]) -> Self {
        Self::found_in(kept_place(name), flags, |_| Vec::new())
    }

    /// Creates a cluster whose nodes all have these flags.
    pub(crate) fn of(name: &str, nodes: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::found(name, flags);
        cluster.flags = flags.iter().map(ToString::to_string).collect();
        for _ in 1..nodes {
            cluster.join();
        }
        cluster
    }

    /// Creates a cluster in this directory, with extra environment variables for the nodes.
    pub(crate) fn found_in(place: PathBuf, flags: &[&str], environment: Environment) -> Self {
        let (nodes, addresses, ports) = Default::default();
        let mut cluster = Self { place, nodes, addresses, ports, flags: Vec::new(), environment };
        cluster.add(flags);
        cluster
    }

    /// Starts another node and waits until it has joined.
    pub(crate) fn join(&mut self) -> usize {
        let flags = [&self.flags[..], &["--join".to_owned(), self.addresses[0].clone()]].concat();
        self.add(&flags)
    }

    fn add(&mut self, flags: &[impl AsRef<str>]) -> usize {
        let (at, ports) = (self.nodes.len(), [(); 2].map(|()| ReservedPort::new().expect("a port is free")));
        self.addresses.push(ports[0].address().to_string());
        self.ports.push(ports);
        self.nodes.push(Some(self.start(at, flags)));
        wait_until(|| is_ready(self.node(at)));
        at
    }

    pub(crate) fn node(&self, at: usize) -> &Running {
        self.nodes[at].as_ref().expect("it runs")
    }

    pub(crate) fn client(&self, at: usize) -> Connection {
        connect(self.node(at).address()).expect("it listens")
    }

    /// The data directory of a node.
    pub(crate) fn data(&self, at: usize) -> PathBuf {
        self.place.join(format!("n{}", at + 1))
    }

    pub(crate) fn kill(&mut self, at: usize) {
        drop(self.nodes[at].take().map(Running::stop));
    }

    /// Stops a node gracefully and returns its log.
    pub(crate) fn stop(&mut self, at: usize) -> String {
        self.node(at).signal("TERM");
        self.nodes[at].take().expect("it runs").end().1
    }

    /// Restarts a killed node. It needs only its old address to rejoin.
    pub(crate) fn restart(&mut self, at: usize) {
        self.restart_all(&[at]);
    }

    /// Restarts several nodes that need each other for a quorum.
    pub(crate) fn restart_all(&mut self, all: &[usize]) {
        all.iter().for_each(|at| self.restart_without_waiting(*at));
        for at in all {
            wait_until(|| is_ready(self.node(*at)));
        }
    }

    /// Starts a killed node without waiting until it is ready.
    pub(crate) fn restart_without_waiting(&mut self, at: usize) {
        self.nodes[at] = Some(self.start(at, &self.flags));
    }

    fn start(&self, at: usize, flags: &[impl AsRef<str>]) -> Running {
        let (data, resp) = (self.data(at), self.ports[at][1].address().to_string());
        let flags = Vec::from_iter(flags.iter().map(AsRef::as_ref).chain(["--resp", &resp]));
        start_in((self.environment)(&data), &data, &format!("n{}", at + 1), &self.addresses[at], &flags)
    }

    /// Cuts a node off from exactly these nodes, without notifying them. With `one_way`, they still receive
    /// its messages.
    pub(crate) fn cut(&self, at: usize, others: &[usize], one_way: bool) {
        let nodes: Vec<String> = others.iter().map(|other| format!("n{}", other + 1)).collect();
        let body = serde_json::json!({ "nodes": nodes, "one_way": one_way }).to_string();
        let answer = post(self.node(at), "/api/v1/cut-off", &body);
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }

    /// The leader, according to `ctl nodes` on the given node.
    pub(crate) fn leader(&self, asked: usize) -> usize {
        let target = self.node(asked).http();
        let mut leader = None;
        wait_until(|| {
            let shown = finished(binary().args(["ctl", "nodes", "-o", "json", "--connect", &target]));
            let nodes: serde_json::Value = serde_json::from_slice(&shown.stdout).expect("it is JSON");
            let leads = |node: &&serde_json::Value| node["role"] == "leader";
            let found = nodes.as_array().and_then(|nodes| nodes.iter().find(leads));
            leader = found.and_then(|node| node["name"].as_str()?[1..].parse::<usize>().ok());
            leader.is_some()
        });
        leader.expect("it was found") - 1
    }
}

impl Drop for Cluster {
    /// Removes the data directories, unless the test failed. Each group of each node reserves disk space for
    /// its log, which adds up to tens of gigabytes.
    fn drop(&mut self) {
        self.nodes.clear();
        if !std::thread::panicking() {
            drop(std::fs::remove_dir_all(&self.place));
        }
    }
}

pub(crate) fn start(data: &Path, name: &str, address: &str, flags: &[&str]) -> Running {
    start_in(Vec::new(), data, name, address, flags)
}

fn start_in(
    environment: Vec<(&'static str, PathBuf)>,
    data: &Path,
    name: &str,
    address: &str,
    flags: &[&str],
) -> Running {
    let mut command = binary_on(data);
    command.envs(environment);
    command.env("MNEMON_SECRET", SECRET).args(["--http", "127.0.0.1:0", "--name", name]);
    Running::start(command.args(["--cluster", address]).args(flags))
}

pub(crate) fn cluster_address(node: &Running) -> String {
    let line = node.banner().lines().find_map(|line| line.trim().strip_prefix("cluster "));
    line.expect("the banner has the address").trim().to_owned()
}

/// Whether `/readyz` passes. Tests poll this, so it does not start `mnemon check ready`.
pub(crate) fn is_ready(node: &Running) -> bool {
    try_request(node, "GET /readyz").is_ok_and(|response| response.starts_with("HTTP/1.1 200"))
}

pub(crate) fn ask<T: redis::FromRedisValue>(
    client: &mut dyn ConnectionLike,
    words: &[&str],
) -> RedisResult<T> {
    cmd(words[0]).arg(&words[1..]).query(client)
}

/// The error message of a command that must fail.
pub(crate) fn refusal(client: &mut Connection, words: &[&str]) -> String {
    match ask::<Value>(client, words) {
        Ok(answer) => panic!("{words:?} was answered with {answer:?}"),
        Err(refused) => refused.to_string(),
    }
}

#[test]
fn any_of_three_nodes_may_be_killed_and_has_everything_when_it_is_back() {
    let mut cluster = Cluster::found("killed_nodes", &[]);
    cluster.join();
    cluster.join();
    let create = ["T.CREATE", "users", "ATTRS", "id:int,name", "COPIES", "all"];
    ask::<()>(&mut cluster.client(0), &create).unwrap();
    let mut written = 0;
    let write = |client: &mut Connection, id: usize| {
        ask::<()>(client, &["T.WRITE", "users", &format!(r#"{{"id":{id},"name":"Ada {id}"}}"#)])
    };
    for round in 0..2 {
        // Kill the leader first, then a follower.
        let leader = cluster.leader(0);
        let killed = if round == 0 { leader } else { (leader + 1) % 3 };
        let (one, other) = ((killed + 1) % 3, (killed + 2) % 3);
        written += 1;
        write(&mut cluster.client(killed), written).unwrap();
        cluster.kill(killed);
        // On a busy machine, the election may take longer than the write timeout, so retry the write.
        written += 1;
        wait_until(|| write(&mut cluster.client(one), written).is_ok());
        let found: Vec<String> = ask(&mut cluster.client(other), &["T.READ", "users", "1", "2"]).unwrap();
        assert_eq!(found.len(), 2, "{found:?}");

        cluster.restart(killed);
        let mut client = cluster.client(killed);
        for id in 1..=written {
            let found: Vec<String> = ask(&mut client, &["T.READ", "users", &id.to_string()]).unwrap();
            assert_eq!(found, [format!(r#"{{"id":{id},"name":"Ada {id}"}}"#)]);
        }
    }
}

#[test]
fn replicating_a_database_never_hides_local_rows() {
    let mut cluster = Cluster::found("placed_database", LOCAL);
    cluster.join();
    let (mut one, mut other) = (cluster.client(0), cluster.client(1));
    ask::<()>(&mut one, &["SET", "greeting", "hello"]).unwrap();
    ask::<()>(&mut other, &["SET", "mine", "1"]).unwrap();
    let refused = refusal(&mut one, &["T.PLACE", "db0", "COPIES", "all"]);
    assert!(refused.contains("NOTEMPTY") && refused.contains("n2"), "{refused}");
    assert_eq!(ask::<String>(&mut other, &["GET", "mine"]).unwrap(), "1");

    ask::<()>(&mut other, &["DEL", "mine"]).unwrap();
    // Advance the node's local commit clock beyond the one that the replicated database will have.
    (0..300).for_each(|_| ask::<()>(&mut one, &["INCR", "before"]).unwrap());
    ask::<()>(&mut one, &["CONFIG", "SET", "notify-keyspace-events", "E$"]).unwrap();
    let mut events = TimedClient::connect(cluster.node(0).address()).unwrap();
    ask::<()>(&mut events, &["SUBSCRIBE", "__keyevent@0__:incrby"]).unwrap();
    ask::<()>(&mut one, &["T.PLACE", "db0", "COPIES", "all"]).unwrap();
    assert_eq!(ask::<String>(&mut other, &["GET", "greeting"]).unwrap(), "hello");
    assert_eq!(ask::<i64>(&mut other, &["INCR", "visits"]).unwrap(), 1);
    assert_eq!(ask::<i64>(&mut one, &["INCR", "visits"]).unwrap(), 2);
    let event = redis::Msg::from_value(&events.receive(DEADLINE).unwrap()).unwrap();
    assert_eq!(event.get_payload::<String>().unwrap(), "visits");

    // A node that has local rows in a database that the cluster replicates gets an error when it joins, and
    // keeps the rows.
    let data = cluster.place.join("late");
    let alone = Running::start(&mut binary_on(&data));
    ask::<()>(&mut connect(alone.address()).unwrap(), &["SET", "kept", "1"]).unwrap();
    alone.signal("TERM");
    assert!(alone.end().0.success());
    let mut joining = binary_on(&data);
    joining.env("MNEMON_SECRET", SECRET).args(["--name", "late", "--cluster", "127.0.0.1:0"]);
    let joining = finished(joining.args(["--join", &cluster.addresses[0]]));
    let log = String::from_utf8_lossy(&joining.stderr).into_owned();
    assert!(!joining.status.success() && log.contains("1 key in db0"), "{log}");
    let alone = Running::start(&mut binary_on(&data));
    let mut client = connect(alone.address()).unwrap();
    ask::<()>(&mut client, &["T.WAIT", "30000", "db0"]).unwrap();
    assert_eq!(ask::<String>(&mut client, &["GET", "kept"]).unwrap(), "1");
}

#[test]
fn another_secret_is_rejected_until_it_is_accepted_and_different_users_raise_an_alarm() {
    let config = concat!(env!("CARGO_TARGET_TMPDIR"), "/other_secret.toml");
    std::fs::write(config, "").unwrap();
    let cluster = Cluster::found("other_secret", &["--config", config]);
    let mut stranger = binary_on(&cluster.place.join("stranger"));
    stranger.env("MNEMON_SECRET", "another one").args(["--name", "stranger", "--cluster", "127.0.0.1:0"]);
    let stranger = finished(stranger.args(["--join", &cluster.addresses[0]]));
    let log = String::from_utf8_lossy(&stranger.stderr).into_owned();
    assert!(!stranger.status.success() && log.contains("secret"), "{log}");

    let mut client = cluster.client(0);
    std::fs::write(config, "accepted_secret = 'another one'\npassword = 'only on n1'\n").unwrap();
    cluster.node(0).signal("HUP");
    wait_until(|| ask::<()>(&mut client, &["AUTH", "only on n1"]).is_ok());
    let flags =
        ["--secret", "another one", "--accepted-secret", SECRET, "--join", cluster.addresses[0].as_str()];
    let switched = start(&cluster.data(1), "n2", "127.0.0.1:0", &flags);
    let users_differ = || request(&switched, "GET /api/v1/alarms", &[], "").contains("\"users_differ\"");
    wait_until(|| is_ready(&switched) && users_differ());
    ask::<()>(&mut client, &["CONFIG", "SET", "requirepass", ""]).unwrap();
    wait_until(|| !users_differ());
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_leaves_gracefully_and_a_lost_node_is_forgotten() {
    let mut cluster = Cluster::found("left_nodes", &[]);
    cluster.join();
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.CREATE", "kept", "COPIES", "all"]).unwrap();
    ask::<()>(&mut cluster.client(1), &["T.WRITE", "kept", r#"["a",1]"#]).unwrap();
    let operator = |node: &Running, words: &[&str]| {
        let output = finished(binary().args(words).args(["--connect", &node.http()]));
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let quorum = |node: &Running| operator(node, &["check", "quorum"]);
    wait_until(|| matches!(quorum(cluster.node(0)), (Some(0), text) if text.contains("3 of 3")));

    // The founder is the leader, so it transfers leadership first.
    let (status, text) = operator(cluster.node(0), &["ctl", "leave"]);
    assert!(status == Some(0) && text.contains("n1 has left"), "{text}");
    let (ended, log) = cluster.nodes[0].take().unwrap().end();
    assert_eq!(ended.code(), Some(0), "{log}");
    wait_until(|| matches!(quorum(cluster.node(1)), (Some(1), text) if text.contains("add another node")));

    // The data directory of the node that left can be reused for a new member.
    let again = start(&cluster.place.join("n1"), "n1", "127.0.0.1:0", &["--join", &cluster.addresses[1]]);
    wait_until(|| is_ready(&again));
    cluster.nodes[0] = Some(again);
    let found: Vec<String> = ask(&mut cluster.client(0), &["T.READ", "kept", "a"]).unwrap();
    assert_eq!(found, [r#"{"key":"a","val":1}"#]);

    cluster.kill(2);
    wait_until(|| operator(cluster.node(1), &["ctl", "alarms"]).1.contains("node_down"));
    let (status, text) = operator(cluster.node(1), &["ctl", "forget", "n1"]);
    assert!(status != Some(0) && text.contains("ctl leave"), "{text}");
    wait_until(|| {
        let (status, text) = operator(cluster.node(1), &["ctl", "forget", "n3"]);
        status == Some(0) || text.contains("has no node")
    });
    wait_until(|| ask::<()>(&mut cluster.client(0), &["T.WRITE", "kept", r#"["b",2]"#]).is_ok());

    let mut forgotten = binary_on(&cluster.place.join("n3"));
    forgotten.env("MNEMON_SECRET", SECRET).args(["--name", "n3", "--cluster", &cluster.addresses[2]]);
    let forgotten = finished(&mut forgotten);
    let log = String::from_utf8_lossy(&forgotten.stderr).into_owned();
    assert!(!forgotten.status.success() && log.contains("this node was removed"), "{log}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn clients_of_all_nodes_share_databases_and_messages() {
    let mut cluster = Cluster::found("shared_databases", &[]);
    cluster.join();
    cluster.join();
    let (mut one, mut other) = (cluster.client(0), cluster.client(1));
    ask::<()>(&mut one, &["SET", "greeting", "hello"]).unwrap();
    assert_eq!(ask::<String>(&mut other, &["GET", "greeting"]).unwrap(), "hello");
    assert_eq!(ask::<i64>(&mut one, &["WAIT", "2", "30000"]).unwrap(), 2);
    assert!(ask::<i64>(&mut one, &["WAIT", "1", "9223372036854775807"]).unwrap() >= 1);
    // `READONLY` allows reads from the local replica, which already has the earlier write.
    ask::<()>(&mut other, &["READONLY"]).unwrap();
    assert_eq!(ask::<String>(&mut other, &["GET", "greeting"]).unwrap(), "hello");

    let mut listener = cluster.client(2);
    let mut channel = listener.as_pubsub();
    channel.subscribe("news").unwrap();
    channel.psubscribe("n*").unwrap();
    // On a loaded machine, a confirmation may be sent before all nodes have the count.
    wait_until(|| ask::<i64>(&mut one, &["PUBSUB", "NUMPAT"]).unwrap() == 1);
    assert_eq!(ask::<(String, i64)>(&mut one, &["PUBSUB", "NUMSUB", "news"]).unwrap().1, 1);
    assert_eq!(ask::<i64>(&mut one, &["PUBLISH", "news", "it rains"]).unwrap(), 2);
    let heard = [channel.get_message().unwrap(), channel.get_message().unwrap()];
    assert!(heard.iter().all(|message| message.get_payload::<String>().unwrap() == "it rains"));

    let large = "x".repeat(33 << 20);
    let refused = refusal(&mut one, &["SET", "large", &large]);
    assert!(refused.contains("TOOLARGE"), "{refused}");
    ask::<()>(&mut one, &["T.CREATE", "own", "STORAGE", "disc", "COPIES", "local"]).unwrap();
    ask::<()>(&mut one, &["T.WRITE", "own", &format!(r#"["k","{large}"]"#)]).unwrap();
    ask::<()>(&mut one, &["T.PLACE", "own", "COPIES", "all"]).unwrap();
    let copied: Vec<String> = ask(&mut cluster.client(1), &["T.READ", "own", "k"]).unwrap();
    assert!(
        copied == [format!(r#"{{"key":"k","val":"{large}"}}"#)],
        "a row that exceeds one commit is copied"
    );

    cluster.kill(2);
    wait_until(|| ask::<i64>(&mut one, &["PUBLISH", "news", "it snows"]).unwrap() == 0);
}

#[test]
fn nodes_that_start_together_found_one_cluster() {
    let addresses = [(); 3].map(|()| free_address().to_string());
    let (place, list) = (place("started_together"), addresses.join(","));
    let nodes: Vec<Running> = addresses
        .iter()
        .enumerate()
        .map(|(at, address)| {
            let name = format!("n{}", at + 1);
            start(&place.join(&name), &name, address, &["--expect", "3", "--join", &list])
        })
        .collect();
    for node in &nodes {
        wait_until(|| is_ready(node));
    }
    ask::<()>(&mut connect(nodes[0].address()).unwrap(), &["T.CREATE", "shared", "COPIES", "all"]).unwrap();
    for node in &nodes {
        ask::<()>(&mut connect(node.address()).unwrap(), &["T.READ", "shared", "1"]).unwrap();
    }
}

#[test]
fn nodes_of_one_network_find_each_other_without_any_address() {
    let place = place("multicast");
    // A free port. Multicast traffic stays on this machine, because the nodes listen on loopback.
    let port = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let group = format!("multicast:239.255.71.1:{port}");
    let flags = ["--expect", "3", "--discover", &group];
    let names = ["n1", "n2", "n3"];
    let nodes = names.map(|name| start(&place.join(name), name, "127.0.0.1:0", &flags));
    nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
    ask::<()>(&mut connect(nodes[0].address()).unwrap(), &["T.CREATE", "shared", "COPIES", "all"]).unwrap();
    for node in &nodes {
        ask::<()>(&mut connect(node.address()).unwrap(), &["T.READ", "shared", "1"]).unwrap();
    }
}

#[test]
fn clients_receive_node_up_and_down_events() {
    let mut cluster = Cluster::found("node_events", &[]);
    cluster.join();
    let mut listener = cluster.client(0);
    let mut channel = listener.as_pubsub();
    channel.subscribe("__mnemon__:nodes").unwrap();
    let mut next = || {
        let text: String = channel.get_message().unwrap().get_payload().unwrap();
        serde_json::from_str::<serde_json::Value>(&text).unwrap()
    };
    cluster.kill(1);
    let down = loop {
        // The node's earlier `up` event may still be in flight.
        let event = next();
        if event["event"] == "down" {
            break event;
        }
    };
    assert_eq!(down["node"], "n2");
    assert!(["stopped", "silent"].contains(&down["reason"].as_str().unwrap()), "{down}");
    cluster.restart(1);
    assert_eq!(next(), serde_json::json!({ "event": "up", "node": "n2" }));
    crate::partitions::ctl(&cluster, 1, &["leave"]);
    assert_eq!(next(), serde_json::json!({ "event": "leaving", "node": "n2" }));
    assert_eq!(next()["event"], "down");
}

#[test]
fn a_detached_leave_removes_the_node_after_the_command_has_returned() {
    use crate::partitions::ctl;
    let mut cluster = Cluster::found("detached_leave", &[]);
    cluster.join();
    let started = ctl(&cluster, 1, &["leave", "--detach"]);
    assert!(started.contains("mnemon ctl cancel @n2"), "{started}");
    wait_until(|| !ctl(&cluster, 0, &["nodes"]).contains("n2"));
    ctl(&cluster, 0, &["changes", "--follow"]);
}
