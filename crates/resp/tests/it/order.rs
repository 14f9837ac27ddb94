//! The commands of a connection take effect in order, wherever their rows are.

use mnemon_resp::protocol::Reply;

use crate::client::Client;
use crate::cluster::on_three_nodes;

const ROUNDS: usize = 10;

fn send_all(client: &mut Client, commands: &[String]) {
    client.send_bytes(format!("{}\r\n", commands.join("\r\n")).as_bytes());
}

fn receive_all(client: &mut Client, count: usize) -> Vec<Reply> {
    Vec::from_iter((0..count).map(|_| client.receive().0))
}

fn pipeline(client: &mut Client, commands: &[String]) -> Vec<Reply> {
    send_all(client, commands);
    receive_all(client, commands.len())
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn pipelines_take_effect_in_order_on_every_placement() {
    on_three_nodes("pipeline-order", false, |nodes| {
        let connect = |node: usize, database: usize| {
            let mut client = Client::connect(nodes[node % 3].resp_addr().unwrap());
            assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
            client
        };
        for command in [
            "T.PLACE db0 PARTITIONS 3 COPIES 1 STORAGE ram",
            "T.PLACE db1 PARTITIONS 4 COPIES 3 STORAGE ram",
            "T.PLACE db2 COPIES n1 STORAGE ram",
            "T.CREATE slow ATTRS id:int COPIES n1,n2,n3 STORAGE disc",
        ] {
            assert_eq!(connect(0, 0).say(command), Reply::OK, "{command}");
        }
        for database in 0..2 {
            for node in 0..3 {
                let (client, other) = (&mut connect(node, database), &mut connect(node + 1, database));
                each_command_has_its_own_reply(client, node);
                // Few batches run one after another, and many share a transaction.
                for jobs in [1, 16] {
                    a_woken_client_finds_the_earlier_writes(client, other, jobs);
                    reads_never_go_back_in_time(client, other, jobs + 1);
                }
            }
        }
        a_write_follows_one_in_a_slower_group(&mut connect(0, 2), &mut connect(0, 2));
    });
}

fn each_command_has_its_own_reply(client: &mut Client, node: usize) {
    let steps = ["SET # 1", "LPUSH # x", "INCR #", "GET #"];
    let of_key = |key| steps.map(|step| step.replace('#', &format!("own{node}:{key}")));
    for replies in pipeline(client, &Vec::from_iter((0..100).flat_map(of_key))).chunks(steps.len()) {
        let [set, Reply::Error(error), incremented, read] = replies else { panic!("{replies:?}") };
        assert!(error.starts_with("WRONGTYPE "), "{error}");
        assert_eq!([set, incremented, read], [&Reply::OK, &Reply::Int(2), &Reply::bulk("2")]);
    }
}

fn a_woken_client_finds_the_earlier_writes(producer: &mut Client, worker: &mut Client, jobs: usize) {
    for round in 0..ROUNDS {
        let keys = Vec::from_iter((0..jobs).map(|job| format!("job{round}:{job}")));
        let writes = keys.iter().map(|key| format!("SET {key} {}", "x".repeat(20_000 / jobs)));
        worker.send(&["BLPOP", "queue", "0"]);
        send_all(producer, &Vec::from_iter(writes.chain(["RPUSH queue go".to_owned()])));
        assert_eq!(worker.receive().0, Reply::Array(vec![Reply::bulk("queue"), Reply::bulk("go")]));
        assert_eq!(worker.say(&format!("DEL {}", keys.join(" "))), Reply::Int(jobs.try_into().unwrap()));
        assert_eq!(receive_all(producer, jobs + 1).pop(), Some(Reply::Int(1)));
    }
}

/// All keys have the same count at any moment, so each read returns at least the count of the one before it.
fn reads_never_go_back_in_time(reader: &mut Client, writer: &mut Client, keys: usize) {
    let each = |command: &str| Vec::from_iter((0..keys).map(|key| command.replace('#', &format!("n{key}"))));
    let set_all = |count: usize| format!("MSET {}", each(&format!("# {count}")).join(" "));
    assert_eq!(writer.say(&set_all(0)), Reply::OK);
    send_all(writer, &Vec::from_iter((1..=ROUNDS).map(set_all)));
    let count = |reply: Reply| match reply {
        Reply::Bulk(text) => str::from_utf8(&text).unwrap().parse::<usize>().unwrap(),
        other => panic!("{other:?}"),
    };
    for _ in 0..ROUNDS {
        let counts = Vec::from_iter(pipeline(reader, &each("GET #")).into_iter().map(count));
        assert!(counts.is_sorted(), "{counts:?}");
    }
    assert_eq!(receive_all(writer, ROUNDS), vec![Reply::OK; ROUNDS]);
}

/// Both clients are on a node with replicas of the table and the database.
fn a_write_follows_one_in_a_slower_group(producer: &mut Client, worker: &mut Client) {
    for round in 0..ROUNDS {
        worker.send(&["BLPOP", "queue", "0"]);
        send_all(producer, &[format!("T.WRITE slow [{round}]"), "RPUSH queue go".to_owned()]);
        assert!(matches!(worker.receive().0, Reply::Array(_)));
        let read = worker.say(&format!("T.READ slow {round}"));
        assert!(matches!(&read, Reply::Array(records) if records.len() == 1), "{read:?}");
        assert_eq!(receive_all(producer, 2), [Reply::OK, Reply::Int(1)]);
    }
}

#[test]
fn exactly_one_node_has_the_queue_of_a_database_in_the_main_group() {
    on_three_nodes("one-queue", false, |nodes| {
        let connect = |node: &mnemon_node::Node| Client::connect(node.resp_addr().unwrap());
        assert_eq!(connect(&nodes[0]).say("T.PLACE db0 COPIES all STORAGE disc"), Reply::OK);
        let has_queue = |node: &mnemon_node::Node| {
            assert!(matches!(connect(node).say("INCR applied"), Reply::Int(_)));
            node.catalog().database(0).queue_replica(b"queue").is_some()
        };
        assert_eq!(nodes.iter().filter(|node| has_queue(node)).count(), 1);
    });
}

#[test]
fn a_key_is_not_ambiguous_after_an_earlier_command_of_the_pipeline_has_written_it() {
    on_three_nodes("pipeline-ambiguity", false, |nodes| {
        let mut client = Client::connect(nodes[0].resp_addr().unwrap());
        assert_eq!(client.say("T.CREATE codes ATTRS id,n PARTITIONS 4 COPIES 3 STORAGE ram"), Reply::OK);
        for key in 0..8 {
            client.send(&["T.WRITE", "codes", format!(r#"["{key}",0]"#).as_str()]);
            assert!(!matches!(client.receive().0, Reply::Error(_)));
        }
        let of_key = |key: u8| [format!("T.WRITE codes [{key},0]"), format!("T.COUNTER codes {key} n 1")];
        let replies = pipeline(&mut client, &Vec::from_iter((0..8).flat_map(of_key)));
        assert!(replies.chunks(2).all(|pair| pair[1] == Reply::Int(1)), "{replies:?}");
    });
}
