//! Writes the fixtures with the released binaries. Their READMEs have the commands.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use redis::Connection;

use super::commit_160b4ca2::{PATCHED, PATCHED_ROWS, filler, has_group, has_patch};
use super::rows::{LARGE, PHASES, Stored, TERMS, YEAR_2100_MS, ask};
use super::tables::{INDEXED, TABLES, USERS};
use super::{NODES, commit_160b4ca2, commit_a1d9499a, connect_all, fixture, level_17, node_command};
use crate::backup::done;
use crate::cluster::is_ready;
use crate::data::place;
use crate::nemesis::faults::{self, Machine};
use crate::process::{Running, binary, finished, wait_until};

/// Below the ephemeral range, because a restarted fixture dials its old addresses, which must not belong to another test.
const ADDRESSES: [&str; 3] = ["127.0.0.1:19381", "127.0.0.1:19382", "127.0.0.1:19383"];

/// A stop takes no snapshot of replicated tables, so the first run takes them often.
const FREQUENT_CHECKPOINTS: [&str; 2] = ["--checkpoint-bytes", "2k"];

/// Only the tables in `PATCHED` are larger.
const MAX_CHECKPOINT_BYTES: i64 = 10_000;

#[test]
#[ignore = "rewrites the fixture"]
fn write_the_fixture_of_a1d9499a() {
    let writer = Writer::new(commit_a1d9499a::COMMIT);
    let key = fixture(writer.commit, "backup.key").display().to_string();
    let flags = ["--backup-key-file", &key, "--default-durability", "commit"];
    let nodes = writer.start(&[&flags[..], &FREQUENT_CHECKPOINTS].concat());
    let client = &mut connect_all(&nodes)[0];
    create_tables(client);
    write_phase(client, 1);
    stop(nodes);
    writer.finish(writer.start(&flags));
}

