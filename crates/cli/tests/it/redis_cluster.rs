//! Redis Cluster clients, while nodes join and fail.

use std::io::Read as _;
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use mnemon_testkit::free_address;
use redis::cluster::ClusterClient;
use redis::{AsyncCommands as _, Connection};

use crate::cluster::{Cluster, ask, refusal};
use crate::process::wait_until;

/// Whether the command succeeds.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Node.js with the directory of its packages.
pub(crate) fn node(script: &str) -> Command {
    let mut node = Command::new("node");
    node.envs(std::env::var_os("MNEMON_NODE_MODULES").map(|modules| ("NODE_PATH", modules)));
    node.args(["-e", script, "--"]);
    node
}

/// The installed clients, each of which takes a port argument. `MNEMON_REQUIRE_CLIENTS=1` requires all of them.
fn clients() -> Vec<Command> {
    let python = || {
        let has_library =
            |python: &&&str| succeeds(Command::new(python).args(["-c", "import redis.cluster"]));
        let mut python = Command::new(["python3", "/usr/bin/python3"].iter().find(has_library)?);
        python.args(["-c", include_str!("redis_cluster.py")]);
        Some(python)
    };
    let ioredis = succeeds(&mut node("require('ioredis')")).then(|| node(include_str!("redis_cluster.js")));
    let found: Vec<Command> = [python(), ioredis].into_iter().flatten().collect();
    let are_required = std::env::var_os("MNEMON_REQUIRE_CLIENTS").is_some_and(|value| value == "1");
    assert!(found.len() == 2 || !are_required, "python3-redis and ioredis are required, and one is missing");
    found
}

