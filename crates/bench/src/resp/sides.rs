//! A harness for measurements that `redis-benchmark` cannot make. It alternates between Mnemon and the peer,
//! and collects a few values per run.

use std::io::Write;

use crate::error::Error;
use crate::report::{Record, Report};
use crate::resp::Peer;
use crate::server::{Launch, Server};
use crate::statistics::{median, ratios};

/// A comparison of two servers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison<'a> {
    pub(super) mnemon: &'a Launch,
    pub(super) peer: Option<Peer<'a>>,
    /// The number of runs per server.
    pub(super) runs: u32,
    /// For each measured value, its column name for Mnemon and its column name for the peer. The reported
    /// ratio compares the first value.
    pub(super) names: &'a [[&'static str; 2]],
}

impl Comparison<'_> {
    /// Starts and prepares both servers, measures them in turn, and adds the medians to `record`. `measure`
    /// returns one value per name.
    ///
    /// # Errors
    /// Fails if a server cannot be started, prepared or measured, or if the results cannot be written.
    pub(super) fn compare(
        &self,
        report: &mut Report<impl Write>,
        record: Record,
        prepare: impl Fn(&Server) -> Result<(), Error>,
        measure: impl Fn(&Server) -> Result<Vec<f64>, Error>,
    ) -> Result<(), Error> {
        let launches = std::iter::once(self.mnemon).chain(self.peer.map(|peer| peer.launch));
        let mut servers = Vec::new();
        for launch in launches {
            let server = Server::start(launch)?;
            prepare(&server)?;
            servers.push((server, Vec::new()));
        }
        for _ in 0..self.runs {
            for (server, runs) in &mut servers {
                runs.push(measure(server)?);
            }
        }
        let sides: Vec<Vec<Vec<f64>>> = servers.into_iter().map(|(_, runs)| runs).collect();
        report.add(self.with_medians(record, &sides))
    }

    /// Adds the results of both sides to the record. Each side is a list of runs.
    fn with_medians(&self, record: Record, sides: &[Vec<Vec<f64>>]) -> Record {
        let figures = |side: usize, place: usize| -> Vec<f64> {
            let runs = sides.get(side).map_or(&[][..], Vec::as_slice);
            runs.iter().filter_map(|run| run.get(place).copied()).collect()
        };
        let pairs = ratios(&figures(0, 0), &figures(1, 0));
        let mut record = record.with("runs", self.runs).with("peer", self.peer.map(|peer| peer.name));
        for (place, names) in self.names.iter().enumerate() {
            for (side, name) in names.iter().enumerate() {
                record = record.figure(name, median(&figures(side, place)));
            }
        }
        record.figure("ratio", median(&pairs)).figures("ratios", &pairs)
    }
}
