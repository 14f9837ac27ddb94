//! A load generator that repeats one command. It is the same for all RESP servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::client::VALUE_LEN;
use crate::clock;
use crate::error::Error;

pub(super) const KEYS: u64 = 100_000;
/// The time that a client has to finish its last batch after the measurement.
const LAST_BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) clients: usize,
    pub(super) pipeline: usize,
    /// `SET` or `GET` of random keys.
    pub(super) command: &'static str,
    pub(super) database: u8,
    /// Whether to send `WAIT` for one replica after each batch.
    pub(super) waits: bool,
}

/// A port and the keys to request from it.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) port: u16,
    /// The numbers of the keys. There is at least one.
    pub(super) keys: Arc<[u64]>,
}

impl Target {
    /// A port that serves every key.
    pub(super) fn all_keys(port: u16) -> Self {
        Self { port, keys: (0..KEYS).collect() }
    }
}

/// Completed commands per second on one port.
pub(super) fn rate(port: u16, work: Work, phase: Duration) -> Result<f64, Error> {
    total_rate(&[Target::all_keys(port)], work, phase)
}

/// Completed commands per second, with the clients divided evenly among `targets`. An error reply or a missing
/// key fails the measurement.
pub(super) fn total_rate(targets: &[Target], work: Work, phase: Duration) -> Result<f64, Error> {
    let failed = |port| move |source| Error::Network { port, what: "a load client failed", source };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(failed(0))?.block_on(async move {
        let (done, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let mut clients = Vec::new();
        for (seed, target) in (1..).zip(targets.iter().cycle().take(work.clients)) {
            let port = target.port;
            let stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(failed(port))?;
            stream.set_nodelay(true).map_err(failed(port))?;
            let client = run_client(stream, work, target.keys.clone(), seed, done.clone(), is_over.clone());
            clients.push((port, tokio::spawn(client)));
        }
        // Warm up for a tenth of the phase.
        tokio::time::sleep(phase / 10).await;
        let (began, before) = (clock::now(), done.load(Relaxed));
        tokio::time::sleep(phase).await;
        let (count, seconds) = (done.load(Relaxed) - before, began.elapsed().as_secs_f64());
        is_over.store(true, Relaxed);
        for (port, client) in clients {
            let finished = tokio::time::timeout(LAST_BATCH_TIMEOUT, client).await;
            let joined = finished.map_err(std::io::Error::from).map_err(failed(port))?;
            joined.map_err(|stopped| Error::Embedded(stopped.to_string()))?.map_err(failed(port))?;
        }
        Ok(count as f64 / seconds)
    })
}

async fn run_client(
    mut stream: TcpStream,
    work: Work,
    keys: Arc<[u64]>,
    mut rng: u64,
    done: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
) -> std::io::Result<()> {
    let (mut request, mut answer) = (Vec::new(), vec![0; 64 << 10]);
    request.extend_from_slice(format!("SELECT {}\r\n", work.database).as_bytes());
    stream.write_all(&request).await?;
    stream.read_exact(&mut answer[..5]).await?;
    while !is_over.load(Relaxed) {
        request.clear();
        for _ in 0..work.pipeline {
            rng ^= rng << 13;
            rng ^= rng >> 7;
            rng ^= rng << 17;
            push_request(&mut request, work.command, keys[rng as usize % keys.len()]);
        }
        if work.waits {
            request.extend_from_slice(b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
        }
        stream.write_all(&request).await?;
        // A value reply has two lines. All other replies have one.
        let lines = if work.command == "GET" { 2 } else { 1 };
        let mut expected = work.pipeline * lines + usize::from(work.waits);
        while expected > 0 {
            let read = stream.read(&mut answer).await?;
            let answer = answer.get(..read).unwrap_or_default();
            if answer.is_empty() {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(reply) = failed_reply(answer) {
                return Err(std::io::Error::other(format!("{} returned {reply:?}", work.command)));
            }
            expected = expected.saturating_sub(answer.iter().filter(|byte| **byte == b'\n').count());
        }
        done.fetch_add(work.pipeline as u64, Relaxed);
    }
    Ok(())
}

/// Appends a request for the key and value that `Client::fill` writes. It avoids `format!`, because the
/// generator competes with the servers for CPU time.
fn push_request(request: &mut Vec<u8>, command: &str, mut key: u64) {
    const KEY_DIGITS: usize = 12;
    let mut digits = [b'0'; VALUE_LEN];
    for digit in digits.iter_mut().rev().take(KEY_DIGITS) {
        *digit += (key % 10) as u8;
        key /= 10;
    }
    let is_set = command == "SET";
    request.extend_from_slice(if is_set { b"*3\r\n$3\r\nSET\r\n" } else { b"*2\r\n$3\r\nGET\r\n" });
    request.extend_from_slice(b"$16\r\nkey:");
    request.extend_from_slice(&digits[VALUE_LEN - KEY_DIGITS..]);
    if is_set {
        request.extend_from_slice(b"\r\n$40\r\n");
        request.extend_from_slice(&digits);
    }
    request.extend_from_slice(b"\r\n");
}

/// The first error or null reply in any part of a reply stream. Values consist of digits, so only those
/// replies contain a minus sign.
fn failed_reply(received: &[u8]) -> Option<String> {
    if !received.contains(&b'-') {
        return None;
    }
    String::from_utf8_lossy(received).lines().find(|line| line.contains('-')).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::push_command;

    #[test]
    fn an_error_or_a_missing_key_is_found_anywhere_in_a_pipeline() {
        assert_eq!(failed_reply(b"+OK\r\n$2\r\n07\r\n:1\r\n"), None);
        let moved = failed_reply(b"+OK\r\n-MOVED 538 127.0.0.1:7001\r\n+OK\r\n");
        assert_eq!(moved.as_deref(), Some("-MOVED 538 127.0.0.1:7001"));
        assert_eq!(failed_reply(b"07\r\n$-1\r\n").as_deref(), Some("$-1"));
    }

    #[test]
    fn requests_have_a_padded_key_and_value() {
        let (mut requests, mut expected) = (Vec::new(), Vec::new());
        push_request(&mut requests, "SET", 90_417);
        push_request(&mut requests, "GET", 7);
        push_command(&mut expected, &[b"SET", b"key:000000090417", format!("{:040}", 90_417).as_bytes()]);
        push_command(&mut expected, &[b"GET", b"key:000000000007"]);
        assert_eq!(requests, expected);
    }
}
