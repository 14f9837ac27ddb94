//! Generates load on the lab's nodes and reports the results.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_resp::protocol::Reply;
use tokio::time::Instant;

use super::POLL_INTERVAL;
use super::machine::{Machine, NodeAddress, request_failed};
use crate::error::CliError;
use crate::output::print;

/// The pipeline depth.
const PIPELINE: u64 = 100;
const SECOND: Duration = Duration::from_secs(1);

/// Writes `count` keys through a node, numbered from `first`. Returns a summary.
pub(super) fn fill(machine: &Machine, first: u64, count: u64) -> Result<String, CliError> {
    let mut client = machine.client()?;
    let (began, mut written, mut refused) = (Instant::now(), 0, BTreeMap::<String, u64>::new());
    let mut next = first;
    while next < first + count {
        let end = (next + PIPELINE).min(first + count);
        for key in next..end {
            let sent = client.send(&["SET", &format!("key:{key}"), &key.to_string()]);
            sent.map_err(|cause| request_failed(&client, machine.number, "SET", cause))?;
        }
        for _ in next..end {
            let reply = client.receive();
            match reply.map_err(|cause| request_failed(&client, machine.number, "SET", cause))? {
                Reply::Error(text) => {
                    let word = text.split(' ').next().unwrap_or_default().to_owned();
                    *refused.entry(word).or_default() += 1;
                }
                _ => written += 1,
            }
        }
        next = end;
    }
    let seconds = began.elapsed().as_secs_f64();
    let refused: String =
        refused.iter().map(|(word, count)| format!(", {count} failed with {word}")).collect();
    Ok(format!(
        "{written} keys written in {seconds:.2} s, {:.0} per second{refused}\n",
        written as f64 / seconds
    ))
}

/// The results of one node's writes since the last report.
#[derive(Default)]
struct Tally {
    written: AtomicU64,
    refused: AtomicU64,
    longest_ms: AtomicU64,
}

/// Writes through all running nodes concurrently, and prints the results every second.
pub(super) fn watch(running: &[NodeAddress], seconds: u64) -> Result<(), CliError> {
    let tallies: Vec<Tally> = running.iter().map(|_| Tally::default()).collect();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (machine, tally) in running.iter().zip(&tallies) {
            let is_over = &is_over;
            scope.spawn(move || write_until(machine, tally, is_over));
        }
        for _ in 0..seconds {
            let until = Instant::now() + SECOND;
            while let Some(rest) = until.checked_duration_since(Instant::now()).filter(|rest| !rest.is_zero())
            {
                std::thread::park_timeout(rest);
            }
            let line: Vec<String> =
                running.iter().zip(&tallies).map(|(machine, tally)| format_tally(machine, tally)).collect();
            print(&format!("{}\n", line.join("   ")));
        }
        is_over.store(true, Relaxed);
    });
    Ok(())
}

fn format_tally(machine: &NodeAddress, tally: &Tally) -> String {
    let (written, refused) = (tally.written.swap(0, Relaxed), tally.refused.swap(0, Relaxed));
    let longest_ms = tally.longest_ms.swap(0, Relaxed);
    let refused = if refused > 0 { format!(", {refused} refused") } else { String::new() };
    format!("n{}: {written} written, longest {longest_ms} ms{refused}", machine.number)
}

fn write_until(machine: &NodeAddress, tally: &Tally, is_over: &AtomicBool) {
    let key = format!("watched by n{}", machine.number);
    while !is_over.load(Relaxed) {
        let Ok(mut client) = machine.client() else {
            // Keep trying, because the user may restart the node.
            std::thread::park_timeout(POLL_INTERVAL);
            continue;
        };
        while !is_over.load(Relaxed) {
            let began = Instant::now();
            let answer = client.ask(&["INCR", &key]);
            let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            tally.longest_ms.fetch_max(took_ms, Relaxed);
            match answer {
                Ok(Reply::Int(_)) => tally.written.fetch_add(1, Relaxed),
                Ok(_) => tally.refused.fetch_add(1, Relaxed),
                Err(_) => break,
            };
        }
    }
}
