//! Runs one script of the conformance suite over simulated connections.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use mnemon_resp::protocol::Reply;
use mnemon_testkit::conformance::Deviation;
use mnemon_testkit::conformance::scripts::{self, Action, REPEAT_EVERY, REPLY_WITHIN, Script};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Site;
use crate::client::{Client, Failure, text};
use crate::cluster::Cluster;

pub(super) async fn run(cluster: &Rc<Cluster>, script: Script, site: &Site<'_>) -> Result<(), Deviation> {
    let (mut repeats, is_over) = (JoinSet::new(), Rc::new(Cell::new(false)));
    let steps = async {
        let mut clients = BTreeMap::new();
        for step in scripts::steps(script, site.table) {
            let node = if step.uses_other_node() { site.other_node } else { site.node };
            let connect = || {
                let mut client = Client::new(cluster, node, site.table.strip_prefix("db"));
                client.patience = REPLY_WITHIN;
                client
            };
            match step.action {
                Action::Send => send(clients.entry(step.client).or_insert_with(connect), &step.text).await?,
                Action::Repeat => drop(repeats.spawn_local(repeat(connect(), step.text, is_over.clone()))),
                Action::Receive => {
                    let reply = receive(clients.entry(step.client).or_insert_with(connect)).await?;
                    step.check(&reply)?;
                }
            }
        }
        Ok::<(), Deviation>(())
    };
    let result = steps.await;
    // A repeated write must not reach the table of the next script.
    is_over.set(true);
    repeats.join_all().await.into_iter().chain([result]).collect()
}

async fn repeat(mut client: Client, request: String, is_over: Rc<Cell<bool>>) -> Result<(), Deviation> {
    while !is_over.get() {
        send(&mut client, &request).await?;
        receive(&mut client).await?;
        sleep(REPEAT_EVERY).await;
    }
    Ok(())
}

async fn send(client: &mut Client, request: &str) -> Result<(), Deviation> {
    client.send(&scripts::words(request)).await.map_err(no_reply)
}

async fn receive(client: &mut Client) -> Result<String, Deviation> {
    show(&client.receive_in_time().await.map_err(no_reply)?)
}

fn no_reply(cause: Failure) -> Deviation {
    Deviation::Wrong(format!("no reply: {cause}"))
}

/// A reply in the notation of the scripts.
fn show(reply: &Reply) -> Result<String, Deviation> {
    match reply {
        Reply::Null | Reply::NullArray => Ok("nil".to_owned()),
        Reply::Array(items) => {
            Ok(format!("[{}]", items.iter().map(show).collect::<Result<Vec<_>, _>>()?.join(", ")))
        }
        Reply::Error(error) => {
            let (code, message) = error.split_once(' ').unwrap_or((error, ""));
            Err(Deviation::Error(code.to_owned(), message.to_owned()))
        }
        other => Ok(text(other).unwrap_or_else(|| format!("{other:?}"))),
    }
}
