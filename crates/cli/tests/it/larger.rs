//! A `disc_only` table many times larger than its memory budget is filled, read at random, scanned, backed
//! up, transformed and reloaded.

use std::fs;
use std::ops::Range;
use std::sync::LazyLock;

use redis::{Connection, cmd, pipe};

use crate::crash::connect;
use crate::data::place;
use crate::process::{Running, binary_on};

/// The memory budget of all `disc_only` tables, for blocks and changes.
const MEMORY_BYTES: u64 = 16 << 20;
const BODY_BYTES: usize = 4 << 10;
const ROWS: u64 = 8 * MEMORY_BYTES / BODY_BYTES as u64;
const PIPELINE_DEPTH: u64 = 64;
/// The additional memory that `docs/reference/limits.md` allows: allocator caches, buffers for flushes, compactions and
/// the log, and replies in flight.
const OVERHEAD_BYTES: u64 = 48 << 20;
/// The memory of a running transformation: pages of both schemas, and their log entries.
const MOVE_BYTES: u64 = 20 << 20;
/// The allowed growth in memory use when the table doubles. Peak use varies by half of this between identical
/// runs.
const GROWTH_BYTES: u64 = 16 << 20;

/// An incompressible string: a different slice of a long random string for each record.
pub(crate) fn body(id: u64) -> &'static str {
    static LETTERS: LazyLock<String> = LazyLock::new(|| {
        let mut state = 1_u64;
        let mut letter = |_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            char::from(b'a' + ((state >> 33) % 26) as u8)
        };
        (0..1 << 20).map(&mut letter).collect()
    });
    let first = id.wrapping_mul(0x9e37_79b9) as usize % (LETTERS.len() - BODY_BYTES);
    &LETTERS[first..first + BODY_BYTES]
}

fn record(id: u64) -> String {
    format!("{{\"id\":{id},\"text\":\"{}\"}}", body(id))
}

pub(crate) fn resident_bytes(node: &Running, figure: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.id())).expect("the process runs");
    let line = status.lines().find_map(|line| line.strip_prefix(figure)).expect("the figure is there");
    let kilobytes = line.trim_start_matches(':').trim().trim_end_matches(" kB");
    kilobytes.parse::<u64>().expect("a number") << 10
}

fn start(data: &std::path::Path) -> (Running, Connection) {
    let mut command = binary_on(data);
    // The allocator's cached memory and partly used huge pages vary between runs, and hide the actual use.
    command.env("MIMALLOC_PURGE_DELAY", "0").env("MIMALLOC_ALLOW_THP", "0");
    let cache = MEMORY_BYTES.to_string();
    let node = Running::start(command.args(["--disc-cache-bytes", &cache, "--checkpoint-bytes", "8mb"]));
    let client = connect(node.address()).expect("the node listens");
    (node, client)
}

/// Reads random rows, then scans the whole table.
fn read(client: &mut Connection, all: u64) {
    let mut state = 7_u64;
    for _ in 0..all / 8 {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let id = (state >> 33) % all;
        let rows: Vec<String> = cmd("T.READ").arg("large").arg(id).query(client).expect("a read");
        assert_eq!(rows, [record(id)]);
    }
    let mut next = 0;
    while next < all {
        let mut range = cmd("T.RANGE");
        range.arg("large").arg("FROM").arg(next).arg("LIMIT").arg(100);
        let rows: Vec<String> = range.query(client).expect("a range");
        assert!(!rows.is_empty(), "nothing from {next} on");
        for row in rows {
            assert!(row == record(next), "record {next}");
            next += 1;
        }
    }
}

fn write(client: &mut Connection, ids: Range<u64>) {
    for first in ids.clone().step_by(PIPELINE_DEPTH as usize) {
        let mut writes = pipe();
        for id in first..(first + PIPELINE_DEPTH).min(ids.end) {
            writes.cmd("T.WRITE").arg("large").arg(record(id)).ignore();
        }
        writes.query::<()>(client).expect("writes");
    }
}

#[test]
#[ignore = "takes a minute of CPU time unless optimised: `just all` runs it"]
fn a_disc_only_table_stays_within_its_memory_budget_as_it_grows() {
    let data = place("larger");
    let (node, mut client) = start(&data);
    let mut create = cmd("T.CREATE");
    create.arg("large").arg("KIND").arg("ordered_set").arg("ATTRS").arg("id:int,text");
    create.arg("STORAGE").arg("disc_only").arg("DURABILITY").arg("none");
    create.query::<()>(&mut client).expect("a new table");
    let before = resident_bytes(&node, "VmRSS");
    let bound = before + MEMORY_BYTES + OVERHEAD_BYTES;
    write(&mut client, 0..ROWS);
    read(&mut client, ROWS);
    // This fills the block cache, and unflushed changes use memory on top of it.
    write(&mut client, 0..ROWS);
    read(&mut client, ROWS);
    // A backup is streamed, so it needs little extra memory.
    cmd("T.BACKUP").arg("whole").query::<redis::Value>(&mut client).expect("a backup");
    let eight = resident_bytes(&node, "VmHWM");
    assert!(
        eight < bound,
        "{eight} bytes at most, {before} before {} bytes of records came",
        ROWS * BODY_BYTES as u64
    );
    write(&mut client, ROWS..2 * ROWS);
    read(&mut client, 2 * ROWS);
    let sixteen = resident_bytes(&node, "VmHWM");
    assert!(
        sixteen < bound && sixteen < eight + GROWTH_BYTES,
        "{sixteen} bytes of twice as much, {eight} before"
    );
    let mut transform = cmd("T.TRANSFORM");
    transform.arg("large").arg("ATTRS").arg("id:int,text,more").arg("DEFAULTS").arg("{\"more\":1}");
    assert_eq!(transform.query::<u64>(&mut client).expect("a new shape"), 2 * ROWS);
    let transformed = resident_bytes(&node, "VmHWM");
    assert!(transformed < bound + MOVE_BYTES, "{transformed} bytes of a transformation, {sixteen} before");
    transform = cmd("T.TRANSFORM");
    transform.arg("large").arg("ATTRS").arg("id:int,text").arg("DROP").arg("more");
    assert_eq!(transform.query::<u64>(&mut client).expect("the old shape"), 2 * ROWS);
    drop(client);
    node.signal("TERM");
    let (status, log) = node.end();
    assert_eq!(status.code(), Some(0), "{log}");

    let (node, mut client) = start(&data);
    read(&mut client, 2 * ROWS);
    let again = resident_bytes(&node, "VmHWM");
    assert!(again < bound, "{again} bytes after a restart");
    println!(
        "{} MiB of records: at first {} MiB resident, at most {}; of twice as many {}, with a transformation {}; after a restart {}",
        (ROWS * BODY_BYTES as u64) >> 20,
        before >> 20,
        eight >> 20,
        sixteen >> 20,
        transformed >> 20,
        again >> 20
    );
}
