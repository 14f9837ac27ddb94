//! Writes the fixture with the released binary. Its README has the command.

use std::fs;
use std::path::Path;
use std::time::Duration;

use redis::Connection;

use super::{COMMIT, INDEXED, TABLES, USERS};
use crate::backup::done;
use crate::cluster::is_ready;
use crate::data::place;
use crate::nemesis::faults::{self, Machine};
use crate::process::{Running, binary, finished, wait_until};
use crate::released::rows::{LARGE, PHASES, Stored, TERMS, YEAR_2100_MS, ask};
use crate::released::{NODES, connect_all, fixture, node_command};

/// Below the ephemeral range, because a restarted fixture dials its old addresses, which must not belong to another test.
const ADDRESSES: [&str; 3] = ["127.0.0.1:19381", "127.0.0.1:19382", "127.0.0.1:19383"];

#[test]
#[ignore = "rewrites the fixture"]
fn write_the_fixture() {
    let version = finished(binary().arg("--version")).stdout;
    assert!(String::from_utf8_lossy(&version).contains(COMMIT), "MNEMON_BINARY must be a build of {COMMIT}");
    let place = place("released-writer");
    fs::create_dir_all(&place).expect("the directory can be created");
    faults::build(&place);
    let machines = NODES.map(|name| Machine::new(&place.join(name)));

    // A stop takes no snapshot of replicated tables, so this run takes them often.
    let nodes = start(&place, &["--checkpoint-bytes", "2k"]);
    let client = &mut connect_all(&nodes)[0];
    create_tables(client);
    write_phase(client, 1);
    nodes.iter().for_each(|node| node.signal("TERM"));
    nodes.into_iter().for_each(|node| drop(node.end()));

    let nodes = start(&place, &[]);
    write_phase(&mut connect_all(&nodes)[0], 2);
    done(&nodes[0], &["ctl", "backup", "create", "cluster", "--cluster"]);
    let backup = place.join("n1/backups/cluster.backup");
    fs::copy(&backup, fixture(COMMIT, "cluster.backup"))
        .and_then(|_| fs::remove_file(backup))
        .expect("it exists");
    kill_during_job_and_transaction(nodes, &machines[2]);
    for name in NODES {
        drop(fs::remove_dir_all(fixture(COMMIT, name)));
        mnemon_testkit::pack_fixture(&place.join(name), &fixture(COMMIT, name));
    }
}

fn start(place: &Path, flags: &[&str]) -> [Running; 3] {
    let nodes = [0, 1, 2].map(|node| {
        let mut command = node_command(COMMIT, place, NODES[node]);
        command.envs(faults::environment(&place.join(NODES[node])));
        command.arg("--backup-key-file").arg(fixture(COMMIT, "backup.key"));
        command.args(["--default-durability", "commit", "--cluster", ADDRESSES[node]]);
        if node > 0 {
            command.args(["--join", ADDRESSES[0]]);
        }
        Running::start(command.args(flags))
    });
    nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
    nodes
}

fn create_tables(client: &mut Connection) {
    for (name, _, options) in TABLES {
        match name.strip_prefix("db") {
            Some("0") => continue,
            Some(_) => ask(client, &format!("T.PLACE {name} {options}")),
            None => ask(client, &format!("T.CREATE {name} ATTRS id:int,value INDEX value {options}")),
        };
    }
    for (name, options) in INDEXED {
        let schema = "ATTRS id:int,mail:string,team,seat INDEX seat+mail UNIQUE mail,team+seat";
        ask(client, &format!("T.CREATE {name} {schema} {options}"));
    }
    ask(client, "T.PLACE db5 COPIES all");
    // The group with more replicas decides a two-phase commit.
    ask(client, "T.CREATE deciding COPIES n2,n3");
    ask(client, "T.CREATE prepared COPIES n1");
}

