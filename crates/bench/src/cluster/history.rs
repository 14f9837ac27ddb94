//! The cost of history for writes, and the delay and speed of a feed, on three nodes.

use std::io::Write;

use super::CLIENTS;
use super::trio::{Trio, wait_for_reply};
use super::writers::{Work, rate};
use crate::client::Client;
use crate::clock;
use crate::error::Error;
use crate::options::Options;
use crate::report::{Record, Report};
use crate::server::Launch;
use crate::statistics::{median, ratios};

const LAYOUTS: [&str; 3] =
    ["COPIES all STORAGE disc", "PARTITIONS 1 COPIES 3 STORAGE ram", "PARTITIONS 12 COPIES 2 STORAGE ram"];
/// The lines of the reply to `T.FEED` before its changes.
const HEAD_LINES: usize = 18;
const CURSOR_LINE: usize = 8;

/// Compares `db1`, which has history, with `db0`.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>, mnemon: &Launch) -> Result<(), Error> {
    for layout in LAYOUTS {
        let trio = Trio::form(mnemon, || Ok(Vec::new()))?;
        let command = |text: &str| wait_for_reply(trio.port(0), &Vec::from_iter(text.split(' ')), "+OK");
        command(&format!("T.PLACE db0 {layout}"))?;
        command(&format!("T.PLACE db1 {layout}"))?;
        command("T.HISTORY db1")?;
        let mut record = Record::new("history").with("layout", layout);
        let mut delays = delays_ms(&trio, options.records() / 1_000)?;
        delays.sort_by(f64::total_cmp);
        record = record.figure("delay_ms", median(&delays));
        record = record.figure("delay_p99_ms", delays.get(delays.len() * 99 / 100).copied());
        let set =
            |database, pipeline| Work { clients: CLIENTS, pipeline, command: "SET", database, waits: false };
        for (pipeline, [rate_name, ratio_name]) in
            [(1, ["set", "ratio"]), (16, ["set_pipelined", "ratio_pipelined"])]
        {
            let (mut without, mut with) = (Vec::new(), Vec::new());
            for _ in 0..options.runs {
                without.push(rate(trio.port(0), set(0, pipeline), options.phase())?);
                with.push(rate(trio.port(0), set(1, pipeline), options.phase())?);
            }
            record =
                record.figure(rate_name, median(&with)).figure(ratio_name, median(&ratios(&with, &without)));
        }
        command("T.HISTORY db1 BYTES 2gb")?;
        let (mut reader, mut written, mut read) = (Reader::at_end(trio.port(2))?, Vec::new(), Vec::new());
        for _ in 0..options.runs {
            written.push(rate(trio.port(0), set(1, 16), options.phase() / 3)?);
            read.push(reader.catch_up_rate()?);
        }
        report.add(
            record.figure("feed", median(&read)).figure("feed_to_set", median(&ratios(&read, &written))),
        )?;
    }
    Ok(())
}

/// The times from sending a write to the first node until a waiting reader on the third has it.
fn delays_ms(trio: &Trio, writes: u32) -> Result<Vec<f64>, Error> {
    let (mut writer, mut reader) = (Client::connect(trio.port(0))?, Reader::at_end(trio.port(2))?);
    writer.ask(&["SELECT", "1"], 1)?;
    let delay = |key: u32| {
        reader.request("10000")?;
        // The round trip gives the reader time to begin waiting.
        writer.ask(&["SET", "elsewhere", "1", "XX"], 1)?;
        let began = clock::now();
        writer.ask(&["SET", &key.to_string(), "value"], 0)?;
        let changes = reader.receive()?;
        let delay = began.elapsed();
        match writer.ask_all(&[], 1)? {
            reply if reply == ["+OK"] && changes == 1 => Ok(delay.as_secs_f64() * 1_000.0),
            reply => Err(Error::Embedded(format!("SET returned {reply:?}, and the feed {changes} changes"))),
        }
    };
    (0..writes).map(delay).collect()
}

/// A client that follows the feed of `db1`.
struct Reader {
    client: Client,
    cursor: String,
}

impl Reader {
    fn at_end(port: u16) -> Result<Self, Error> {
        let mut reader = Self { client: Client::connect(port)?, cursor: "NOW".to_owned() };
        reader.request("1")?;
        reader.receive().map(|_| reader)
    }

    fn request(&mut self, block_ms: &str) -> Result<(), Error> {
        self.client.ask(&["T.FEED", "db1", &self.cursor, "BLOCK", block_ms], 0).map(drop)
    }

    /// Returns the number of changes.
    fn receive(&mut self) -> Result<usize, Error> {
        let head = self.client.ask_all(&[], HEAD_LINES)?;
        let changes = head.last().and_then(|line| line.strip_prefix('*')?.parse().ok());
        let (changes, cursor) = changes
            .zip(head.get(CURSOR_LINE))
            .ok_or_else(|| Error::Embedded(format!("T.FEED returned {head:?}")))?;
        self.cursor.clone_from(cursor);
        self.client.ask_all(&[], 2 * changes).map(|_| changes)
    }

    /// Reads all remaining changes, and returns their number per second.
    fn catch_up_rate(&mut self) -> Result<f64, Error> {
        let (began, mut all) = (clock::now(), 0);
        while let changes @ 1.. = self.request("1").and_then(|()| self.receive())? {
            all += changes;
        }
        Ok(all as f64 / began.elapsed().as_secs_f64())
    }
}
