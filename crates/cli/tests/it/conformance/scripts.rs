//! Runs the suite's scripts over real connections.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};

use mnemon_testkit::conformance::scripts::{self, Action, REPEAT_EVERY, REPLY_WITHIN, Script};
use mnemon_testkit::conformance::{self, Deviation, FrontEnd};

use super::clients::{self, Client};
use super::nodes::Site;
use super::{Check, Feature};

/// The features of a front end, or `None` if they are written in Rust.
pub(super) fn features(front_end: FrontEnd) -> Option<Vec<Feature>> {
    let feature = |scripted: conformance::Feature<Script>| {
        let script = scripted.check;
        let check: Check = Box::new(move |site: &Site<'_>| run(front_end, script, site));
        Feature { front_end, name: scripted.name, alters_table: scripted.alters_table, check }
    };
    Some(scripts::features(front_end)?.into_iter().map(feature).collect())
}

fn run(front_end: FrontEnd, script: Script, site: &Site<'_>) -> Result<(), Deviation> {
    let steps = scripts::steps(script, site.table);
    std::thread::scope(|scope| {
        let (mut clients, mut stops) = (BTreeMap::new(), Vec::new());
        for step in &steps {
            let node = if step.uses_other_node() { site.other_node } else { site.node };
            let connect = move || clients::connect(front_end, site, node);
            match step.action {
                Action::Send => clients.entry(step.client).or_insert_with(connect).send(&step.text),
                Action::Repeat => {
                    let (stop, stopped) = mpsc::channel();
                    stops.push(stop);
                    scope.spawn(move || repeat(&mut *connect(), &step.text, &stopped));
                }
                Action::Receive => {
                    let reply = clients.entry(step.client).or_insert_with(connect).receive(REPLY_WITHIN)?;
                    step.check(&reply)?;
                }
            }
        }
        Ok(())
    })
}

/// Repeats a request until the sender of `stopped` is dropped.
fn repeat(client: &mut dyn Client, request: &str, stopped: &Receiver<()>) {
    while stopped.recv_timeout(REPEAT_EVERY) == Err(RecvTimeoutError::Timeout) {
        client.send(request);
        client.receive(REPLY_WITHIN).expect("the request succeeds");
    }
}
