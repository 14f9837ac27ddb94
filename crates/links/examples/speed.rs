//! Measures message latency and throughput between two nodes in one process:
//! `cargo run --release -p mnemon-links --example speed`.

#![allow(clippy::disallowed_methods, reason = "examples do not run in the simulator")]
#![expect(clippy::print_stdout, reason = "the figures are for anyone who runs it")]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_links::{BoxFuture, Class, ClusterError, Handler, Links, LinksConfig, NodeId, Peer, Secret};
use tokio::sync::Notify;
use tokio::time::Instant;

const ROUNDS: u32 = 20_000;
const WITHIN: Duration = Duration::from_secs(30);

/// Counts received bytes and echoes short messages.
#[derive(Default)]
struct Echo {
    links: OnceLock<Links>,
    bytes: AtomicUsize,
    arrived: Notify,
}

impl Handler for Echo {
    fn receive(&self, from: &Peer, message: Vec<u8>) {
        self.bytes.fetch_add(message.len(), Ordering::Relaxed);
        match self.links.get() {
            Some(links) if message.len() < 100 => drop(links.send(from.node, Class::Consensus, message)),
            _ => self.arrived.notify_one(),
        }
    }

    fn answer(&self, _: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async move { request })
    }

    fn lost(&self, _: NodeId) {}
}

async fn open(node: u128) -> Result<(Links, Arc<Echo>), ClusterError> {
    let (listen, secret) = (([127, 0, 0, 1], 0).into(), Some(Secret::new("7f0c1be1a2")));
    let links =
        Links::bind(LinksConfig { listen, node: NodeId(node), name: node.to_string(), secret }).await?;
    let echo = Arc::new(Echo::default());
    links.serve(echo.clone());
    Ok((links, echo))
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async { tokio::spawn(measure()).await })??;
    Ok(())
}

async fn measure() -> Result<(), ClusterError> {
    let ((one, here), (two, there)) = (open(1).await?, open(2).await?);
    one.know(NodeId(2), &two.local_addr().to_string());
    two.know(NodeId(1), &one.local_addr().to_string());
    one.call(NodeId(2), Vec::new(), WITHIN).await?;
    two.call(NodeId(1), Vec::new(), WITHIN).await?;

    let began = Instant::now();
    for _ in 0..ROUNDS {
        one.call(NodeId(2), vec![1; 50], WITHIN).await?;
    }
    println!("call and reply, 50 bytes: {:?}", began.elapsed() / ROUNDS);

    drop(there.links.set(two.clone()));
    let began = Instant::now();
    for _ in 0..ROUNDS {
        one.send(NodeId(2), Class::Consensus, vec![1; 50]);
        here.arrived.notified().await;
    }
    println!("message there and back, 50 bytes: {:?}", began.elapsed() / ROUNDS);

    for (class, length, count) in [(Class::Consensus, 200, 5_000_000), (Class::Bulk, 256 << 10, 10_000)] {
        there.bytes.store(0, Ordering::Relaxed);
        let began = Instant::now();
        for _ in 0..count {
            while !one.send(NodeId(2), class, vec![1; length]) {
                tokio::task::yield_now().await;
            }
        }
        while there.bytes.load(Ordering::Relaxed) < length * count {
            there.arrived.notified().await;
        }
        let seconds = began.elapsed().as_secs_f64();
        let (rate, volume) = (count as f64 / seconds, (length * count) as f64 / seconds / 1e6);
        println!("messages of {length} bytes: {rate:.0} a second, {volume:.0} MB/s");
    }
    one.shutdown().await;
    two.shutdown().await;
    Ok(())
}