#[test]
#[ignore = "rewrites the fixture"]
fn write_the_fixture_of_160b4ca2() {
    let writer = Writer::new(commit_160b4ca2::COMMIT);
    let nodes = writer.start(&FREQUENT_CHECKPOINTS);
    let mut clients = connect_all(&nodes);
    ask(&mut clients[1], "SET only_on n2");
    let client = &mut clients[0];
    // No other table has these placements, so each gets a group of its own.
    for (table, copies) in [("retired1", "1"), ("retired2", "3")] {
        ask(client, &format!("T.CREATE {table} COPIES {copies}"));
        ask(client, &format!("T.WRITE {table} [1,1]"));
    }
    for (table, copies) in PATCHED {
        ask(client, &format!("T.CREATE {table} COPIES {copies}"));
        for key in 0..PATCHED_ROWS {
            ask(client, &format!(r#"T.WRITE {table} [{key},"{}"]"#, filler(key)));
        }
    }
    create_tables(client);
    ask(client, "T.CREATE protected COPIES all MAXENTRIES 500 MAXBYTES 900000");
    ask(client, "T.WRITE protected [1,1]");
    ask(client, "T.PROTECT protected on");
    writer.retire(client, 1);
    write_phase(client, 1);
    stop(nodes);

    writer.machines.iter().for_each(|machine| machine.limit_checkpoints(MAX_CHECKPOINT_BYTES));
    let nodes = writer.start(&FREQUENT_CHECKPOINTS);
    let client = &mut connect_all(&nodes)[0];
    change_patched_tables(client, 1);
    wait_until(|| {
        // The log must grow until the next snapshot.
        ask(client, "T.WRITE protected [1,1]");
        NODES.iter().all(|node| has_patch(&writer.place.join(node).join("cluster")))
    });
    stop(nodes);

    let nodes = writer.start(&[]);
    let client = &mut connect_all(&nodes)[0];
    change_patched_tables(client, 2);
    writer.retire(client, 2);
    writer.finish(nodes);
}

#[test]
#[ignore = "rewrites the fixture"]
fn write_the_fixture_of_level_17() {
    let writer = Writer::new(commit_160b4ca2::COMMIT);
    let nodes = writer.start(&["--max-format-level", "17", "--default-durability", "commit"]);
    let (client, mut placing) = (&mut connect_all(&nodes)[0], nodes[0].connect());
    for (table, copies) in level_17::TABLES {
        ask(client, &format!("T.CREATE {table} COPIES {copies}"));
        ask(client, &format!("T.WRITE {table} [1,1]"));
    }
    writer.machines[2].set_slow_disc(600_000);
    placing.send("T.PLACE moving COPIES n1,n3\r\n");
    wait_until(|| !ask(client, "T.CHANGES").is_empty());
    nodes[2].signal("KILL");
    for (table, _) in level_17::TABLES {
        wait_until(|| redis::cmd("T.WRITE").arg(table).arg("[2,2]").exec(client).is_ok());
    }
    // The group of `moving` keeps its replica on n2, because n3 never receives the rows.
    nodes[..2].iter().for_each(|node| node.signal("STOP"));
    drop(nodes);
    for name in NODES {
        drop(fs::remove_dir_all(level_17::directory_of(name)));
        mnemon_testkit::pack_fixture(&writer.place.join(name), &level_17::directory_of(name));
    }
}

struct Writer {
    commit: &'static str,
    place: PathBuf,
    machines: [Machine; 3],
}

impl Writer {
    fn new(commit: &'static str) -> Self {
        let version = finished(binary().arg("--version")).stdout;
        assert!(
            String::from_utf8_lossy(&version).contains(commit),
            "MNEMON_BINARY must be a build of {commit}"
        );
        let place = place("released-writer");
        fs::create_dir_all(&place).expect("the directory can be created");
        faults::build(&place);
        Self { commit, machines: NODES.map(|name| Machine::new(&place.join(name))), place }
    }

    fn start(&self, flags: &[&str]) -> [Running; 3] {
        let nodes = [0, 1, 2].map(|node| {
            let mut command = node_command(self.commit, &self.place, NODES[node]);
            command.envs(faults::environment(&self.place.join(NODES[node])));
            command.args(["--cluster", ADDRESSES[node]]);
            if node > 0 {
                command.args(["--join", ADDRESSES[0]]);
            }
            Running::start(command.args(flags))
        });
        nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
        nodes
    }

    /// Drops the only table of a group, and waits until all nodes have deleted the group.
    fn retire(&self, client: &mut Connection, group: u32) {
        let exists = || NODES.iter().any(|node| has_group(&self.place.join(node), group));
        assert!(exists());
        ask(client, &format!("T.DROP retired{group}"));
        wait_until(|| !exists());
    }

    /// Writes the second phase, takes the backup, kills the nodes and stores their files.
    fn finish(&self, nodes: [Running; 3]) {
        write_phase(&mut connect_all(&nodes)[0], 2);
        done(&nodes[0], &["ctl", "backup", "create", "cluster", "--cluster"]);
        let backup = self.place.join("n1/backups/cluster.backup");
        fs::copy(&backup, fixture(self.commit, "cluster.backup"))
            .and_then(|_| fs::remove_file(backup))
            .expect("it exists");
        kill_during_job_and_transaction(nodes, &self.machines[2]);
        for name in NODES {
            drop(fs::remove_dir_all(fixture(self.commit, name)));
            mnemon_testkit::pack_fixture(&self.place.join(name), &fixture(self.commit, name));
        }
    }
}

fn stop(nodes: [Running; 3]) {
    nodes.iter().for_each(|node| node.signal("TERM"));
    nodes.into_iter().for_each(|node| drop(node.end()));
}

/// Deletes one row, replaces one and adds one.
fn change_patched_tables(client: &mut Connection, phase: u64) {
    for (table, _) in PATCHED {
        ask(client, &format!("T.DELETE {table} {phase}"));
        for key in [10 + phase, PATCHED_ROWS + phase] {
            ask(client, &format!(r#"T.WRITE {table} [{key},"changed"]"#));
        }
    }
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
