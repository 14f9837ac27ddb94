//! Many clients that use the same keys.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_resp::protocol::Reply;
use mnemon_resp::{Server, ServerConfig};
use mnemon_store::SystemClock;

use crate::client::Client;
use crate::cluster::{exec, on_three_nodes};

const CLIENTS: usize = 12;
const ROUNDS: usize = 10;
/// Increments all its keys, and a key that it does not declare.
const SCRIPT: &str =
    "for _, key in ipairs(KEYS) do redis.call('INCR', key) end return redis.call('INCR', ARGV[1])";

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn contended_scripts_and_pops_take_effect_once_on_every_strong_placement() {
    on_three_nodes("contention", false, |nodes| {
        let placements = ["COPIES all", "COPIES n1", "PARTITIONS 6 COPIES 2 STORAGE ram"];
        for (database, placement) in placements.into_iter().enumerate() {
            let connect = |node: usize| {
                let mut client = Client::connect(nodes[node % 3].resp_addr().unwrap());
                assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
                client
            };
            assert_eq!(connect(0).say(&format!("T.PLACE db{database} {placement}")), Reply::OK);
            for keys in [["{t}a", "{t}b", "{t}c"], ["a", "b", "c"]] {
                scripts_count_each_call_once(&connect, keys);
                assert_eq!(connect(0).say(&format!("DEL {}", keys.join(" "))), Reply::Int(3));
                pops_take_each_element_once(&connect, keys);
                (0..3).for_each(|node| pipelined_scripts_keep_their_order_and_errors(connect(node), keys));
            }
            if database == 0 {
                a_script_selects_the_local_database_of_its_own_node(&connect);
            }
        }
    });
}

