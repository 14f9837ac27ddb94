//! Job queues and caches with default settings on a partitioned database, while a node is killed.
//!
//! Each program works without a pause. It prints one byte once it has completed some work, reads a line after the
//! kill, and reaches the end of its input when all partitions are available again. It reports every error and every
//! unfinished job on stderr, and then fails. The programs enforce their own deadlines.

use std::io::{Read as _, Write as _};
use std::process::Stdio;

use crate::cluster::ask;
use crate::eventual_partitions::three;
use crate::process::wait_until;
use crate::redis_cluster::{node, succeeds};
use crate::spring::python;

/// The node to kill in each round. Only one of them receives the first node's forwarded writes, and not every kill
/// interrupts one.
const VICTIMS: [usize; 4] = [1, 2, 1, 2];
const LIBRARIES: [&str; 5] = ["celery", "rq", "dramatiq", "django-redis", "bullmq"];

fn are_installed() -> bool {
    succeeds(&mut python("import celery, django_redis, dramatiq, rq"))
        && succeeds(&mut node("require('bullmq')"))
}

#[test]
#[ignore = "waits for failures: `just all` runs it"]
fn job_queues_and_caches_work_on_partitions_while_a_node_is_killed() {
    if !are_installed() {
        let are_required = std::env::var_os("MNEMON_REQUIRE_CLIENTS").is_some_and(|value| value == "1");
        assert!(
            !are_required,
            "celery, rq, dramatiq, bullmq and django-redis are required, and one is missing"
        );
        return println!("skipped: celery, rq, dramatiq, bullmq or django-redis is missing");
    }
    for victim in VICTIMS {
        let failures = run_during_a_kill(victim);
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}

/// Returns the reports of the libraries that have failed.
fn run_during_a_kill(victim: usize) -> Vec<String> {
    let mut cluster = three("libraries", &[]);
    let mut client = cluster.client(0);
    ask::<()>(&mut client, &["T.PLACE", "db0", "PARTITIONS", "16", "COPIES", "2"]).expect("db0 is placed");
    let port = cluster.node(0).address().port().to_string();
    let mut programs = LIBRARIES.map(|library| {
        let mut program = match library {
            "bullmq" => node(include_str!("libraries.js")),
            _ => python(include_str!("libraries.py")),
        };
        program.arg(&port).arg(library).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        (library, program.spawn().expect("the interpreter is installed"))
    });
    // Reading and writing fail only if a program has exited, which is reported below.
    for (_, program) in &mut programs {
        drop(program.stdout.as_mut().expect("it is piped").read_exact(&mut [0]));
    }
    cluster.kill(victim);
    for (_, program) in &mut programs {
        drop(program.stdin.as_mut().expect("it is piped").write_all(b"killed\n"));
    }
    // `DBSIZE` needs a quorum of every partition.
    wait_until(|| ask::<usize>(&mut client, &["DBSIZE"]).is_ok());
    for (_, program) in &mut programs {
        drop(program.stdin.take());
    }
    let mut failures = Vec::new();
    for (library, program) in programs {
        let output = program.wait_with_output().expect("the program exits");
        if !output.status.success() || !output.stdout.ends_with(b"ok\n") {
            let report = String::from_utf8_lossy(&output.stderr);
            failures.push(format!("{library} failed with {}:\n{report}", output.status));
        }
    }
    failures
}