fn write_phase(client: &mut Connection, phase: u64) {
    for (name, stored, _) in TABLES {
        // The restart erases the first phase of a table in RAM.
        let phases = if matches!(stored, Stored::Local | Stored::Shared) { &[phase][..] } else { &PHASES };
        for phase in phases {
            match name.strip_prefix("db") {
                Some(number) => write_keys(client, number, *stored != Stored::Eventual, *phase),
                None => write_records(client, name, *phase),
            }
        }
    }
    for (name, _) in INDEXED {
        ask(client, &format!("T.WRITE {name} {}", USERS[phase as usize - 1]));
    }
    ask(client, "SELECT 5");
    ask(client, &format!("HSET fields f{phase} x"));
    ask(client, &format!("HPEXPIREAT fields {} FIELDS 1 f{phase}", YEAR_2100_MS + phase));
}

fn write_records(client: &mut Connection, table: &str, phase: u64) {
    for (id, term) in (phase * 100..).zip(TERMS) {
        ask(client, &format!("T.WRITE {table} [{id},{term}]"));
    }
    ask(client, &format!(r#"T.WRITE {table} [1,"{table}\u0020{phase}"]"#));
    ask(client, &if phase == 1 { format!("T.WRITE {table} [2,0]") } else { format!("T.DELETE {table} 2") });
}

fn write_keys(client: &mut Connection, database: &str, has_ordered_types: bool, phase: u64) {
    ask(client, &format!("SELECT {database}"));
    ask(client, if phase == 1 { "SET deleted x" } else { "DEL deleted" });
    let mut strings = redis::pipe();
    strings.set("replaced", format!("db{database} {phase}")).set(format!("binary:{phase}"), b"\xff\0");
    strings.exec(client).expect("the database is writable");
    ask(client, &format!("SET expiring:{phase} x PXAT {}", YEAR_2100_MS + phase));

    let mut small = vec!["INCRBY counter:@ #", "HSET hash:@ f# v#", "SADD set:@ m#"];
    let mut large = vec![("HSET large:hash", " # v#"), ("SADD large:set", " m#")];
    if has_ordered_types {
        small.extend(["RPUSH list:@ e#", "ZADD zset:@ #.5 m#", "XADD stream:@ #-1 f v#"]);
        small.extend(["XGROUP CREATE stream:@ g# #-0", "XREADGROUP GROUP g# reader STREAMS stream:@ >"]);
        large.extend([("RPUSH large:list", " e#"), ("ZADD large:zset", " # m#")]);
    }
    let numbered = |text: &str, number: u64| text.replace('#', &number.to_string());
    for command in small {
        for suffix in ["#", "both"] {
            ask(client, &numbered(&command.replace('@', suffix), phase));
        }
    }
    for (command, element) in large {
        let numbers = if phase == 1 { 0..LARGE - 1 } else { LARGE - 1..LARGE };
        ask(
            client,
            &numbers.fold(command.to_owned(), |command, number| command + &numbered(element, number)),
        );
    }
}

/// Stalls the disk of n3, so that neither the job nor the transaction's decision can complete.
fn kill_during_job_and_transaction(nodes: [Running; 3], n3: &Machine) {
    let (observer, mut placing, mut writing) =
        (&mut connect_all(&nodes)[0], nodes[0].connect(), nodes[1].connect());
    n3.set_slow_disc(600_000);
    writing.send("MULTI\r\n");
    for table in ["deciding", "prepared"] {
        writing.send(&format!("T.WRITE {table} '[1,\"committed\"]'\r\n"));
    }
    writing.send("EXEC\r\n");
    placing.send("T.PLACE moving_set PARTITIONS 2 COPIES 2\r\n");
    wait_until(|| !ask(observer, "T.CHANGES").is_empty());
    // A read of a row with a prepared write waits.
    observer.set_read_timeout(Some(Duration::from_secs(1))).expect("a deadline can be set");
    wait_until(|| {
        redis::cmd("T.READ").arg("prepared").arg(1).exec(observer).is_err_and(|cause| cause.is_timeout())
    });
    assert!(!ask(&mut connect_all(&nodes)[0], "T.CHANGES").is_empty(), "the job has finished");
    // All nodes are frozen first, so that none reacts to the death of another.
    nodes.iter().for_each(|node| node.signal("STOP"));
}