#[test]
fn a_long_command_finishes_after_a_few_conflicts_beside_a_writer() {
    const UNION: &str = "ZUNIONSTORE week 2 monday tuesday";
    const SCRIPTED: &str = "return redis.call('ZUNIONSTORE', 'week', 2, 'monday', 'tuesday')";
    let catalog = mnemon_testkit::catalog(Box::new(SystemClock));
    let config = ServerConfig { addr: ([127, 0, 0, 1], 0).into(), threads: 2, ..ServerConfig::default() };
    let server = Server::bind(config, catalog.clone()).unwrap();
    let connect = || Client::connect(server.local_addr());
    let mut client = connect();
    let members = String::from_iter((0..2_000).map(|number| format!(" {number} player{number}")));
    for day in ["monday", "tuesday"] {
        assert_eq!(client.say(&format!("ZADD {day}{members}")), Reply::Int(2_000));
    }
    let is_done = AtomicBool::new(false);
    let outcomes = std::thread::scope(|scope| {
        // At least one of the writers is on another I/O thread than the client.
        for mut writer in [connect(), connect()] {
            assert!(!writer.say("ZINCRBY tuesday 1 player7").is_error());
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    assert!(!writer.say("ZINCRBY tuesday 1 player7").is_error());
                }
            });
        }
        let forms: [fn(&mut Client) -> Reply; 3] = [
            |client| Reply::Array(vec![client.say(UNION)]),
            |client| exec(client, &[UNION]),
            |client| Reply::Array(vec![client.call(&["EVAL", SCRIPTED, "0"])]),
        ];
        let outcomes = forms.map(|send| {
            let before = catalog.conflicts();
            (send(&mut client), catalog.conflicts() - before)
        });
        is_done.store(true, Ordering::Relaxed);
        outcomes
    });
    for (reply, conflicts) in outcomes {
        assert_eq!(reply, Reply::Array(vec![Reply::Int(2_000)]));
        assert!(conflicts <= 8, "{conflicts} conflicts");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn scripts_that_list_keys_are_atomic_beside_a_writer_on_every_strong_placement() {
    on_three_nodes("listing", false, |nodes| {
        let placements = [
            "",
            "COPIES all",
            "COPIES n1",
            "PARTITIONS 1 COPIES 2 STORAGE ram",
            "PARTITIONS 3 COPIES 2 STORAGE ram",
        ];
        for (database, placement) in placements.into_iter().enumerate() {
            let is_local = placement.is_empty();
            let connect = |node: usize| {
                let mut client =
                    Client::connect(nodes[if is_local { 0 } else { node % 3 }].resp_addr().unwrap());
                assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
                client
            };
            if !is_local {
                assert_eq!(connect(0).say(&format!("T.PLACE db{database} {placement}")), Reply::OK);
            }
            std::thread::scope(|scope| {
                let scripts = scope.spawn(|| each_script_takes_the_next_seat(&connect));
                let mut writer = connect(1);
                while !scripts.is_finished() {
                    assert_eq!(
                        [writer.say("SET other 1"), writer.say("DEL other")],
                        [Reply::OK, Reply::Int(1)]
                    );
                }
            });
        }
    });
}

fn each_script_takes_the_next_seat(connect: &(impl Fn(usize) -> Client + Sync)) {
    // The write reads nothing, so only the listing can conflict.
    const TAKE: &str =
        "local n = #redis.call('KEYS', 'seat:*') + 1 redis.call('SET', 'seat:' .. n, 1) return n";
    const COUNT: &str = "return #redis.call('KEYS', 'seat:*')";
    assert_eq!(replies(connect, |client| client.call(&["EVAL", TAKE, "0"])), expected(Reply::Int));
    let seats = Reply::Int(i64::try_from(CLIENTS * ROUNDS).unwrap());
    (0..3).for_each(|node| assert_eq!(connect(node).call(&["EVAL_RO", COUNT, "0"]), seats));
}

/// Lets each client send a command repeatedly, and returns the distinct replies.
fn replies(
    connect: &(impl Fn(usize) -> Client + Sync),
    send: impl Fn(&mut Client) -> Reply + Sync,
) -> BTreeSet<String> {
    let run = |client| {
        let mut client = connect(client);
        Vec::from_iter((0..ROUNDS).map(|_| format!("{:?}", send(&mut client))))
    };
    std::thread::scope(|scope| {
        let run = &run;
        let clients = Vec::from_iter((0..CLIENTS).map(|client| scope.spawn(move || run(client))));
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    })
}

fn expected(reply: impl Fn(i64) -> Reply) -> BTreeSet<String> {
    (1..).take(CLIENTS * ROUNDS).map(|number| format!("{:?}", reply(number))).collect()
}

fn scripts_count_each_call_once(connect: &(impl Fn(usize) -> Client + Sync), [a, b, c]: [&str; 3]) {
    let Reply::Bulk(digest) = connect(0).call(&["SCRIPT", "LOAD", SCRIPT]) else { panic!("no digest") };
    let digest = String::from_utf8(digest).unwrap();
    let evalsha = |node| connect(node).call(&["EVALSHA", &digest, "2", a, b, c]);
    assert_eq!([2, 1].map(evalsha), [1, 2].map(Reply::Int), "all nodes know a loaded script");
    assert_eq!(connect(1).say("SCRIPT FLUSH"), Reply::OK);
    assert!([0, 1, 2].map(evalsha).iter().all(Reply::is_error), "all nodes have forgotten it");
    // Only this node knows the script now, so it must be sent along with a forwarded call.
    assert_eq!(connect(2).call(&["EVAL", SCRIPT, "2", a, b, c]), Reply::Int(3));
    assert_eq!(evalsha(2), Reply::Int(4));
    assert_eq!(connect(0).say(&format!("DEL {a} {b} {c}")), Reply::Int(3));
    assert_eq!(replies(connect, |client| client.call(&["EVAL", SCRIPT, "2", a, b, c])), expected(Reply::Int));
    assert_eq!(connect(1).say(&format!("GET {b}")), Reply::bulk((CLIENTS * ROUNDS).to_string()));
}

fn pipelined_scripts_keep_their_order_and_errors(mut client: Client, [a, b, c]: [&str; 3]) {
    let count = format!("EVAL return(redis.call([[INCR]],KEYS[2])) 2 {a} {b}\r\n");
    let raises = format!("EVAL redis.call([[INCR]],KEYS[2])error([[raised]]) 2 {a} {b}\r\n");
    let invalid = format!("EVAL )( 2 {a} {c}\r\n");
    let parts =
        [count.repeat(3), raises, count.repeat(20), invalid, count, format!("GET {b}\r\nDEL {b}\r\n")];
    client.send_bytes(parts.concat().as_bytes());
    for number in 1..=25 {
        assert!(number != 25 || client.receive().0.is_error(), "the invalid script fails alone");
        let reply = client.receive().0;
        assert!(
            if number == 4 { reply.is_error() } else { reply == Reply::Int(number) },
            "{number}: {reply:?}"
        );
    }
    assert_eq!([client.receive().0, client.receive().0], [Reply::bulk("25"), Reply::Int(1)]);
}

fn pops_take_each_element_once(connect: &(impl Fn(usize) -> Client + Sync), [a, b, c]: [&str; 3]) {
    let elements = Vec::from_iter((1..=CLIENTS * ROUNDS).map(|number| number.to_string()));
    assert!(!connect(0).say(&format!("RPUSH {b} {}", elements.join(" "))).is_error());
    let popped = |number: i64| Reply::Array(vec![Reply::bulk(b), Reply::bulk(number.to_string())]);
    assert_eq!(replies(connect, |client| client.call(&["BRPOP", a, b, c, "20"])), expected(popped));
}

fn a_script_selects_the_local_database_of_its_own_node(connect: &(impl Fn(usize) -> Client + Sync)) {
    const READ_LOCAL: &str = "redis.call('SELECT', 9) return redis.call('GET', 'node')";
    let run = |node: usize| {
        let mut client = connect(node);
        for command in ["SELECT 9", &format!("SET node {node}"), "SELECT 0"] {
            assert_eq!(client.say(command), Reply::OK);
        }
        for _ in 0..3 * ROUNDS {
            assert!(!client.call(&["EVAL", SCRIPT, "1", "a", "b"]).is_error());
            assert_eq!(client.call(&["EVAL", READ_LOCAL, "1", "a"]), Reply::bulk(node.to_string()));
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|node| drop(scope.spawn(move || run(node)))));
}