fn start(mut client: Command, port: u16) -> Child {
    let client =
        client.arg(port.to_string()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut client = client.spawn().expect("the client starts");
    // The client signals when its initial checks, which need all nodes, are done. A failure is reported when
    // it finishes.
    drop(client.stdout.as_mut().expect("it is piped").read(&mut [0]));
    client
}

/// Stops a client's writes, and waits until it has read everything back.
fn finish(mut client: Child) {
    drop(client.stdin.take());
    let output = client.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(said.ends_with("ok\n"), "{said}{}", String::from_utf8_lossy(&output.stderr));
}

/// Two keys in different partitions of twelve, for which this node does not reply with `MOVED`.
fn local_keys(cluster_port: &mut Connection) -> [String; 2] {
    let partition = |key: &str| usize::from(mnemon_table::slot(key.as_bytes())) * 12 / 16_384;
    let keys = (0..100).map(|number| format!("k{number}"));
    let mut keys = keys.filter(|key| ask::<()>(cluster_port, &["GET", key.as_str()]).is_ok());
    let first = keys.next().expect("the node has a partition");
    let second = keys.find(|key| partition(key) != partition(&first)).expect("the node has two partitions");
    [first, second]
}

fn only_the_ordinary_port_spans_partitions(cluster_port: &mut Connection, ordinary_port: &mut Connection) {
    let keys = local_keys(cluster_port);
    let [a, b] = keys.each_ref().map(String::as_str);
    let script = "redis.call('SET', KEYS[1], 1) return redis.call('SET', KEYS[2], 1)";
    let requests: [&[&[&str]]; 3] = [
        &[&["MSET", a, "1", b, "1"]],
        &[&["MULTI"], &["SET", a, "1"], &["SET", b, "1"], &["EXEC"]],
        &[&["EVAL", script, "2", a, b]],
    ];
    for request in requests {
        let errors = |client: &mut Connection| -> Vec<redis::RedisError> {
            request.iter().filter_map(|command| ask::<()>(client, command).err()).collect()
        };
        let refused = errors(cluster_port);
        assert_eq!(
            refused.first().and_then(|error| error.code()),
            Some("CROSSSLOT"),
            "{request:?}: {refused:?}"
        );
        assert_eq!(ask::<u8>(ordinary_port, &["EXISTS", a, b]).expect("a count"), 0, "{request:?}");
        let refused = errors(ordinary_port);
        assert!(refused.is_empty(), "{request:?}: {refused:?}");
        assert_eq!(ask::<u8>(ordinary_port, &["DEL", a, b]).expect("a count"), 2, "{request:?}");
    }
}

/// A script without keys runs on one fixed partition, to which one of the nodes must forward it.
fn a_keyless_script_cannot_span_partitions(cluster_port: &mut Connection) {
    for command in ["EVAL", "EVAL_RO"] {
        let error = refusal(cluster_port, &[command, "for key = 1, 20 do redis.call('GET', key) end", "0"]);
        assert!(error.contains("keys in different partitions"), "{command}: {error}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn redis_cluster_clients_survive_a_kill_and_a_join() {
    let ports: Vec<u16> = (0..4).map(|_| free_address().port()).collect();
    let flags = |at: usize| {
        let address = format!("127.0.0.1:{}", ports[at]);
        ["--resp-cluster", &address, "--replace-after", "2"].map(str::to_owned).to_vec()
    };
    let first = flags(0);
    let mut cluster = Cluster::found("redis_cluster", &first.iter().map(String::as_str).collect::<Vec<_>>());
    for at in 1..3 {
        cluster.flags = flags(at);
        cluster.join();
    }
    let mut client = cluster.client(0);
    let mut own = cluster_client(ports[0]);
    assert!(refusal(&mut own, &["CLUSTER", "SLOTS"]).contains("PARTITIONS"));
    assert!(refusal(&mut client, &["CLUSTER", "SLOTS"]).contains("disabled"));
    ask::<()>(&mut client, &["T.PLACE", "db0", "PARTITIONS", "12", "COPIES", "2", "STORAGE", "ram"])
        .expect("it is empty");
    assert!(refusal(&mut own, &["SELECT", "1"]).contains("cluster mode"));
    let knows_all = |own: &mut Connection, nodes: usize| {
        let shown: String = ask(own, &["CLUSTER", "NODES"]).expect("a list");
        shown.lines().count() == nodes
    };
    ask::<()>(&mut own, &["ASKING"]).unwrap();
    ports[..3].iter().for_each(|port| wait_until(|| knows_all(&mut cluster_client(*port), 3)));

    assert_eq!(ask::<u16>(&mut own, &["CLUSTER", "KEYSLOT", "{foo}bar"]).unwrap(), 12_182);
    assert!(ask::<String>(&mut own, &["CLUSTER", "INFO"]).unwrap().contains("cluster_state:ok"));
    assert!(!ask::<Vec<redis::Value>>(&mut own, &["CLUSTER", "SHARDS"]).unwrap().is_empty());
    let mut is_moved = |key: u32| {
        ask::<()>(&mut own, &["GET", &key.to_string()]).is_err_and(|refused| refused.code() == Some("MOVED"))
    };
    assert!((0..100).any(&mut is_moved), "a third of the keys are on the other two nodes");
    only_the_ordinary_port_spans_partitions(&mut own, &mut client);
    ports[..3].iter().for_each(|port| a_keyless_script_cannot_span_partitions(&mut cluster_client(*port)));

    let running: Vec<Child> = clients().into_iter().map(|client| start(client, ports[0])).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let rust = ClusterClient::new([("127.0.0.1", ports[0])]).unwrap();
    let mut rust = runtime.block_on(rust.get_async_connection()).unwrap();
    let (mut size, mut written) = (0, 0);
    let mut grows = |cluster: &Cluster| {
        // All clients keep writing.
        for key in written..written + 50 {
            wait_until(|| runtime.block_on(rust.set::<_, _, ()>(format!("rust:{key}"), key)).is_ok());
        }
        written += 50;
        wait_until(|| {
            ask::<usize>(&mut cluster.client(0), &["DBSIZE"])
                .is_ok_and(|now| now > size + 200 || running.is_empty())
        });
        size = ask(&mut cluster.client(0), &["DBSIZE"]).unwrap_or(size);
    };
    grows(&cluster);
    cluster.kill(2);
    grows(&cluster);
    cluster.flags = flags(3);
    cluster.join();
    wait_until(|| knows_all(&mut own, 3));
    grows(&cluster);
    running.into_iter().for_each(finish);
    (0..written).for_each(|key| {
        assert_eq!(runtime.block_on(rust.get::<_, usize>(format!("rust:{key}"))).unwrap(), key)
    });
}

fn cluster_client(port: u16) -> Connection {
    crate::crash::connect((Ipv4Addr::LOCALHOST, port).into()).expect("it listens")
}
