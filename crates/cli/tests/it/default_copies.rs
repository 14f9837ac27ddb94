//! A cluster shares its data by default, and reports the data that stays local.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon::erlang::{Cookie, ErlangConfig};
use mnemon::testing::TestCluster;
use redis::Connection;

use crate::beam::{Elixir, Epmd, has_program};
use crate::cluster::{Cluster, LOCAL, ask, refusal};
use crate::crash::connect;
use crate::data::place;
use crate::failover::named_master;
use crate::http::request;
use crate::partitions::ctl;
use crate::process::{Running, binary, binary_on, finished, wait_until};

const COOKIE: &str = "default copies";

#[cfg(test)]
fn run(client: &mut Connection, command: &str) {
    ask::<()>(client, &Vec::from_iter(command.split(' ')))
        .unwrap_or_else(|cause| panic!("{command}: {cause}"));
}

pub(crate) fn has_local_data_alarm(node: &Running) -> bool {
    request(node, "GET /api/v1/alarms", &[], "").contains("\"local_data\"")
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn writes_through_every_interface_survive_the_loss_of_any_node() {
    if !has_program("elixir") {
        return;
    }
    let (runtime, epmd) = (tokio::runtime::Runtime::new().unwrap(), Epmd::start());
    // Each start gets another Erlang name, because EPMD may still list the last one.
    let (starts, epmd_address) = (Arc::new(AtomicUsize::new(0)), epmd.address);
    let mut cluster = runtime
        .block_on(TestCluster::start_with(3, move |node| {
            let name = format!("n{}@127.0.0.1", starts.fetch_add(1, Ordering::SeqCst)).parse().unwrap();
            let mut config = ErlangConfig::new(name, Cookie::new(COOKIE).unwrap());
            config.epmd = epmd_address;
            node.resp(SocketAddr::from(([127, 0, 0, 1], 0)))
                .resp_threads(1)
                .erlang(config)
                .erlang_user("default")
        }))
        .unwrap();
    let client = |cluster: &TestCluster, at: usize| connect(cluster[at].resp_addr().unwrap()).unwrap();
    let home = place("default-copies-elixir");
    std::fs::create_dir_all(&home).unwrap();
    epmd.wait_for_nodes(3);
    let mut elixir = Elixir::start(&home, COOKIE, &epmd);

    let locks =
        [0, 1, 2].map(|at| ask::<Option<String>>(&mut client(&cluster, at), &["SET", "lock", "1", "NX"]));
    assert_eq!(locks.iter().flatten().flatten().count(), 1, "{locks:?}");
    let mut tables = vec!["erlang", "rust"];
    for storage in ["ram", "disc", "disc_only"] {
        run(&mut client(&cluster, 0), &format!("T.CREATE {storage} STORAGE {storage}"));
        run(&mut client(&cluster, 0), &format!("T.WRITE {storage} [1,2]"));
        tables.push(storage);
    }
    runtime.block_on(async {
        cluster[1].open_or_create::<(u32, u32)>("rust").await.unwrap().write(&(1, 2)).await.unwrap();
    });
    let written = elixir.evaluate(
        r#"{Mnemon.create_table(:"n2@127.0.0.1", :erlang), Mnemon.write(:"n2@127.0.0.1", {:erlang, 1, 2})}"#,
    );
    assert_eq!(written, "{:ok, :ok}");

    for lost in 0..3 {
        runtime.block_on(cluster.kill(lost));
        let mut survivor = client(&cluster, (lost + 1) % 3);
        wait_until(|| ask::<String>(&mut survivor, &["GET", "lock"]).is_ok());
        for table in &tables {
            let mut found = Ok(Vec::new());
            wait_until(|| {
                found = ask::<Vec<String>>(&mut survivor, &["T.READ", table, "1"]);
                found.is_ok()
            });
            assert_eq!(found.unwrap(), [r#"{"key":1,"val":2}"#], "{table} without node {lost}");
        }
        runtime.block_on(cluster.restart(lost)).unwrap();
    }
    runtime.block_on(cluster.shutdown());
}

#[test]
fn local_data_is_not_counted_by_wait_and_is_not_left_behind_unasked() {
    let mut cluster = Cluster::found("local-data", LOCAL);
    // The default of the cluster overrides the option of another node.
    cluster.flags = vec!["--default-copies".to_owned(), "all".to_owned()];
    cluster.join();
    cluster.join();
    let (mut first, mut second) = (cluster.client(0), cluster.client(1));
    let wait = |client: &mut Connection| ask::<i64>(client, &["WAIT", "2", "30000"]).unwrap();
    for command in
        ["T.CREATE shared COPIES all", "T.CREATE plain", "T.CREATE own COPIES local", "T.WRITE own [1,1]"]
    {
        run(&mut second, command);
    }
    assert!(refusal(&mut first, &["T.READ", "plain", "1"]).contains("NOTABLE"));
    for (writes, copies) in [
        (&["T.WRITE shared [1,1]"][..], 0),
        (&["T.WRITE shared [1,2]"], 2),
        (&["SET k v", "T.WRITE shared [1,3]"], 0),
    ] {
        writes.iter().for_each(|write| run(&mut second, write));
        assert_eq!([wait(&mut second), wait(&mut second)], [copies; 2], "{writes:?}");
    }
    assert_eq!(wait(&mut first), 0, "its database is local");

    run(&mut second, "T.WRITE plain [1,1]");
    let refused_leave = |at: usize, flags: &[&str]| {
        let leave =
            finished(binary().args(["ctl", "leave", "--connect", &cluster.node(at).http()]).args(flags));
        assert!(!leave.status.success());
        String::from_utf8_lossy(&leave.stderr).into_owned()
    };
    for flags in [&[][..], &["--detach"]] {
        let message = refused_leave(1, flags);
        assert!(message.contains("the rows of db0, plain;"), "{message}");
    }

    let chosen = ctl(&cluster, 0, &["default-copies", "all"]);
    assert!(chosen.contains("db0 stays local, because n2 has keys") && !chosen.contains("db1"), "{chosen}");
    for command in ["SELECT 1", "SET shared 1", "T.CREATE later STORAGE ram", "T.WRITE later [1,1]"] {
        run(&mut first, command);
    }
    run(&mut second, "SELECT 1");
    assert_eq!(ask::<i64>(&mut second, &["GET", "shared"]).unwrap(), 1);
    assert_eq!(ask::<Vec<String>>(&mut second, &["T.READ", "later", "1"]).unwrap().len(), 1);

    run(&mut second, "T.PLACE db0 COPIES local");
    assert!(refused_leave(1, &[]).contains("the rows of plain;"));
    ctl(&cluster, 1, &["leave", "--accept-data-loss"]);
    run(&mut cluster.client(2), "T.CREATE cache COPIES local");
    run(&mut cluster.client(2), "T.WRITE cache [1,1]");
    ctl(&cluster, 2, &["leave"]);
}

#[test]
fn the_tables_of_a_standalone_node_raise_an_alarm_in_a_cluster_until_they_are_confirmed() {
    let place = crate::data::kept_place("standalone-founder");
    let alone = Running::start(&mut binary_on(&place.join("n1")));
    for command in ["SET k v", "T.CREATE users", "T.WRITE users [1,1]"] {
        run(&mut connect(alone.address()).unwrap(), command);
    }
    alone.stop();
    let mut cluster = Cluster::found_in(place, &[], |_| Vec::new());
    cluster.join();
    assert_eq!(ask::<String>(&mut cluster.client(1), &["GET", "k"]).unwrap(), "v");
    wait_until(|| has_local_data_alarm(cluster.node(0)));
    assert!(ctl(&cluster, 0, &["status"]).contains("default copies"));
    ctl(&cluster, 1, &["default-copies", "all"]);
    wait_until(|| !has_local_data_alarm(cluster.node(0)));
    assert!(refusal(&mut cluster.client(1), &["T.READ", "users", "1"]).contains("NOTABLE"));
}

#[test]
fn an_empty_replicated_database_can_become_eventual() {
    let mut cluster = Cluster::found("replicated-to-eventual", &[]);
    cluster.join();
    cluster.join();
    let mut client = cluster.client(1);
    run(&mut client, "SET k v");
    assert!(refusal(&mut client, &["T.PLACE", "db0", "CONSISTENCY", "eventual"]).contains("it has keys"));
    run(&mut client, "DEL k");
    // This node learns of the changes when it catches up.
    cluster.kill(2);
    run(&mut client, "T.PLACE db0 CONSISTENCY eventual");
    run(&mut client, "T.PLACE db1 PARTITIONS 2 COPIES 2 CONSISTENCY eventual");
    for command in ["SET k 0", "SELECT 1", "SET k 1"] {
        run(&mut client, command);
    }
    cluster.restart(2);
    cluster.stop(1);
    cluster.restart(1);
    for (at, database) in [(1, "0"), (2, "0"), (1, "1"), (2, "1")] {
        let mut client = cluster.client(at);
        run(&mut client, &format!("SELECT {database}"));
        wait_until(|| ask::<String>(&mut client, &["GET", "k"]).is_ok_and(|value| value == database));
        assert!(refusal(&mut client, &["SETNX", "k", "2"]).contains("eventually consistent"));
    }
}

#[test]
fn sentinel_clients_are_not_led_away_from_local_keys() {
    let flags = ["--sentinel", "shop", "--resp-sentinel", "127.0.0.1:0"];
    let mut cluster = Cluster::found("sentinel-local", &[&flags[..], LOCAL].concat());
    cluster.flags = flags.map(str::to_owned).into();
    cluster.join();
    cluster.join();
    let holder = Some(cluster.node(1).address().port());
    run(&mut cluster.client(1), "SET k v");
    wait_until(|| (0..3).all(|at| named_master(&cluster, at) == holder));
    cluster.kill(1);
    wait_until(|| [0, 2].into_iter().all(|at| named_master(&cluster, at).is_none()));
    cluster.restart(1);
    wait_until(|| (0..3).all(|at| named_master(&cluster, at) == holder));
}
