//! Writes that need no sync reach the operating system before they are acknowledged.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::Log;
use mnemon_disc::log::Workers;
use mnemon_disc::testing::{Fate, FaultyDisc};
use mnemon_resp::protocol::Reply;
use mnemon_resp::{Host, Server, ServerConfig, Settings};
use mnemon_store::SystemClock;
use mnemon_table::Catalog;
use mnemon_term::{Record, TermRef};

use crate::client::Client;
use crate::disc::{recover, recover_with_log};

/// A catalog whose databases and table `t` have the durability `none`.
struct Node {
    disc: FaultyDisc,
    catalog: Arc<Catalog>,
    log: Log,
    workers: Workers,
}

impl Node {
    async fn start() -> Self {
        let disc = FaultyDisc::new();
        let (catalog, loading, workers, log) = recover_with_log(&disc, Box::new(SystemClock));
        catalog.load(loading, |_| ()).unwrap();
        let node = Self { disc, catalog, log, workers };
        assert_eq!(node.operate("T.CREATE t").await, Reply::OK);
        node
    }

    /// Leaves all later writes to their callers.
    fn stop_committer(&self) {
        self.catalog.sync(Duration::from_secs(30)).unwrap();
        drop(self.workers.take_committer().unwrap());
    }

    /// Runs a command as the HTTP API does.
    async fn operate(&self, command: &str) -> Reply {
        let host = Arc::new(Host::new(self.catalog.clone(), Settings::default()));
        host.run_for_operator(0, &Vec::from_iter(command.split(' '))).await
    }

    /// The size of a table after a crash at this moment.
    fn size_after(&self, fate: Fate, table: &str) -> usize {
        let (catalog, loading, _workers) = recover(&self.disc.restart(fate), Box::new(SystemClock));
        catalog.load(loading, |_| ()).unwrap();
        catalog.get(table).unwrap().local().unwrap().size()
    }
}

fn record(key: i64) -> Record {
    Record::new([TermRef::from(key), TermRef::NIL]).unwrap()
}

#[tokio::test]
async fn a_pipeline_is_written_with_one_call_before_its_replies() {
    let node = Node::start().await;
    node.stop_committer();
    let config = ServerConfig { addr: ([127, 0, 0, 1], 0).into(), ..ServerConfig::default() };
    let server = Server::bind(config, node.catalog.clone()).unwrap();
    let (mut client, before) = (Client::connect(server.local_addr()), node.log.statistics());
    client.send_bytes(String::from_iter((0..16).map(|key| format!("SET {key} v\r\n"))).as_bytes());
    (0..16).for_each(|_| assert_eq!(client.receive().0, Reply::OK));
    assert_eq!(node.size_after(Fate::Kept, "db0"), 16);
    assert_eq!(client.say("DBSIZE"), Reply::Int(16));
    let after = node.log.statistics();
    assert_eq!((after.writes, after.syncs), (before.writes + 1, before.syncs));

    let commands = ["MSET a 1", "SETNX b 1", "RPUSH c 1"].map(|command| Vec::from_iter(command.split(' ')));
    let script = vec!["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", "d"];
    for (done, command) in commands.iter().chain([&script]).enumerate() {
        client.call(command);
        assert_eq!(node.size_after(Fate::Kept, "db0"), 17 + done, "{command:?}");
    }
}

#[tokio::test]
async fn the_tasks_of_one_round_share_one_write() {
    let node = Node::start().await;
    node.stop_committer();
    let (table, before) = (node.catalog.get("t").unwrap(), node.log.statistics().writes);
    let mut tasks = tokio::task::JoinSet::new();
    for key in 0..20 {
        let table = table.clone();
        tasks.spawn(async move { table.write(record(key).as_ref()).await.unwrap() });
    }
    tasks.join_all().await;
    assert_eq!((node.size_after(Fate::Kept, "t"), node.log.statistics().writes), (20, before + 1));
}

#[tokio::test]
async fn a_dirty_write_and_an_operators_command_survive_the_process() {
    let node = Node::start().await;
    assert_eq!(node.operate("T.CREATE synced DURABILITY commit").await, Reply::OK);
    node.stop_committer();
    assert_eq!(node.operate("SET k v").await, Reply::OK);
    assert_eq!(node.size_after(Fate::Kept, "db0"), 1);
    for name in ["t", "synced"] {
        node.catalog.get(name).unwrap().local().unwrap().dirty_write(record(1).as_ref()).unwrap();
        assert_eq!(node.size_after(Fate::Kept, name), 1);
    }
}

#[tokio::test]
async fn an_operators_command_is_synced_before_its_reply() {
    let node = Node::start().await;
    assert_eq!(node.operate("T.CREATE synced DURABILITY commit").await, Reply::OK);
    assert_eq!(node.operate("T.WRITE synced [1,2]").await, Reply::OK);
    assert!(node.catalog.unsynced().is_none());
    assert_eq!(node.size_after(Fate::Lost, "synced"), 1);
}
