//! Clients that write through the service for the whole test, then check that every acknowledged write exists.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use redis::{RedisResult, cmd};
use tokio::time::Instant;

use super::PASSWORD;
use super::machines::Machines;
use crate::process::wait_until;
use crate::timed_client::TimedClient;

const WRITERS: u64 = 3;

/// A connection to a database.
pub(super) fn connect(address: SocketAddr, database: u8) -> RedisResult<TimedClient> {
    let mut client = TimedClient::connect(address)?;
    redis::pipe().cmd("AUTH").arg(PASSWORD).cmd("SELECT").arg(database).exec(&mut client)?;
    Ok(client)
}

/// The clients' counters.
#[derive(Default)]
pub(super) struct ClientCounters {
    pub(super) acknowledged: AtomicU64,
    /// Connections that the service routed to a node that did not accept them.
    pub(super) unanswered: AtomicU64,
    /// Writes that returned an error.
    pub(super) refused: AtomicU64,
    /// The longest time that a client went without a successful write, in milliseconds.
    pub(super) longest_ms: AtomicU64,
    is_over: AtomicBool,
}

pub(super) struct Load {
    pub(super) met: Arc<ClientCounters>,
    writers: Vec<JoinHandle<Vec<u64>>>,
}

impl Load {
    /// Begins to write into a database.
    pub(super) fn begin(machines: &Arc<Machines>, database: u8) -> Self {
        let met = Arc::new(ClientCounters::default());
        let start = |writer| {
            let (met, machines) = (met.clone(), machines.clone());
            spawn(move || write(&met, &machines, database, writer))
        };
        let load = Self { writers: (0..WRITERS).map(start).collect(), met };
        load.wait_for_progress();
        load
    }

    /// Waits until more has been written.
    pub(super) fn wait_for_progress(&self) {
        let before = self.met.acknowledged.load(Ordering::SeqCst);
        wait_until(|| self.met.acknowledged.load(Ordering::SeqCst) > before + 20);
    }

    /// Stops the writers, and checks that each of these nodes has every acknowledged write.
    #[expect(clippy::print_stdout, reason = "the figures of a trial")]
    pub(super) fn check(self, nodes: &[SocketAddr], database: u8) -> Arc<ClientCounters> {
        self.wait_for_progress();
        self.met.is_over.store(true, Ordering::SeqCst);
        let written: Vec<_> =
            self.writers.into_iter().map(|writer| writer.join().expect("it does not panic")).collect();
        for node in nodes {
            let mut client = connect(*node, database).expect("it is ready");
            for (writer, written) in written.iter().enumerate() {
                for numbers in written.chunks(500) {
                    let keys: Vec<String> =
                        numbers.iter().map(|number| key(writer as u64, *number)).collect();
                    let found: Vec<Option<u64>> =
                        cmd("MGET").arg(keys).query(&mut client).expect("it is read");
                    let lost = numbers.iter().zip(&found).find(|(number, found)| **found != Some(**number));
                    assert_eq!(lost, None, "writer {writer} at {node}");
                }
            }
        }
        let met = self.met;
        println!(
            "{} writes acknowledged, {} refused; {} connections not taken; {} ms at most without a write",
            met.acknowledged.load(Ordering::SeqCst),
            met.refused.load(Ordering::SeqCst),
            met.unanswered.load(Ordering::SeqCst),
            met.longest_ms.load(Ordering::SeqCst)
        );
        met
    }
}

fn key(writer: u64, number: u64) -> String {
    format!("w{writer}:{number}")
}

/// Writes consecutive numbers, and returns the acknowledged ones.
fn write(met: &ClientCounters, machines: &Machines, database: u8, writer: u64) -> Vec<u64> {
    let (mut number, mut turn, mut written, mut last) = (0, writer as usize, Vec::new(), Instant::now());
    while !met.is_over.load(Ordering::SeqCst) {
        let nodes = machines.service();
        turn += 1;
        let Some(node) = nodes.get(turn % nodes.len().max(1)) else {
            std::thread::park_timeout(Duration::from_millis(20));
            continue;
        };
        let Ok(mut client) = connect(*node, database) else {
            met.unanswered.fetch_add(1, Ordering::SeqCst);
            continue;
        };
        let mut put = |number: u64| -> RedisResult<()> {
            cmd("SET").arg(key(writer, number)).arg(number).query(&mut client)
        };
        // Reconnect periodically, as a connection pool does.
        for _ in 0..100 {
            number += 1;
            if put(number).is_err() {
                met.refused.fetch_add(1, Ordering::SeqCst);
                break;
            }
            written.push(number);
            met.acknowledged.fetch_add(1, Ordering::SeqCst);
            met.longest_ms.fetch_max(last.elapsed().as_millis() as u64, Ordering::SeqCst);
            last = Instant::now();
            if met.is_over.load(Ordering::SeqCst) {
                break;
            }
        }
    }
    written
}
