//! A load generator that repeats one command. It is the same for all RESP servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::clock;
use crate::error::Error;

pub(super) const KEYS: u64 = 100_000;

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

/// Completed commands per second.
pub(super) fn rate(port: u16, work: Work, phase: Duration) -> Result<f64, Error> {
    let failed = |source| Error::Network { port, what: "a load client failed", source };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(failed)?.block_on(async move {
        let (done, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let mut clients = Vec::new();
        for client in 0..work.clients {
            let stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(failed)?;
            stream.set_nodelay(true).map_err(failed)?;
            clients.push(tokio::spawn(run_client(
                stream,
                work,
                client as u64 + 1,
                done.clone(),
                is_over.clone(),
            )));
        }
        // Warm up for a tenth of the phase.
        tokio::time::sleep(phase / 10).await;
        let (began, before) = (clock::now(), done.load(Relaxed));
        tokio::time::sleep(phase).await;
        let (count, seconds) = (done.load(Relaxed) - before, began.elapsed().as_secs_f64());
        is_over.store(true, Relaxed);
        for client in clients {
            client.await.map_err(|stopped| Error::Embedded(stopped.to_string()))?.map_err(failed)?;
        }
        Ok(count as f64 / seconds)
    })
}

async fn run_client(
    mut stream: TcpStream,
    work: Work,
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
            let key = format!("key:{:012}", rng % KEYS);
            let command = match work.command {
                "SET" => format!("*3\r\n$3\r\nSET\r\n$16\r\n{key}\r\n$40\r\n{:040}\r\n", rng % KEYS),
                _ => format!("*2\r\n$3\r\nGET\r\n$16\r\n{key}\r\n"),
            };
            request.extend_from_slice(command.as_bytes());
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
            if answer.is_empty() || answer.starts_with(b"-") {
                return Err(std::io::Error::other(String::from_utf8_lossy(answer).into_owned()));
            }
            expected = expected.saturating_sub(answer.iter().filter(|byte| **byte == b'\n').count());
        }
        done.fetch_add(work.pipeline as u64, Relaxed);
    }
    Ok(())
}
