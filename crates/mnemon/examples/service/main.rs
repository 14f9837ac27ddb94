//! A web service that runs as three disposable replicas. `docs/how-to/deploying.md` walks through it.

#![allow(clippy::print_stdout, reason = "an example prints its results")]

mod app;
mod records;

use mnemon::Node;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

const USAGE: &str = "usage: service HTTP_ADDRESS [NAME DATA_DIRECTORY CLUSTER_ADDRESS PEER_ADDRESS...]";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (http, node) = match arguments.as_slice() {
        [] => {
            println!("{USAGE}");
            return Ok(());
        }
        [http] if !http.starts_with('-') => (http, Node::builder().start_for_development().await?),
        [http, name, data, address, peers @ ..] => {
            let secret = std::env::var("CLUSTER_SECRET").map_err(|_| "set CLUSTER_SECRET")?;
            let node = Node::builder().name(name).data(data).cluster(address.parse()?).secret(secret);
            (http, node.join(peers).expect(3).disposable(true).start().await?)
        }
        _ => return Err(USAGE.into()),
    };
    let mut terminated = signal(SignalKind::terminate())?;
    let stop = async move {
        tokio::select! {
            _ = terminated.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    let served = async { app::serve(node.clone(), TcpListener::bind(http).await?, stop).await }.await;
    node.shutdown().await;
    served
}
