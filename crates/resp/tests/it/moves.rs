//! Transactions that run while their tables move.

use mnemon_node::Node;
use mnemon_resp::protocol::Reply;

use crate::client::Client;
use crate::cluster::{exec, on_three_nodes};

fn connect(node: &Node) -> Client {
    Client::connect(node.resp_addr().unwrap())
}

/// Repeats a transaction while another client runs the `changes`. Its first command must increment a counter.
fn count_during(
    changes: &[&str],
    operator: &Node,
    client: &Node,
    transaction: impl Fn(&mut Client) -> Reply,
) {
    let (mut operator, mut client) = (connect(operator), connect(client));
    client.say("DEL count");
    std::thread::scope(|scope| {
        let changing = scope.spawn(move || {
            changes.iter().for_each(|change| assert_eq!(operator.say(change), Reply::OK, "{change}"));
        });
        for count in (1..).take_while(|_| !changing.is_finished()) {
            let reply = transaction(&mut client);
            assert!(matches!(&reply, Reply::Array(all) if all[0] == Reply::Int(count)), "{count}: {reply:?}");
        }
    });
}

#[test]
fn transactions_outlast_the_move_of_a_local_table_and_the_removal_of_a_replica() {
    on_three_nodes("moves", false, |nodes| {
        assert_eq!(connect(&nodes[0]).say("T.CREATE t ATTRS id:int,v COPIES local"), Reply::OK);
        let moves = ["T.STORAGE t disc_only", "T.STORAGE t ram"].repeat(3);
        for is_watched in [false, true] {
            count_during(&moves, &nodes[0], &nodes[0], |client| {
                if is_watched {
                    assert_eq!(client.say("WATCH count"), Reply::OK);
                }
                exec(client, &["INCR count", "T.WRITE t [1,2]"])
            });
        }

        assert_eq!(connect(&nodes[0]).say("T.PLACE db0 COPIES n1,n2,n3"), Reply::OK);
        count_during(&["T.PLACE db0 COPIES n1,n2"], &nodes[0], &nodes[2], |client| {
            exec(client, &["INCR count", "EVAL return(redis.call('INCR',KEYS[1])) 1 other"])
        });
    });
}
