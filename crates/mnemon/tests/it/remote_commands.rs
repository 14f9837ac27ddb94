//! Redis commands on a node that has no replica of their database.

use mnemon::Node;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cluster::{cluster_with, stop};
use crate::processes::LIMIT;

/// A client that sends inline commands.
pub(crate) struct Client(BufReader<TcpStream>);

impl Client {
    pub(crate) async fn connect(node: &Node, database: usize) -> Self {
        let stream = TcpStream::connect(node.resp_addr().unwrap()).await.unwrap();
        let mut client = Self(BufReader::new(stream));
        client.check(&[("AUTH operator", "OK"), (format!("SELECT {database}").as_str(), "OK")]).await;
        client
    }

    pub(crate) async fn send(&mut self, commands: &str) {
        self.0.write_all(format!("{commands}\r\n").as_bytes()).await.unwrap();
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        timeout(LIMIT, self.0.read_line(&mut line)).await.expect("a reply arrives in time").unwrap();
        line.strip_suffix("\r\n").expect("the connection is open").to_owned()
    }

    /// Reads one reply, and returns its values separated by spaces.
    pub(crate) async fn reply(&mut self) -> String {
        let (mut values, mut missing) = (Vec::new(), 1);
        while missing > 0 {
            missing -= 1;
            let line = self.line().await;
            match line.split_at(1) {
                ("*" | "$", "-1") => values.push("nil".to_owned()),
                ("*", count) => missing += count.parse::<usize>().unwrap(),
                ("$", _) => values.push(self.line().await),
                (_, value) => values.push(value.to_owned()),
            }
        }
        values.join(" ")
    }

    async fn ask(&mut self, command: &str) -> String {
        self.send(command).await;
        self.reply().await
    }

