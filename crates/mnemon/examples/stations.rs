//! Weather stations. Each node has a local table, and any node can collect the measurements of all nodes.
//!
//! Without arguments, the example runs three nodes in one process. Alternatively, run one node in each of
//! three terminals. Each prints all measurements whenever a node joins or leaves:
//!
//! ```text
//! cargo run --example stations -- oslo 127.0.0.1:7101
//! cargo run --example stations -- rome 127.0.0.1:7102 127.0.0.1:7101
//! cargo run --example stations -- cairo 127.0.0.1:7103 127.0.0.1:7101
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;
use std::time::Duration;

use mnemon::cluster::Error as CallError;
use mnemon::{Kind, Node, Placement, Record};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct Reading {
    hour: u8,
    celsius: f32,
}

/// A station's reply.
#[derive(Debug, Serialize, Deserialize)]
struct Summary {
    readings: usize,
    highest: Option<f32>,
}

async fn station(name: &str, address: &str, join: Option<String>) -> Result<Node, Box<dyn Error>> {
    let data = format!("stations-data/{name}");
    let builder = Node::builder().name(name).data(data).cluster(address.parse()?).join(join);
    let node = builder.start().await?;
    // The table is local. Other nodes query it through the registered function.
    let readings = node.define::<Reading>("readings").kind(Kind::OrderedSet);
    let readings = readings.copies(Placement::Local).await?;
    for hour in [6, 12, 18] {
        let celsius = f32::from(hour) + f32::from(name.len() as u8);
        readings.write(&Reading { hour, celsius }).await?;
    }
    node.cluster().register("summary", move |from_hour: u8| {
        let readings = readings.clone();
        async move {
            let recent = readings.find().filter(Reading::HOUR.ge(from_hour));
            let found = recent.all().await.map_err(|error| error.to_string())?;
            let highest = found.iter().map(|reading| reading.celsius).reduce(f32::max);
            Ok::<_, String>(Summary { readings: found.len(), highest })
        }
    });
    Ok(node)
}

async fn ask_all(node: &Node) -> Result<(), Box<dyn Error>> {
    let all = loop {
        let limit = Duration::from_secs(5);
        let all = node.cluster().multicall::<Result<Summary, String>>("summary", &12, limit).await?;
        // A station that has just come up may not have opened its table yet.
        if !all.failed.iter().any(|(_, error)| matches!(error, CallError::NoFunction { .. })) {
            break all;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    for (name, summary) in all.replies {
        println!("{name}: {summary:?}");
    }
    for (name, error) in all.failed {
        println!("{name}: {error}");
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    if let Some((name, address)) = arguments.next().zip(arguments.next()) {
        let node = station(&name, &address, arguments.next()).await?;
        let mut events = node.cluster().events();
        ask_all(&node).await?;
        while let Some(event) = events.recv().await {
            println!("{event:?}");
            ask_all(&node).await?;
        }
        return Ok(());
    }
    let oslo = station("oslo", "127.0.0.1:0", None).await?;
    let address = oslo.cluster_addr().map(|address| address.to_string());
    let mut events = oslo.cluster().events();
    let rome = station("rome", "127.0.0.1:0", address.clone()).await?;
    let cairo = station("cairo", "127.0.0.1:0", address).await?;
    for _ in 0..2 {
        println!("{:?}", events.recv().await);
    }
    ask_all(&oslo).await?;
    for node in [cairo, rome, oslo] {
        node.shutdown().await;
    }
    Ok(())
}
