//! Failover time: how long writes are unavailable after the leader is killed.

use std::io::Write;
use std::time::Duration;

use super::etcd::Etcd;
use super::trio::Trio;
use crate::client::Client;
use crate::clock::{self, Deadline};
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::report::Report;
use crate::server::Launch;

const ROUNDS: u32 = 11;
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Measures the failover time of Mnemon and etcd, and reports the median and the maximum.
pub(super) fn run(options: &Options, report: &mut Report<impl Write>, mnemon: &Launch) -> Result<(), Error> {
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    let etcd = Etcd::find();
    for _ in 0..if options.quick { 2 } else { ROUNDS } {
        ours.push(outage(Trio::mnemon(mnemon)?)?.as_secs_f64());
        if let Presence::Present(etcd) = &etcd {
            theirs.push(etcd.start()?.outage()?.as_secs_f64());
        }
    }
    super::add(
        report,
        "seconds without writes after a kill of the leader",
        &ours,
        "etcd, 3 members",
        &theirs,
    )?;
    let longest = ours.iter().copied().fold(0.0, f64::max);
    super::add(
        report,
        "the longest of them",
        &[longest],
        "etcd, 3 members",
        &[theirs.iter().copied().fold(0.0, f64::max)],
    )
}

fn outage(mut trio: Trio) -> Result<Duration, Error> {
    trio.kill(0);
    let began = clock::now();
    let port = trio.port(0);
    let answered = Deadline::after(FAILOVER_TIMEOUT).wait_for(|| {
        let answer = Client::connect(port)?.ask(&["SET", "key", "value"], 1)?;
        Ok::<_, Error>(answer.first().filter(|answer| *answer == "+OK").map(drop))
    })?;
    answered.ok_or_else(|| {
        Error::Embedded("no write succeeded in time after the leader was killed".to_owned())
    })?;
    Ok(began.elapsed())
}