    /// Runs commands in turn, and compares each reply with the expected one.
    pub(crate) async fn check(&mut self, steps: &[(&str, &str)]) {
        for (command, expected) in steps {
            assert_eq!(self.ask(command).await, *expected, "{command}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn commands_work_from_a_node_without_a_replica() {
    let nodes = cluster_with("remote_commands", 3, |node| {
        node.resp(([127, 0, 0, 1], 0).into())
            .password("operator")
            .user("ada:secret:rw:db1,db3:&news".parse().unwrap())
    })
    .await;
    let placements = [
        ("T.PLACE db1 COPIES n1,n2", "OK"),
        ("T.PLACE db2 COPIES n1,n2", "OK"),
        ("T.PLACE db3 PARTITIONS 3 COPIES 1", "OK"),
        ("T.PLACE db4 COPIES n1", "OK"),
    ];
    Client::connect(&nodes[0], 0).await.check(&placements).await;
    let (near, far) = (&nodes[0], &nodes[2]);
    assert!(far.catalog().directory().remote_group("db1").is_some());
    a_restricted_users_script_reaches_only_its_own_databases(near, far).await;
    multi_runs_session_commands_and_checks_watches(near, far).await;
    for newcomer in 0..nodes.len() {
        blocked_clients_on_three_nodes_are_served_in_arrival_order(&nodes, newcomer).await;
    }
    a_pipeline_keeps_the_order_of_each_key(far).await;
    for node in &nodes {
        a_pipelined_read_sees_the_blocking_pop_before_it(node).await;
    }
    a_pipeline_on_local_and_remote_partitions_gets_the_replies_of_a_local_database(far).await;
    a_failing_command_does_not_affect_the_rest_of_its_pipeline(far).await;
    a_blocking_read_times_out_in_a_pipeline(far).await;
    forwarded_lookups_are_counted(&nodes).await;
    keyspace_events_follow_a_move_or_report_a_gap(near, far).await;
    stop(nodes).await;
}

async fn a_restricted_users_script_reaches_only_its_own_databases(near: &Node, far: &Node) {
    let increment = r#"EVAL "return redis.call('INCR', KEYS[1])" 1 runs"#;
    let mut ada = Client::connect(far, 3).await;
    ada.check(&[("AUTH ada secret", "OK"), (increment, "1"), ("SELECT 1", "OK"), (increment, "1")]).await;
    // Only the replica can refuse this script, because it starts in a permitted database.
    let selects = r#"EVAL "redis.call('SELECT', 2) return redis.call('INCR', KEYS[1])" 1 runs"#;
    let refused = ada.ask(selects).await;
    assert!(refused.contains("no permissions"), "{refused}");
    let publish = r#"EVAL "redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', ARGV[1], 1)" 1 sent"#;
    assert_eq!(ada.ask(&format!("{publish} news")).await, "0");
    let refused = ada.ask(&format!("{publish} commands")).await;
    assert!(refused.contains("one of the channels"), "{refused}");
    ada.check(&[("SELECT 2", "OK")]).await;
    let refused = ada.ask(increment).await;
    assert!(refused.starts_with("NOPERM"), "{refused}");
    Client::connect(near, 2).await.check(&[("GET runs", "nil")]).await;
    Client::connect(far, 1).await.check(&[(selects, "1")]).await;
}

async fn multi_runs_session_commands_and_checks_watches(near: &Node, far: &Node) {
    let (mut client, mut other) = (Client::connect(far, 1).await, Client::connect(near, 1).await);
    let queued = [
        ("MULTI", "OK"),
        ("INCR k", "QUEUED"),
        ("CLIENT SETNAME routed", "QUEUED"),
        ("SELECT 2", "QUEUED"),
        ("INCRBY k 10", "QUEUED"),
    ];
    client.check(&[("WATCH k", "OK")]).await;
    other.check(&[("SET k 5", "OK")]).await;
    client.check(&queued).await;
    // An aborted transaction changes neither the keys nor the session.
    client.check(&[("EXEC", "nil"), ("CLIENT GETNAME", "nil"), ("GET k", "5"), ("WATCH k", "OK")]).await;
    client.check(&queued).await;
    client.check(&[("EXEC", "6 OK OK 10"), ("CLIENT GETNAME", "routed"), ("GET k", "10")]).await;
    other.check(&[("GET k", "6")]).await;
}

async fn blocked_clients_on_three_nodes_are_served_in_arrival_order(nodes: &[Node], newcomer: usize) {
    let key = format!("jobs{newcomer}");
    let replicas = [&nodes[0], &nodes[1]].map(|node| node.catalog().directory().replica("db1").unwrap());
    let mut clients = Vec::new();
    // The clients that are furthest from the queue arrive first, so they would lose a race for the elements.
    for node in nodes.iter().rev() {
        let mut client = Client::connect(node, 1).await;
        client.send(&format!("BLPOP {key} 0")).await;
        clients.push(client);
        let queued = async {
            while replicas.iter().map(|replica| replica.local().unwrap().waiting_clients()).sum::<usize>()
                < clients.len()
            {
                tokio::task::yield_now().await;
            }
        };
        timeout(LIMIT, queued).await.expect("the client joins the queue");
    }
    let mut last = Client::connect(&nodes[newcomer], 1).await;
    assert_eq!(last.ask(&format!("RPUSH {key} a b c d\r\nBLPOP {key} 0")).await, "4");
    clients.push(last);
    for (client, element) in clients.iter_mut().zip(["a", "b", "c", "d"]) {
        assert_eq!(client.reply().await, format!("{key} {element}"));
    }
}

async fn a_pipeline_keeps_the_order_of_each_key(node: &Node) {
    let (mut commands, mut replies) = (Vec::new(), Vec::new());
    for round in 1..=5 {
        for key in 0..8 {
            commands.extend([format!("INCR p{key}"), format!("GET p{key}")]);
            replies.extend([round.to_string(), round.to_string()]);
        }
    }
    // The node has no replica of `db1`, and one of the three partitions of `db3`.
    for database in [1, 3] {
        let mut client = Client::connect(node, database).await;
        client.send(&commands.join("\r\n")).await;
        for (command, expected) in commands.iter().zip(&replies) {
            assert_eq!(client.reply().await, *expected, "{command} in db{database}");
        }
    }
}

/// On a follower that does not have the queue, the pop runs on another node.
async fn a_pipelined_read_sees_the_blocking_pop_before_it(node: &Node) {
    let mut client = Client::connect(node, 1).await;
    for _ in 0..10 {
        client.check(&[("RPUSH popped a", "1")]).await;
        client.send("LLEN popped\r\nBLPOP popped 1\r\nLLEN popped").await;
        for expected in ["1", "popped a", "0"] {
            assert_eq!(client.reply().await, expected, "on {}", node.name());
        }
    }
}

async fn a_pipeline_on_local_and_remote_partitions_gets_the_replies_of_a_local_database(node: &Node) {
    let keys: Vec<String> = (0..13).map(|number| format!("m{number}")).collect();
    let of = node.catalog().partitioned(3).unwrap();
    let is_local = |key: &String| {
        node.catalog().directory().partition_here(&of.names()[of.of_key(key.as_bytes())]).is_some()
    };
    assert!(keys.iter().any(is_local) && !keys.iter().all(is_local));
    // Squares repeat the keys at varying distances, including twice in a row.
    let command = |step: usize| {
        let key = &keys[(step * step + step / 26) % keys.len()];
        if step % 5 < 3 { format!("SET {key} {step}") } else { format!("GET {key}") }
    };
    let commands: Vec<String> = (0..130).map(command).collect();
    let (mut partitioned, mut local) = (Client::connect(node, 3).await, Client::connect(node, 5).await);
    partitioned.send(&commands.join("\r\n")).await;
    local.send(&commands.join("\r\n")).await;
    for (step, command) in commands.iter().enumerate() {
        assert_eq!(partitioned.reply().await, local.reply().await, "step {step}: {command}");
    }
}

async fn a_failing_command_does_not_affect_the_rest_of_its_pipeline(node: &Node) {
    let mut client = Client::connect(node, 1).await;
    client.check(&[("T.CREATE users ATTRS id:int,name UNIQUE name COPIES n1", "OK")]).await;
    let steps = [
        ("SET f text", "OK"),
        ("LPUSH f x", "WRONGTYPE"),
        ("APPEND f s", "5"),
        ("GET f", "texts"),
        ("LLEN f", "WRONGTYPE"),
        ("STRLEN f", "5"),
        ("T.WRITE users [1,7]", "OK"),
        ("T.WRITE users [2,7]", "DUPLICATE"),
        ("T.WRITE users [3,8]", "OK"),
        ("T.DELETE users 1 2 3", "2"),
    ];
    client.send(&steps.map(|(command, _)| command).join("\r\n")).await;
    for (command, expected) in steps {
        assert_eq!(client.reply().await.split(' ').next(), Some(expected), "{command}");
    }
}

async fn a_blocking_read_times_out_in_a_pipeline(node: &Node) {
    for database in [1, 3] {
        let mut client = Client::connect(node, database).await;
        for stream in 0..4 {
            client.send(&format!("XREAD BLOCK 1 STREAMS s{stream} $\r\nPING")).await;
            assert_eq!(
                [client.reply().await, client.reply().await],
                ["nil", "PONG"],
                "s{stream} in db{database}"
            );
        }
    }
}

async fn forwarded_lookups_are_counted(nodes: &[Node]) {
    let counts = async || {
        let mut sums = [0, 0];
        for node in nodes {
            let mut client = Client::connect(node, 0).await;
            client.send("INFO stats\r\nPING").await;
            let mut line = String::new();
            while line != "+PONG" {
                line = client.line().await;
                for (sum, name) in sums.iter_mut().zip(["keyspace_hits:", "keyspace_misses:"]) {
                    *sum += line.strip_prefix(name).map_or(0, |count| count.parse::<u64>().unwrap());
                }
            }
        }
        sums
    };
    let ([hits, misses], mut client) = (counts().await, Client::connect(&nodes[2], 1).await);
    client.check(&[("SET seen v", "OK"), ("GET seen", "v")]).await;
    client.send("GET seen\r\nGET unseen").await;
    assert_eq!([client.reply().await, client.reply().await], ["v", "nil"]);
    assert_eq!(counts().await, [hits + 2, misses + 1]);
}

/// Sets `key` until the subscriber receives its event, and returns all messages received meanwhile.
async fn set_until_notified(writer: &mut Client, subscriber: &mut Client, key: &str) -> Vec<String> {
    let (command, mut messages) = (format!("SET {key} v"), Vec::new());
    let notified = async {
        while !messages.contains(&format!("message __keyevent@4__:set {key}")) {
            writer.check(&[(command.as_str(), "OK")]).await;
            let mut message = subscriber.ask("PING").await;
            while !message.starts_with("pong") {
                messages.push(std::mem::replace(&mut message, subscriber.reply().await));
            }
        }
    };
    timeout(LIMIT, notified).await.expect("the event arrives");
    messages
}

async fn keyspace_events_follow_a_move_or_report_a_gap(near: &Node, far: &Node) {
    let (mut writer, mut subscriber) = (Client::connect(near, 4).await, Client::connect(far, 0).await);
    let subscribe = [
        ("SUBSCRIBE __keyevent@4__:set", "subscribe __keyevent@4__:set 1"),
        ("SUBSCRIBE __keyevent@4__:lagged", "subscribe __keyevent@4__:lagged 2"),
    ];
    subscriber.check(&subscribe).await;
    Client::connect(far, 0).await.check(&[("CONFIG SET notify-keyspace-events E$", "OK")]).await;
    // The events of a remote database start after the reply, so the gap is reported. No later write is missed.
    assert_eq!(subscriber.reply().await, "message __keyevent@4__:lagged ");
    writer.check(&[("SET before v", "OK")]).await;
    assert_eq!(subscriber.reply().await, "message __keyevent@4__:set before");

    writer.check(&[("T.PLACE db4 COPIES n1,n2", "OK"), ("T.PLACE db4 COPIES n2", "OK")]).await;
    let mut written = 0;
    let moved = async {
        // The last write starts after the old replica has been removed.
        let mut has_moved = false;
        while !has_moved {
            has_moved = near.catalog().directory().remote_group("db4").is_some();
            let reply = writer.ask("SET during v").await;
            assert!(reply == "OK" || reply.starts_with("TRYAGAIN"), "{reply}");
            written += usize::from(reply == "OK");
        }
    };
    timeout(LIMIT, moved).await.expect("the database moves");
    let messages = set_until_notified(&mut writer, &mut subscriber, "after").await;
    let count = |part: &str| messages.iter().filter(|message| message.contains(part)).count();
    assert!(count(":lagged") > 0 || count(":set during") == written, "{written} writes: {messages:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_stores_keys_in_partitions_past_240() {
    let nodes =
        cluster_with("many_partitions", 1, |node| node.resp(([127, 0, 0, 1], 0).into()).password("operator"))
            .await;
    let catalog = nodes[0].catalog();
    let mut client = Client::connect(&nodes[0], 0).await;
    client.check(&[("T.PLACE db1 PARTITIONS 244 COPIES 1 STORAGE ram", "OK"), ("SELECT 1", "OK")]).await;
    let of = catalog.partitioned(1).unwrap();
    for partition in 239..244 {
        let mut keys = (0..100_000).map(|number| format!("key{number}"));
        let key = keys.find(|key| of.of_key(key.as_bytes()) == partition).unwrap();
        assert_eq!(client.ask(&format!("SET {key} {partition}")).await, "OK");
        assert_eq!(client.ask(&format!("GET {key}")).await, partition.to_string());
        let name = &of.names()[partition];
        assert_eq!(catalog.directory().partition_here(name).unwrap().local().unwrap().size(), 1, "{name}");
        assert!(catalog.directory().is_partition(name), "{name}");
    }
    client.check(&[("DBSIZE", "5")]).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn info_counts_the_keys_of_a_database_without_a_local_replica() {
    let nodes =
        cluster_with("remote_info", 2, |node| node.resp(([127, 0, 0, 1], 0).into()).password("operator"))
            .await;
    Client::connect(&nodes[0], 0).await.check(&[("T.PLACE db1 COPIES n1", "OK")]).await;
    let mut far = Client::connect(&nodes[1], 1).await;
    far.check(&[("SET a 1", "OK"), ("SET b 2 EX 600", "OK"), ("INFO keyspace", "# Keyspace")]).await;
    assert_eq!(far.line().await, "db1:keys=2,expires=1,avg_ttl=0");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_on_a_remote_table_skips_null_at_format_level_18() {
    let nodes = cluster_with("remote_conditions", 2, |node| {
        node.resp(([127, 0, 0, 1], 0).into()).password("operator").max_format_level(18)
    })
    .await;
    let steps = [
        ("T.CREATE t ATTRS id,age INDEX age COPIES n1", "OK"),
        ("T.WRITE t [1,36]", "OK"),
        ("T.WRITE t [2,null]", "OK"),
        (r#"T.MATCH t '{"age":{">":30}}'"#, r#"{"id":1,"age":36}"#),
    ];
    Client::connect(&nodes[1], 0).await.check(&steps).await;
    stop(nodes).await;
}
