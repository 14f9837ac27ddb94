//! Invoice numbers from a cluster-wide singleton server, issued in order and without duplicates even if its
//! node fails.
//!
//! Each node supervises the server as a child. The node that acquires the global name runs it. If that node
//! stops, another takes over and continues from the replicated table. Without arguments, the example runs
//! three nodes in one process and stops the active one. Alternatively, run one node in each of three
//! terminals, where each takes a number every second, and stop any of them:
//!
//! ```text
//! cargo run --example counter -- oslo 127.0.0.1:7101
//! cargo run --example counter -- rome 127.0.0.1:7102 127.0.0.1:7101
//! cargo run --example counter -- cairo 127.0.0.1:7103 127.0.0.1:7101
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;
use std::time::Duration;

use mnemon::otp::{
    CallOutcome, Context, ExitReason, GenServer, Init, ReplyTo, Start, Strategy, SupervisorSpec,
};
use mnemon::{Node, Placement, Record, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct Last {
    of: String,
    number: i64,
}

struct Invoices {
    node: String,
    last: Table<Last>,
}

impl GenServer for Invoices {
    type Args = (String, Table<Last>);
    type Call = ();
    type Reply = (i64, String);
    type Cast = ();
    type Continue = ();

    async fn init((node, last): Self::Args, _: &mut Context) -> Init<Self> {
        match last.insert_new(&Last { of: "invoices".to_owned(), number: 0 }).await {
            Ok(_) => Init::Ready(Self { node, last }),
            Err(cause) => Init::Stop(ExitReason::error(cause.to_string())),
        }
    }

    async fn handle_call(&mut self, (): (), _: &ReplyTo<Self::Reply>, _: &mut Context) -> CallOutcome<Self> {
        match self.last.update_counter("invoices", "number", 1).await {
            Ok(number) => CallOutcome::reply((number, self.node.clone())),
            // The outcome is unknown. The restarted server reads the last number from the table.
            Err(cause) => CallOutcome::no_reply().stop(ExitReason::error(cause.to_string())),
        }
    }
}

async fn start(name: &str, address: &str, join: Option<String>) -> Result<Node, Box<dyn Error>> {
    let data = format!("counter-data/{name}");
    let node = Node::builder().name(name).data(data).cluster(address.parse()?).join(join).start().await?;
    let last = node.define::<Last>("last_numbers").copies(Placement::All).await?;
    let own = name.to_owned();
    let child =
        node.cluster().global_child("invoices", move || Start::<Invoices>::new((own.clone(), last.clone())));
    SupervisorSpec::new(Strategy::OneForOne).child(child).start(node.system()).await?;
    Ok(node)
}

async fn take_number(node: &Node) -> Result<(), Box<dyn Error>> {
    let (number, by) = node.cluster().global::<Invoices>("invoices").call(&()).await?;
    println!("{}: invoice {number}, by the server on {by}", node.name());
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    if let Some((name, address)) = arguments.next().zip(arguments.next()) {
        let node = start(&name, &address, arguments.next()).await?;
        let take_numbers = async {
            loop {
                if let Err(cause) = take_number(&node).await {
                    println!("{name}: {cause}");
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            () = take_numbers => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        // Another node takes over the server immediately.
        node.shutdown().await;
        return Ok(());
    }
    let first = start("oslo", "127.0.0.1:0", None).await?;
    let address = first.cluster_addr().map(|address| address.to_string());
    let others =
        [start("rome", "127.0.0.1:0", address.clone()).await?, start("cairo", "127.0.0.1:0", address).await?];
    for node in [&first, &others[0], &others[1], &first] {
        take_number(node).await?;
    }
    first.shutdown().await;
    for node in &others {
        take_number(node).await?;
    }
    for node in others {
        node.shutdown().await;
    }
    Ok(())
}
