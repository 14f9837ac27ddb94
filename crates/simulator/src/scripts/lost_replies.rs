//! Forwarded commands take effect once, and have their usual replies, although the node that runs them fails.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mnemon_resp::protocol::Reply;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry};
use crate::client::{Client, Failure, text};
use crate::cluster::Cluster;
use crate::invariants::availability::{self, WITHIN_MS};
use crate::timeline::{self, note};

/// The placements of `db1`, `db2` and `db3`.
const PLACEMENTS: [&str; 3] =
    ["COPIES n2,n3 STORAGE disc", "PARTITIONS 6 COPIES 2 STORAGE disc", "PARTITIONS 6 COPIES 2 STORAGE ram"];

/// The commands that a client repeats, each with its reply. `#` counts the repetitions, `@` and `&` are the client's
/// hash tags. Semicolons separate the commands of a transaction, and bars those of a pipeline.
const CYCLES: [&[(&str, &str)]; 13] = [
    &[("INCR @n", "#")],
    &[("MSETNX @a # @b #", "1"), ("GETDEL @a", "#"), ("DEL @a @b", "1")],
    &[("RPUSH @q #", "1"), ("LMOVE @q @r LEFT LEFT", "#"), ("BLPOP @q @r 0", "@r #")],
    &[("SADD @s #", "1"), ("SORT @s STORE @l", "1"), ("SPOP @s", "#")],
    &[("INCR @n;RPUSH @q #;LMOVE @q @r LEFT LEFT;LLEN @r", "# 1 # #")],
    &[("EVAL return(redis.call('INCR',KEYS[1])) 1 @n", "#")],
    &[("INCR @m;EVAL return(redis.call('INCR',KEYS[1])) 1 @n", "# #")],
    &[("EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',ARGV[1])} 1 @n &n", "# #")],
    &[("INCR @n;INCR &n", "# #")],
    &[("INCR @n|RPUSH @q #|INCR &n", "# # #")],
    // The conflicts on this key send the next two to a coordinator on another node.
    &[("SET hot #", "OK")],
    &[("EVAL return{redis.call('EXISTS',KEYS[1])*0,redis.call('INCR',KEYS[2])} 3 hot @n &n", "0 #")],
    &[("SETNX hot 0;INCR @n;INCR &n", "0 # #")],
];
/// The number of clients for each cycle and database.
const CLIENTS: usize = 3;
/// How long the clients work before a fault.
const WARM_UP: Duration = Duration::from_millis(150);
/// Long enough to reconnect, but shorter than an election timeout.
const RECONNECT: Duration = Duration::from_millis(600);
/// How long a replica needs after its start to rejoin its groups, and for its receipts to cover a failover.
const REJOIN: Duration = Duration::from_secs(8);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    // A local database can move only to a placement that includes its node.
    retry(cluster, "T.PLACE db1 COPIES all").await;
    for (database, placement) in (1..).zip(PLACEMENTS) {
        retry(cluster, &format!("T.PLACE db{database} {placement}")).await;
        let mut client = Client::new(cluster, OBSERVER, Some(&database.to_string()));
        client.call("SET hot 0").await.expect("the cluster is healthy");
    }
    let network = &cluster.network;
    for (victim, survivor) in [(1, 2), (2, 1)] {
        let cut = |other| {
            network.cut(victim, other);
            network.cut(other, victim);
        };
        let heal = || {
            for other in [OBSERVER, survivor] {
                network.heal(victim, other);
                network.heal(other, victim);
            }
        };
        let down = cluster.hold(victim);
        run_clients(cluster, &format!("kill{victim}"), async { cluster.kill(victim) }).await;
        drop(down);
        // The survivor leads now, and receives the victim's commits only after they have been withdrawn.
        let delay_commits = async {
            cut(survivor);
            sleep(WARM_UP).await;
            cut(OBSERVER);
            network.reset_connections(OBSERVER);
            sleep(RECONNECT).await;
            heal();
        };
        run_clients(cluster, &format!("delay{victim}"), delay_commits).await;
        run_clients(cluster, &format!("cut{victim}"), async {
            [OBSERVER, survivor].into_iter().for_each(cut)
        })
        .await;
        heal();
    }
}

/// Runs all cycles until each has completed once after the fault.
async fn run_clients(cluster: &Rc<Cluster>, name: &str, fault: impl Future<Output = ()>) {
    availability::check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
    sleep(REJOIN).await;
    let (is_over, mut clients) = (Rc::new(Cell::new(false)), JoinSet::new());
    for database in 1..=PLACEMENTS.len() {
        for (index, cycle) in CYCLES.repeat(CLIENTS).into_iter().enumerate() {
            let client = Client::new(cluster, OBSERVER, Some(&database.to_string()));
            clients.spawn_local(repeat(client, cycle, format!("{name}:{database}:{index}"), is_over.clone()));
        }
    }
    sleep(WARM_UP).await;
    note("run", format_args!("fault {name} begins"));
    fault.await;
    is_over.set(true);
    clients.join_all().await;
}

async fn repeat(mut client: Client, cycle: &[(&str, &str)], tag: String, is_over: Rc<Cell<bool>>) {
    for count in 1_u64.. {
        let is_last = is_over.get();
        let fill = |template: &str| {
            let tagged = template.replace('@', &format!("{{{tag}}}")).replace('&', &format!("{{{tag}+}}"));
            tagged.replace('#', &count.to_string())
        };
        for (command, expected) in cycle {
            let command = fill(command);
            let reply =
                send(&mut client, &command).await.unwrap_or_else(|cause| panic!("{command}: {cause}"));
            assert_eq!(flattened(&reply), fill(expected), "{command}");
        }
        if is_last {
            return;
        }
    }
}

async fn send(client: &mut Client, command: &str) -> Result<Reply, Failure> {
    if command.contains('|') {
        let replies = client.pipeline(&Vec::from_iter(command.split('|').map(str::to_owned))).await;
        return replies.into_iter().collect::<Result<_, _>>().map(Reply::Array);
    }
    if !command.contains(';') {
        return client.call(command).await;
    }
    client.transaction(&Vec::from_iter(command.split(';').map(str::to_owned))).await.map(Reply::Array)
}

fn flattened(reply: &Reply) -> String {
    match reply {
        Reply::Array(elements) => Vec::from_iter(elements.iter().map(flattened)).join(" "),
        other => text(other).unwrap_or_else(|| format!("{other:?}")),
    }
}
