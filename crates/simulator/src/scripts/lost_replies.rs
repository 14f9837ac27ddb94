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
/// hash tags, and semicolons separate the commands of a transaction.
const CYCLES: [&[(&str, &str)]; 9] = [
    &[("INCR @n", "#")],
    &[("MSETNX @a # @b #", "1"), ("GETDEL @a", "#"), ("DEL @a @b", "1")],
    &[("RPUSH @q #", "1"), ("LMOVE @q @r LEFT LEFT", "#"), ("BLPOP @q @r 0", "@r #")],
    &[("SADD @s #", "1"), ("SORT @s STORE @l", "1"), ("SPOP @s", "#")],
    &[("INCR @n;RPUSH @q #;LMOVE @q @r LEFT LEFT;LLEN @r", "# 1 # #")],
    &[("EVAL return(redis.call('INCR',KEYS[1])) 1 @n", "#")],
    &[("INCR @m;EVAL return(redis.call('INCR',KEYS[1])) 1 @n", "# #")],
    &[("EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',ARGV[1])} 1 @n &n", "# #")],
    &[("INCR @n;INCR &n", "# #")],
];
/// The number of clients for each cycle and database.
const CLIENTS: usize = 3;
/// How long the clients work before a fault.
const WARM_UP: Duration = Duration::from_millis(150);
/// How long a replica needs after its start to rejoin its groups, and to vouch for the receipts of a failover.
const REJOIN: Duration = Duration::from_secs(8);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    // A local database can move only to a placement that includes its node.
    retry(cluster, "T.PLACE db1 COPIES all").await;
    for (database, placement) in (1..).zip(PLACEMENTS) {
        retry(cluster, &format!("T.PLACE db{database} {placement}")).await;
    }
    for victim in [1, 2] {
        let down = cluster.hold(victim);
        run_clients(cluster, &format!("kill{victim}"), || cluster.kill(victim)).await;
        drop(down);
        // The victim keeps running, so its commits race with their withdrawal.
        run_clients(cluster, &format!("reset{victim}"), || cluster.network.reset_connections(OBSERVER)).await;
        let links = || (0..cluster.nodes.len()).filter(|other| *other != victim);
        let links = || links().flat_map(|other| [(victim, other), (other, victim)]);
        let cut = || links().for_each(|(from, to)| cluster.network.cut(from, to));
        run_clients(cluster, &format!("cut{victim}"), cut).await;
        links().for_each(|(from, to)| cluster.network.heal(from, to));
    }
}

/// Runs all cycles until each has completed once after the fault.
async fn run_clients(cluster: &Rc<Cluster>, name: &str, fault: impl FnOnce()) {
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
    fault();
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
