//! Backups of a whole cluster, and their restore into other clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use mnemon_backup::{BackupInfo, Scope};
use mnemon_http::api::BackupList;
use redis::{Connection, Value};

use crate::backup::{done, refused, start};
use crate::cluster::{Cluster, ask, refusal};
use crate::data::place;
use crate::operator::get;
use crate::process::{Running, binary, finished, wait_until};

const ROWS: usize = 12;
/// Each layout on five nodes, and its copies on three. Table `tN` and database `dbN` have layout N.
const LAYOUTS: [(&str, &str); 8] = [
    ("COPIES all", "all"),
    ("COPIES 4", "4"),
    ("COPIES n2,n3", "n2,n3"),
    ("COPIES n4,n5 STORAGE ram", "2"),
    ("PARTITIONS 3 COPIES 2", "2"),
    ("PARTITIONS 2 COPIES 2 STORAGE ram", "2"),
    ("CONSISTENCY eventual", "all"),
    ("PARTITIONS 2 COPIES 2 CONSISTENCY eventual", "2"),
];
/// The number of layouts that are strongly consistent.
const STRONG: usize = 6;
/// The node and name of a local table.
type LocalTable = (usize, &'static str);
/// Each local table, before and after the restore.
const LOCAL: [(LocalTable, LocalTable); 5] = [
    ((0, "notes"), (0, "notes")),
    ((1, "notes"), (1, "notes")),
    ((3, "notes"), (0, "notes.n4")),
    ((4, "archive"), (0, "archive")),
    ((4, "db9"), (0, "db9")),
];

fn cluster(name: &str, nodes: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::found(name, flags);
    cluster.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    while cluster.join() + 1 < nodes {}
    cluster
}

#[track_caller]
fn run<T: redis::FromRedisValue>(client: &mut Connection, command: &str) -> T {
    ask(client, &Vec::from_iter(command.split(' '))).unwrap_or_else(|cause| panic!("{command}: {cause}"))
}

fn create(client: &mut Connection, table: &str, layout: &str) {
    let Some(number) = table.strip_prefix("db") else {
        run::<()>(client, &format!("T.CREATE {table} ATTRS id:int,owner INDEX owner TTL 3600000 {layout}"));
        return (0..ROWS)
            .for_each(|id| run(client, &format!(r#"T.WRITE {table} {{"id":{id},"owner":"ada"}}"#)));
    };
    if layout.starts_with("COPIES n") {
        // A local database can move only to nodes that include its own.
        run::<()>(client, &format!("T.PLACE {table} COPIES all"));
    }
    if !layout.contains("local") {
        run::<()>(client, &format!("T.PLACE {table} {layout}"));
    }
    run::<()>(client, &format!("SELECT {number}"));
    run::<()>(client, "HSET hash field value");
    (1..ROWS).for_each(|id| run(client, &format!("SET key{id} {id} EX 3600")));
}

/// The rows that `create` has written, with their expiry times. An eventual table may need a moment to have all.
fn rows(node: &Running, table: &str) -> BTreeSet<String> {
    let mut rows = BTreeSet::new();
    wait_until(|| {
        let text = done(node, &["ctl", "export", table, "-"]);
        rows = text.lines().filter(|row| !row.contains("round")).map(str::to_owned).collect();
        rows.len() >= ROWS
    });
    rows
}

fn settings(client: &mut Connection, table: &str) -> BTreeMap<String, Value> {
    let mut info: BTreeMap<String, Value> = run(client, &format!("T.INFO {table}"));
    if let Some(placement) = info.remove("placement") {
        info.entry("copies".to_owned()).or_insert(placement);
    }
    info.retain(|name, _| {
        ["copies", "partitions", "storage", "consistency", "indexes", "ttl_ms"].contains(&name.as_str())
    });
    info
}

/// Takes a backup while a client raises a counter in each strong database in turn. Returns their value before it.
fn back_up_under_load(cluster: &Cluster) -> u64 {
    let (rounds, mut client) = (AtomicU64::new(0), cluster.client(3));
    std::thread::scope(|scope| {
        let (_running, stopped) = std::sync::mpsc::channel::<()>();
        let rounds = &rounds;
        scope.spawn(move || {
            while stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
                for database in 0..STRONG {
                    run::<()>(&mut client, &format!("SELECT {database}"));
                    run::<()>(&mut client, "INCR round");
                }
                rounds.fetch_add(1, SeqCst);
            }
        });
        wait_until(|| rounds.load(SeqCst) > 0);
        let before = rounds.load(SeqCst);
        done(cluster.node(2), &["ctl", "backup", "create", "whole"]);
        before
    })
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn five_nodes_with_every_placement_are_restored_into_three_and_into_one() {
    let (old, directory) = (cluster("cluster-backup-old", 5, crate::cluster::LOCAL), place("cluster-backup"));
    let (mut client, mut shared) = (old.client(0), Vec::new());
    for (number, (layout, copies)) in LAYOUTS.into_iter().enumerate() {
        for table in [format!("t{number}"), format!("db{number}")] {
            create(&mut client, &table, layout);
            // An eventual table may be read from any of its replicas.
            let asked = if number < STRONG { 0..1 } else { 0..5 };
            let expected: BTreeSet<_> = asked.flat_map(|node| rows(old.node(node), &table)).collect();
            shared.push((settings(&mut client, &table), expected, table, copies));
        }
    }
    let local = LOCAL.map(|((node, table), after)| {
        create(
            &mut old.client(node),
            table,
            if table == "archive" { "COPIES local STORAGE disc_only" } else { "COPIES local" },
        );
        (after, rows(old.node(node), table))
    });
    let (rounds, alone) = (back_up_under_load(&old), start(&directory.join("alone")));
    let file = directory.join("whole.backup").display().to_string();
    refused(old.node(0), &["ctl", "backup", "create", "whole"], "EXISTS");
    done(old.node(4), &["ctl", "backup", "download", "whole", &file]);
    drop(old);

    let new = cluster("cluster-backup-new", 3, &[]);
    let plan = done(new.node(0), &["ctl", "restore", "--file", &file]);
    assert!(plan.contains("was copies n4,n5, ram") && plan.contains("renamed to notes.n4"), "{plan}");
    done(&alone, &["ctl", "restore", "--file", &file]);
    let mut client = new.client(2);
    for (mut before, expected, table, copies) in shared {
        assert_eq!(
            [new.node(2), &alone].map(|node| rows(node, &table)),
            [expected.clone(), expected],
            "{table}"
        );
        let mut after = settings(&mut client, &table);
        assert_eq!(
            redis::from_redis_value(after.remove("copies").unwrap()),
            Ok(copies.to_owned()),
            "{table}"
        );
        before.remove("copies");
        assert_eq!(after, before, "{table}");
        if !table.starts_with("db") {
            assert_eq!(
                run::<Vec<String>>(&mut client, &format!("T.INDEXREAD {table} owner ada")).len(),
                ROWS
            );
        }
    }
    for ((node, table), expected) in local {
        assert_eq!(rows(new.node(node), table), expected, "{table}");
    }
    let counters: [u64; STRONG] = std::array::from_fn(|database| {
        run::<()>(&mut client, &format!("SELECT {database}"));
        run(&mut client, "GET round")
    });
    let [first, .., last] = counters;
    assert!(
        counters.iter().rev().is_sorted() && first <= last + 1 && last >= rounds,
        "{counters:?} after {rounds}"
    );
    assert_eq!([0, 1].map(|node| list(new.node(node)).len()), [0, 0], "temporary backups are deleted");
    refused(&alone, &["ctl", "restore", "--file", &file, "--yes"], "n5/archive: archive already has rows");
    refused(&alone, &["ctl", "restore", "--file", &file, "--tables", "n4/db9,n5/db9"], "use the mode keep");
}

pub(crate) fn list(node: &Running) -> Vec<BackupInfo> {
    let text = done(node, &["ctl", "backup", "list", "-o", "json"]);
    let list = serde_json::Deserializer::from_str(&text).into_iter::<BackupList>().next();
    list.expect("there is output").expect("it begins with the list").backups
}

#[test]
#[ignore = "waits for failures: `just all` runs it"]
fn one_node_takes_the_scheduled_backups_and_another_continues_without_it() {
    let flags = ["--backup-every", "2", "--backup-keep", "1"];
    let mut cluster = cluster("cluster-schedule", 3, &flags);
    create(&mut cluster.client(0), "orders", "COPIES all");
    let mut complete = BTreeSet::new();
    wait_until(|| {
        for backup in
            list(cluster.node(2)).into_iter().filter(|backup| backup.tables.contains(&"orders".to_owned()))
        {
            assert_eq!((backup.scope, backup.location.as_deref()), (Some(Scope::Cluster), Some("n1")));
            complete.insert(backup.name);
        }
        complete.len() >= 3
    });
    assert!(!done(cluster.node(2), &["ctl", "status"]).contains("never"));

    cluster.kill(0);
    wait_until(|| {
        list(cluster.node(2))
            .iter()
            .any(|backup| backup.partial && backup.missing == ["n1/*"] && backup.node == "n2")
    });
    assert!(done(cluster.node(2), &["ctl", "backup", "list"]).contains("partial: lacks n1/*"));
    let has_failed = |cluster: &Cluster| done(cluster.node(1), &["ctl", "status"]).contains("backup failure");
    wait_until(|| has_failed(&cluster));
    cluster.restart(0);
    wait_until(|| !has_failed(&cluster));
}

#[test]
#[ignore = "waits for failures: `just all` runs it"]
fn a_cluster_backup_without_a_replicated_table_fails_and_raises_an_alarm() {
    let mut cluster = cluster("cluster-backup-fails", 3, &[]);
    create(&mut cluster.client(0), "orders", "COPIES n3");
    cluster.kill(2);
    refused(cluster.node(0), &["ctl", "backup", "create"], "PARTIAL the backup would lack orders, n3/*");
    assert_eq!(list(cluster.node(0)), []);
    wait_until(|| done(cluster.node(0), &["ctl", "alarms"]).contains("backup_failed"));
    done(cluster.node(0), &["ctl", "backup", "create", "a", "--allow-partial"]);
    refused(cluster.node(0), &["ctl", "backup", "create", "b", "--this-node"], "PARTIAL");
    done(cluster.node(0), &["ctl", "backup", "create", "b", "--this-node", "--allow-partial"]);
    let missing = Vec::from_iter(list(cluster.node(0)).into_iter().map(|backup| backup.missing.join(" ")));
    assert_eq!(missing, ["orders n3/*", "orders"]);
}

#[test]
fn a_database_is_exported_backed_up_and_restored_through_a_node_without_a_replica() {
    let cluster = cluster("remote-database-backup", 2, &[]);
    let (mut client, remote) = (cluster.client(0), cluster.node(1));
    create(&mut client, "db1", "COPIES 1");
    let (expected, file) =
        (rows(cluster.node(0), "db1"), cluster.data(1).join("db1.csv").display().to_string());
    done(remote, &["ctl", "export", "db1", &file]);
    done(remote, &["ctl", "backup", "create", "remote"]);
    for command in [&["ctl", "restore", "remote"][..], &["ctl", "import", "db1", &file]] {
        run::<()>(&mut client, "FLUSHDB");
        done(remote, command);
        assert_eq!(rows(remote, "db1"), expected, "{command:?}");
    }
}

#[test]
fn a_restore_places_a_database_that_an_interrupted_one_left_on_all_nodes() {
    let cluster = cluster("interrupted-placement", 2, &[]);
    let (mut client, node) = (cluster.client(0), cluster.node(0));
    create(&mut client, "db1", "COPIES 1");
    let before = settings(&mut client, "db1");
    done(node, &["ctl", "backup", "create", "placed"]);
    run::<()>(&mut client, "FLUSHDB");
    run::<()>(&mut client, "T.PLACE db1 COPIES all");
    assert_ne!(settings(&mut client, "db1")["copies"], before["copies"]);
    done(node, &["ctl", "restore", "placed"]);
    assert_eq!(settings(&mut client, "db1")["copies"], before["copies"]);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn tables_that_are_restored_before_the_nodes_join_get_their_copies_back() {
    let (old, directory) = (cluster("early-restore-old", 3, &[]), place("early-restore"));
    let layouts = [
        ("plain", "COPIES 3"),
        ("named", "COPIES n1,n2,n3"),
        ("split", "PARTITIONS 2 COPIES 3"),
        ("db1", "COPIES 3"),
    ];
    layouts.iter().for_each(|(table, layout)| create(&mut old.client(0), table, layout));
    std::fs::create_dir_all(&directory).expect("the directory can be created");
    let file = directory.join("whole.backup").display().to_string();
    done(old.node(0), &["ctl", "backup", "create", "whole"]);
    done(old.node(0), &["ctl", "backup", "download", "whole", &file]);
    drop(old);

    let mut new = Cluster::found("early-restore-new", &[]);
    let cause = refusal(&mut new.client(0), &["T.CREATE", "t", "COPIES", "3"]);
    assert!(cause.contains("the cluster has 1"), "{cause}");
    assert!(
        done(new.node(0), &["ctl", "restore", "--file", &file]).contains("copies until more nodes join: 1")
    );
    new.join();
    new.join();
    wait_until(|| {
        finished(binary().args(["check", "quorum", "--connect", &new.node(1).http()])).status.success()
    });
    wait_until(|| {
        let tables: serde_json::Value =
            serde_json::from_str(&get(new.node(1), "/api/v1/cluster/tables")).expect("JSON");
        let is_everywhere = |name: &str| {
            let mut all = tables["tables"].as_array().into_iter().flatten();
            all.any(|table| {
                table["name"] == name && table["nodes"].as_array().is_some_and(|nodes| nodes.len() == 3)
            })
        };
        layouts.iter().all(|(table, _)| is_everywhere(table))
    });
    layouts.iter().for_each(|(table, _)| assert_eq!(rows(new.node(2), table).len(), ROWS));
}

#[test]
fn a_backup_covers_the_whole_cluster_unless_the_caller_asks_for_less() {
    let mut cluster = cluster("backup-defaults", 3, &[]);
    let mut client = cluster.client(0);
    create(&mut client, "orders", "COPIES all");
    done(cluster.node(0), &["ctl", "backup", "create", "a"]);
    run::<Value>(&mut client, "T.BACKUP b");
    cluster.kill(2);
    refused(cluster.node(0), &["ctl", "backup", "create", "x"], "PARTIAL the backup would lack n3/*");
    assert!(refusal(&mut client, &["T.BACKUP", "x"]).contains("would lack n3/*"));
    run::<Value>(&mut client, "T.BACKUP c orders");
    let reply: BTreeMap<String, Value> = run(&mut client, "T.BACKUP allowpartial d");
    assert!(reply.contains_key("left_out"), "{reply:?}");
    run::<Value>(&mut client, "T.BACKUP THISNODE e");
    done(cluster.node(0), &["ctl", "backup", "create", "f", "--this-node"]);
    refused(cluster.node(0), &["ctl", "restore", "c", "--yes"], "pass --no-backup");
    done(cluster.node(0), &["ctl", "restore", "c", "--yes", "--no-backup"]);
    let describe =
        |of: BackupInfo| format!("{} {} {:?}", of.name, of.scope.expect("it was read"), of.missing);
    assert_eq!(
        Vec::from_iter(list(cluster.node(0)).into_iter().map(describe)),
        ["a cluster []", "b cluster []", "c cluster []", r#"d cluster ["n3/*"]"#, "e node []", "f node []"]
    );
}

#[test]
fn a_node_without_the_key_writes_no_backup_even_if_the_others_are_down() {
    let directory = place("keyless-node");
    std::fs::create_dir_all(&directory).expect("the directory can be created");
    let key = directory.join("key").display().to_string();
    std::fs::write(&key, "1f".repeat(32)).expect("the key can be written");
    let mut cluster = Cluster::found("keyless-node-cluster", &["--backup-key-file", &key]);
    cluster.join();
    wait_until(|| cluster.data(1).join("backup-key-holders").exists());
    cluster.kill(0);
    cluster.kill(1);
    cluster.restart_without_waiting(1);
    let command = ["ctl", "backup", "create", "--this-node", "--allow-partial"];
    refused(cluster.node(1), &command, "NOKEY");
    assert_eq!(list(cluster.node(1)), []);

    // No node has a key any more.
    cluster.restart(0);
    wait_until(|| crate::cluster::is_ready(cluster.node(1)));
    done(cluster.node(1), &command);
}
