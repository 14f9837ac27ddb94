//! Three nodes with default settings, in control groups that limit their memory, are replaced in turn under writes.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use redis::{Cmd, Connection, cmd, pipe};

use crate::cluster::{cluster_address, is_ready};
use crate::crash::connect;
use crate::data::kept_place;
use crate::larger::{body, resident_bytes};
use crate::process::{Running, binary, finished, program, serving, wait_until};
use crate::timed_client::TimedClient;

const LIMIT_BYTES: u64 = 3 << 30;
/// Each element and each string has 4 KiB, so the list and the hash have 300 MB each, and the strings 1.4 GB.
const ELEMENTS: u64 = 73_500;
const STRINGS: u64 = 342_000;
const PIPELINE_DEPTH: usize = 250;

/// A child of this process's control group, with a memory limit.
struct ControlGroup(PathBuf);

impl ControlGroup {
    /// Returns `None` without the permission, or if the parent does not delegate the memory controller.
    fn create(name: &str) -> Option<Self> {
        let own = fs::read_to_string("/proc/self/cgroup").ok()?;
        let version_1 = own.lines().find_map(|line| Some(line.split_once(":memory:")?.1));
        let (parent, limit) = match version_1 {
            Some(path) => (format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes"),
            None => (format!("/sys/fs/cgroup{}", own.trim().strip_prefix("0::")?), "memory.max"),
        };
        let group = Self(Path::new(&parent).join(format!("mnemon-{}-{name}", std::process::id())));
        fs::create_dir(&group.0)
            .and_then(|()| fs::write(group.0.join(limit), LIMIT_BYTES.to_string()))
            .ok()?;
        Some(group)
    }

    /// Starts a node with an empty directory, and waits until it is ready.
    fn start(&self, data: &Path, flags: &[&str]) -> Running {
        let mut shell = program(Path::new("sh"));
        shell
            .args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec "$@""#])
            .arg(&self.0)
            .arg(binary().get_program());
        let mut command = serving(shell, data);
        command.env("MNEMON_SECRET", "known to all nodes of this test").args(["--http", "127.0.0.1:0"]);
        let node = Running::start(command.arg("--name").args(data.file_name()).args(flags));
        wait_until(|| is_ready(&node));
        node
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        drop(fs::remove_dir(&self.0));
    }
}

fn tolerates_a_failure(node: &Running) -> bool {
    finished(binary().args(["check", "quorum", "--connect", &node.http()])).status.success()
}

/// Runs a command for each number, in pipelines, and passes the numbers with their replies to `check`.
#[cfg(test)]
fn for_each<T: redis::FromRedisValue>(
    client: &mut Connection,
    numbers: impl IntoIterator<Item = u64>,
    command: impl Fn(u64) -> Cmd,
    check: impl Fn(u64, T),
) {
    for numbers in Vec::from_iter(numbers).chunks(PIPELINE_DEPTH) {
        let mut commands = pipe();
        numbers.iter().for_each(|number| _ = commands.add_command(command(*number)));
        let replies: Vec<T> = commands.query(client).unwrap();
        numbers.iter().zip(replies).for_each(|(number, reply)| check(*number, reply));
    }
}

/// Changes the list, the hash and a string through each node in turn. Returns the numbers of the acknowledged writes.
fn keep_writing(addresses: &[SocketAddr], attempts: &AtomicU64, is_over: &AtomicBool) -> Vec<u64> {
    let (mut clients, mut acknowledged) = (Vec::from_iter(addresses.iter().map(|_| None)), Vec::new());
    while !is_over.load(Relaxed) {
        let number = attempts.fetch_add(1, Relaxed);
        let at = number as usize % addresses.len();
        let Some(mut client) = clients[at].take().or_else(|| TimedClient::connect(addresses[at]).ok()) else {
            continue;
        };
        let mut writes = pipe();
        writes.atomic().rpush("list", number).hset("hash", format!("new{number}"), number);
        if writes.set(number % STRINGS, body(number % STRINGS)).exec(&mut client).is_ok() {
            acknowledged.push(number);
            clients[at] = Some(client);
        }
    }
    acknowledged
}

#[cfg(test)]
fn check_rows(client: &mut Connection, acknowledged: &[u64]) {
    let has_body = |number: u64, value: String| assert!(value == body(number), "value {number}");
    for_each(client, 0..STRINGS, Cmd::get, has_body);
    for_each(client, 0..ELEMENTS, |number| Cmd::lindex("list", number as isize), has_body);
    for_each(client, 0..ELEMENTS, |number| Cmd::hget("hash", number), has_body);
    let field = |number| Cmd::hget("hash", format!("new{number}"));
    for_each(client, acknowledged.iter().copied(), field, |number, value: u64| assert_eq!(value, number));
    let mut pushed: Vec<u64> = cmd("LRANGE").arg("list").arg(ELEMENTS).arg(-1).query(client).unwrap();
    pushed.sort_unstable();
    assert!(pushed.is_sorted_by(|one, next| one < next), "a write was applied twice");
    assert_eq!(acknowledged.iter().find(|number| pushed.binary_search(number).is_err()), None);
}

/// Stops the writers, also after a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
#[ignore = "takes minutes, root, 9 GiB of memory and 20 GB of disk space: `just all` runs it"]
fn nodes_with_large_rows_and_a_memory_limit_are_replaced_in_turn_under_writes() {
    let names = ["n1", "n2", "n3"];
    let Some(groups) = names.map(ControlGroup::create).into_iter().collect::<Option<Vec<_>>>() else {
        return eprintln!("skipped: cannot create a control group with a memory limit");
    };
    let place = kept_place("capped");
    let mut nodes = vec![groups[0].start(&place.join(names[0]), &["--cluster", "127.0.0.1:0"])];
    for at in 1..3 {
        let flags = ["--cluster", "127.0.0.1:0", "--join", &cluster_address(&nodes[0])];
        nodes.push(groups[at].start(&place.join(names[at]), &flags));
    }
    wait_until(|| tolerates_a_failure(&nodes[0]));
    let (mut client, ignore) = (connect(nodes[0].address()).unwrap(), |_, ()| ());
    for_each(&mut client, 0..ELEMENTS, |number| Cmd::rpush("list", body(number)), ignore);
    for_each(&mut client, 0..ELEMENTS, |number| Cmd::hset("hash", number, body(number)), ignore);
    for_each(&mut client, 0..STRINGS, |number| Cmd::set(number, body(number)), ignore);

    let addresses = Vec::from_iter(nodes.iter().map(Running::address));
    let (attempts, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let acknowledged = std::thread::scope(|scope| {
        let stop = StopOnDrop(&is_over);
        let writers = [(); 8].map(|()| scope.spawn(|| keep_writing(&addresses, &attempts, &is_over)));
        for at in 0..3 {
            let (old, data) = (nodes.remove(0), place.join(names[at]));
            // This fails if the node was killed.
            println!("{} has used up to {} MiB", names[at], resident_bytes(&old, "VmHWM") >> 20);
            let (own, resp, other) =
                (cluster_address(&old), old.address().to_string(), cluster_address(&nodes[0]));
            old.stop();
            fs::remove_dir_all(&data).unwrap();
            let started = tokio::time::Instant::now();
            nodes.push(groups[at].start(&data, &["--cluster", &own, "--resp", &resp, "--join", &other]));
            wait_until(|| nodes.iter().all(tolerates_a_failure));
            println!("{} was replaced in {:.1?}", names[at], started.elapsed());
        }
        drop(stop);
        writers.map(|writer| writer.join().unwrap()).concat()
    });
    assert!(acknowledged.len() > 1_000, "{} writes were acknowledged", acknowledged.len());
    for (name, node) in names.iter().zip(nodes.iter()) {
        check_rows(&mut connect(node.address()).unwrap(), &acknowledged);
        let peak = resident_bytes(node, "VmHWM") >> 20;
        println!("the new {name} has all {} writes, and has used up to {peak} MiB", acknowledged.len());
    }
    drop(nodes);
    fs::remove_dir_all(place).unwrap();
}
