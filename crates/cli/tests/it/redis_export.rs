//! Exports to RDB files, which a real Redis server then loads.

use std::fs;
use std::path::{Path, PathBuf};

use redis::{Connection, Value};

use crate::backup::{done, refused, start};
use crate::cluster::{Cluster, ask};
use crate::data::place;
use crate::process::{Running, binary_on, wait_until};
use crate::redis_import::{Redis, client_of, run};

/// An empty directory, and the path of `dump.rdb` in it.
fn destination(name: &str) -> (PathBuf, String) {
    let directory = place(name);
    fs::create_dir_all(&directory).expect("the directory can be created");
    let file = directory.join("dump.rdb").display().to_string();
    (directory, file)
}

fn load(directory: &Path) -> Option<Redis> {
    let directory = directory.to_str().expect("the path is UTF-8");
    let server = Redis::start_with(&["--dir", directory, "--sanitize-dump-payload", "yes"])?;
    wait_until(|| ask::<u64>(&mut server.client(), &["DBSIZE"]).is_ok());
    Some(server)
}

fn compare(ours: &mut Connection, theirs: &mut Connection, commands: &[&str]) {
    for command in commands {
        assert_eq!(run::<Value>(ours, command), run::<Value>(theirs, command), "{command}");
    }
}

#[test]
fn redis_loads_every_value_type_from_an_export() {
    let node = start(&place("rdb-types"));
    let (directory, file) = destination("rdb-types-out");
    done(&node, &["ctl", "import", concat!(env!("CARGO_MANIFEST_DIR"), "/../rdb/tests/data/redis-7.0.rdb")]);
    assert!(done(&node, &["ctl", "export", "--rdb", &file]).contains("16 keys"));
    let Some(server) = load(&directory) else { return };
    let commands = [
        "DBSIZE",
        "MGET bytes long number",
        "PEXPIRETIME expiring",
        "PEXPIRETIME number",
        "LRANGE list-huge 0 -1",
        "HMGET hash-long f n o p",
        "SMISMEMBER set-long 5 a b c d e",
        "ZRANGE zset-long 0 -1 WITHSCORES",
        "XRANGE stream - +",
        "XPENDING stream group",
        "XREADGROUP GROUP group ann STREAMS stream >",
        "SELECT 2",
        "KEYS *",
    ];
    compare(&mut client_of(&node), &mut server.client(), &commands);
}

#[test]
fn an_rdb_export_has_the_databases_of_every_placement() {
    let mut cluster = Cluster::found("rdb-placements", &[]);
    cluster.join();
    let mut ours = cluster.client(0);
    let layouts = [
        "COPIES all",
        "COPIES n1",
        "PARTITIONS 3 COPIES 1",
        "CONSISTENCY eventual",
        "PARTITIONS 2 COPIES 2 CONSISTENCY eventual",
    ];
    for (database, layout) in layouts.iter().enumerate() {
        run::<()>(&mut ours, &format!("T.PLACE db{database} {layout}"));
    }
    // The last database is local to the node that does not export.
    for database in 0..=layouts.len() {
        run::<()>(&mut ours, &format!("SELECT {database}"));
        for command in ["SET a 1 EX 3600", "INCRBY b 7", "HSET c f v", "SADD d m"] {
            run::<()>(&mut ours, command);
        }
    }
    let (directory, file) = destination("rdb-placements-out");
    // Eventual replicas may lag.
    wait_until(|| done(cluster.node(1), &["ctl", "export", "--rdb", &file]).contains("24 keys"));
    let Some(server) = load(&directory) else { return };
    for database in 0..=layouts.len() {
        let select = format!("SELECT {database}");
        let commands = [select.as_str(), "MGET a b", "PEXPIRETIME a", "HGETALL c", "SMEMBERS d"];
        compare(&mut ours, &mut server.client(), &commands);
    }
}

#[test]
fn an_rdb_export_refuses_to_merge_local_databases_and_keeps_the_old_file() {
    let mut cluster = Cluster::found("rdb-conflict", crate::cluster::LOCAL);
    cluster.join();
    for at in 0..2 {
        run::<()>(&mut cluster.client(at), "SET key 1");
    }
    let (directory, file) = destination("rdb-conflict-out");
    fs::write(&file, "old").unwrap();
    let node = cluster.node(0);
    refused(node, &["ctl", "export", "--rdb", &file], "both have keys");
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    assert!(done(node, &["ctl", "export", "--rdb", &file, "--this-node"]).contains("1 keys"));
    assert_eq!(fs::read_dir(directory).unwrap().count(), 1);
    assert!(!done(node, &["ctl", "backup", "list"]).contains("export-"));
}

#[test]
fn an_rdb_export_needs_the_key_of_encrypted_backups() {
    let (directory, file) = destination("rdb-key-out");
    let key = directory.join("backup.key").display().to_string();
    fs::write(&key, "5a".repeat(32)).unwrap();
    let node = Running::start(binary_on(&place("rdb-key")).args([
        "--http",
        "127.0.0.1:0",
        "--backup-key-file",
        &key,
    ]));
    node.connect().ask("T.WAIT 30000 db0", "+OK\r\n");
    refused(&node, &["ctl", "export", "--rdb", &file], "--key-file");
    done(&node, &["ctl", "export", "--rdb", &file, "--key-file", &key]);
}

#[test]
fn expiring_hash_fields_are_exported_only_for_a_chosen_server() {
    let node = start(&place("rdb-fields"));
    let (_, file) = destination("rdb-fields-out");
    let mut client = client_of(&node);
    run::<()>(&mut client, "HSET h a x b y");
    run::<()>(&mut client, "HPEXPIREAT h 4000000000001 FIELDS 1 a");
    refused(&node, &["ctl", "export", "--rdb", &file], "--for valkey");
    for (server, head) in [("redis", b"REDIS0012\xfe\0\x18"), ("valkey", b"VALKEY080\xfe\0\x16")] {
        done(&node, &["ctl", "export", "--rdb", &file, "--for", server]);
        assert!(fs::read(&file).unwrap().starts_with(head), "{server}");
        run::<()>(&mut client, "DEL h");
        done(&node, &["ctl", "import", &file]);
        let times: Vec<i64> = run(&mut client, "HPEXPIRETIME h FIELDS 2 a b");
        assert_eq!(times, [4_000_000_000_001, -1], "{server}");
    }
}
