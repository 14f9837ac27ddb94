//! Writes imported keys to the node. Commands are pipelined in batches, and replies are checked while the
//! next batch fills.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use mnemon_resp::protocol::Reply;
use mnemon_table::DATABASES;
use tokio::time::Instant;

use super::OnExistingKeys;
use super::counts::Sizes;
use super::deadlines::{Deadlines, with_grace};
use super::trimming::without_limit;
use crate::client::{Client, encode};
use crate::ctl::left_out::SkippedItems;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{note, printable};

/// Maximum commands per batch.
const BATCH_COMMANDS: usize = 512;
/// Maximum bytes per batch.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum size of a command argument.
const VALUE_MAX: usize = 512 << 20;
/// The maximum error of the importer's estimate of the node's time.
const CLOCK_ERROR_MS: u64 = 1_000;
/// Names in messages are truncated to this length.
const NAME_MAX: usize = 80;

/// The connection to the destination node.
pub(super) struct Sink {
    client: Client,
    batch: Vec<u8>,
    /// A description of each command that awaits a reply. The last `unsent` have not been sent yet.
    pending: VecDeque<String>,
    unsent: usize,
    keys: u64,
    left_out: SkippedItems,
    /// The selected database.
    database: u64,
    deadlines: Deadlines,
    /// The node's time in milliseconds, and when it was read.
    clock: (u64, Instant),
    /// The sizes of the node's databases before the import.
    before: Sizes,
}

impl Sink {
    /// Connects to a node. Keys expire there `grace_ms` later than at the source, until [`Sink::set_grace`]
    /// changes that.
    ///
    /// # Errors
    /// `Unreachable`; `Refused` if the node has keys and `present` forbids that.
    pub(super) fn open(target: &Target, present: OnExistingKeys, grace_ms: u64) -> Result<Self, CliError> {
        let mut client = Client::connect(&target.resp_server()?)?;
        let clock = (time_ms(&mut client)?, Instant::now());
        let mut sink = Self {
            client,
            batch: Vec::new(),
            pending: VecDeque::new(),
            unsent: 0,
            keys: 0,
            left_out: SkippedItems::default(),
            database: 0,
            deadlines: Deadlines::new(grace_ms),
            clock,
            before: Sizes::new(),
        };
        sink.before = sink.sizes()?;
        match sink.before.iter().find(|(_, keys)| **keys > 0) {
            Some((database, keys)) if present == OnExistingKeys::Refused => Err(CliError::Refused(format!(
                "the node already has keys ({keys} in db{database}); pass --replace to overwrite keys with the same name"
            ))),
            _ => Ok(sink),
        }
    }

    fn now_ms(&self) -> u64 {
        self.clock.0.saturating_add(u64::try_from(self.clock.1.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Sets the grace period: how much later than at the source each key with a TTL expires on the node. With
    /// 0, the expiry times equal the source's. Calls `keep_alive` between batches.
    ///
    /// # Errors
    /// `Lost`, `Refused`.
    pub(super) fn set_grace(&mut self, grace_ms: u64, keep_alive: impl FnMut()) -> Result<(), CliError> {
        self.rewrite_expiries(grace_ms, keep_alive).inspect_err(|_| {
            note("the TTLs of the imported keys could not be corrected and may be up to 24 hours too long");
        })
    }

    fn rewrite_expiries(&mut self, grace_ms: u64, mut keep_alive: impl FnMut()) -> Result<(), CliError> {
        let (selected, old_ms) = (self.database, std::mem::replace(&mut self.deadlines.grace_ms, grace_ms));
        let (keys, fields) =
            (std::mem::take(&mut self.deadlines.times), std::mem::take(&mut self.deadlines.fields));
        for database in BTreeSet::from_iter(keys.keys().chain(fields.keys())) {
            self.select(*database)?;
            let of_keys = keys.get(database).into_iter().flatten().map(|(key, at_ms)| (key, None, *at_ms));
            let of_fields = fields.get(database).into_iter().flatten();
            let of_fields = of_fields
                .flat_map(|(key, all)| all.iter().map(move |(field, at_ms)| (key, Some(field), *at_ms)));
            for some in Vec::from_iter(of_keys.chain(of_fields)).chunks(BATCH_COMMANDS) {
                keep_alive();
                let asked =
                    some.iter().map(|(key, field, _)| expiry_command(key, field.map(Vec::as_slice), None));
                for (&(key, field, at_ms), reply) in some.iter().zip(self.ask_all(&Vec::from_iter(asked))?) {
                    let found = if let Reply::Array(found) = &reply { found.first() } else { Some(&reply) };
                    // The key of a field may have another type by now.
                    if !matches!(&reply, Reply::Error(text) if text.starts_with("WRONGTYPE ")) {
                        self.check_reply(&reply, &shown(key))?;
                    }
                    if matches!(found, Some(Reply::Int(found)) if u64::try_from(*found) == Ok(with_grace(at_ms, old_ms)))
                    {
                        let expiry = with_grace(at_ms, grace_ms).to_string();
                        encode(
                            &expiry_command(key, field.map(Vec::as_slice), Some(expiry.as_bytes())),
                            &mut self.batch,
                        );
                        self.sent(shown(key))?;
                    }
                }
            }
        }
        (self.deadlines.times, self.deadlines.fields) = (keys, fields);
        self.select(selected)?;
        self.flush_and_wait()
    }

    /// Runs commands after all pending ones, and returns their replies.
    fn ask_all<'a>(&mut self, commands: &[impl AsRef<[&'a [u8]]>]) -> Result<Vec<Reply>, CliError> {
        self.flush_and_wait()?;
        let mut encoded = Vec::new();
        commands.iter().for_each(|words| encode(words.as_ref(), &mut encoded));
        let sent = self.client.send_encoded(&encoded);
        let replies = sent.and_then(|()| commands.iter().map(|_| self.client.receive()).collect());
        replies.map_err(|cause| lost(&self.client, cause))
    }

    /// Runs one command after all pending ones, and returns its reply.
    pub(super) fn ask(&mut self, words: &[&str]) -> Result<Reply, CliError> {
        self.flush_and_wait()?;
        self.client.ask(words).map_err(|cause| lost(&self.client, cause))
    }

    /// Whether the node had any keys before the import.
    pub(super) fn had_keys(&self) -> bool {
        self.before.values().any(|keys| *keys > 0)
    }

    /// How many keys were sent.
    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    /// Selects a database.
    pub(super) fn select(&mut self, number: u64) -> Result<(), CliError> {
        if number >= DATABASES as u64 {
            return Err(CliError::Refused(format!(
                "the source has keys in database {number}, but Mnemon has only databases 0 to {}",
                DATABASES - 1
            )));
        }
        self.database = number;
        encode(&["SELECT", &number.to_string()], &mut self.batch);
        self.sent(format!("SELECT {number}"))
    }

    /// Creates a key with `RESTORE`.
    pub(super) fn restore(
        &mut self,
        key: &[u8],
        expires_at_ms: Option<u64>,
        payload: &[u8],
    ) -> Result<(), CliError> {
        if payload.len() > VALUE_MAX {
            self.skip_item("a value is larger than 512 MiB", &shown(key));
            return Ok(());
        }
        let expiry =
            expires_at_ms.map_or(0, |at_ms| self.deadlines.record(self.database, key, at_ms)).to_string();
        let changed = self.deadlines.record_fields(self.database, key, payload);
        let words: [&[u8]; 6] = [
            b"RESTORE",
            key,
            expiry.as_bytes(),
            changed.as_deref().unwrap_or(payload),
            b"REPLACE",
            b"ABSTTL",
        ];
        encode(&words, &mut self.batch);
        self.keys += 1;
        self.sent(shown(key))
    }

    /// Runs a replicated command, given both encoded and as words.
    pub(super) fn run(&mut self, command: &[u8], words: &[Reply]) -> Result<(), CliError> {
        let words: Vec<&[u8]> = words
            .iter()
            .map(|word| if let Reply::Bulk(bytes) = word { bytes.as_slice() } else { &[] })
            .collect();
        let now_ms = self.now_ms();
        match self.deadlines.translate(self.database, &words, now_ms) {
            Some(translated) => encode(&translated, &mut self.batch),
            None if let Some(exact) = without_limit(&words) => encode(&exact, &mut self.batch),
            None => self.batch.extend(command),
        }
        self.sent(words.iter().take(2).map(|word| shown(word)).collect::<Vec<_>>().join(" "))
    }

    /// Sets a string from a key-value pair.
    pub(super) fn set(&mut self, pair: &[Reply]) -> Result<(), CliError> {
        let [Reply::Bulk(key), Reply::Bulk(value)] = pair else { return Ok(()) };
        encode(&[&b"SET"[..], key, value], &mut self.batch);
        self.sent(shown(key))
    }

    fn sent(&mut self, about: String) -> Result<(), CliError> {
        self.pending.push_back(about);
        self.unsent += 1;
        if self.unsent >= BATCH_COMMANDS || self.batch.len() >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Sends the current batch and checks the replies to earlier batches.
    fn flush(&mut self) -> Result<(), CliError> {
        self.client.send_encoded(&self.batch).map_err(|cause| lost(&self.client, cause))?;
        self.batch.clear();
        let sent_now = std::mem::take(&mut self.unsent);
        self.read_replies(sent_now)
    }

    /// Checks replies until only `left` are outstanding.
    fn read_replies(&mut self, left: usize) -> Result<(), CliError> {
        while self.pending.len() > left {
            let reply = self.client.receive().map_err(|cause| lost(&self.client, cause))?;
            if !matches!(reply, Reply::Push(_)) {
                let about = self.pending.pop_front().unwrap_or_default();
                self.check_reply(&reply, &about)?;
            }
        }
        Ok(())
    }

    /// Sends all pending commands and waits for their replies.
    pub(super) fn flush_and_wait(&mut self) -> Result<(), CliError> {
        self.flush()?;
        self.read_replies(0)
    }

    fn check_reply(&mut self, reply: &Reply, about: &str) -> Result<(), CliError> {
        match reply {
            Reply::Array(replies) => replies.iter().try_for_each(|reply| self.check_reply(reply, about)),
            Reply::Error(text) => {
                // An error that affects one key or command only skips that item. Any other error aborts the
                // import.
                let is_passing = ["ERR ", "WRONGTYPE ", "EXECABORT ", "BUSYGROUP ", "NOGROUP ", "CROSSSLOT "];
                if !is_passing.iter().any(|code| text.starts_with(code)) {
                    return Err(CliError::Refused(format!(
                        "{about}: {text}; {} keys were imported before the error",
                        self.keys
                    )));
                }
                let reason = text.strip_prefix("ERR ").unwrap_or(text).to_owned();
                self.skip_item(&reason, about);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Records an item that Mnemon does not support.
    pub(super) fn skip_item(&mut self, reason: &str, about: &str) {
        self.left_out.add(reason.to_owned(), Some(about));
    }

    /// The sizes of the databases that the node can count. `INFO` would omit keys that are stored on other nodes.
    pub(super) fn sizes(&mut self) -> Result<Sizes, CliError> {
        let mut sizes = Sizes::new();
        for database in 0..DATABASES as u64 {
            let number = database.to_string();
            let commands = [vec![&b"SELECT"[..], number.as_bytes()], vec![&b"DBSIZE"[..]]];
            if let [Reply::Simple(_), Reply::Int(keys)] = self.ask_all(&commands)?.as_slice() {
                sizes.insert(database, keys.unsigned_abs());
            }
        }
        self.select(self.database)?;
        Ok(sizes)
    }

    /// How many keys a database had before the import.
    pub(super) fn keys_before(&self, database: u64) -> u64 {
        self.before.get(&database).copied().unwrap_or(0)
    }

    /// An upper bound on the imported keys of a database that have expired on the node.
    pub(super) fn expired(&self, database: u64) -> u64 {
        self.deadlines.overdue(database, self.now_ms() + CLOCK_ERROR_MS)
    }

    /// Whether the node lacks something that the source has sent.
    pub(super) fn has_skipped(&self) -> bool {
        !self.left_out.is_empty()
    }

    /// Reports the skipped items.
    ///
    /// # Errors
    /// `Refused` if there are any.
    pub(super) fn check_skipped(&self) -> Result<(), CliError> {
        if self.left_out.is_empty() {
            return Ok(());
        }
        Err(CliError::Refused(format!("some data was left out:{}", self.left_out.lines())))
    }
}

/// The command that reads the expiry time of a key or a field or, with `new`, sets it.
fn expiry_command<'w>(key: &'w [u8], field: Option<&'w [u8]>, new: Option<&'w [u8]>) -> Vec<&'w [u8]> {
    let name: &[u8] = match (field, new) {
        (None, None) => b"PEXPIRETIME",
        (None, Some(_)) => b"PEXPIREAT",
        (Some(_), None) => b"HPEXPIRETIME",
        (Some(_), Some(_)) => b"HPEXPIREAT",
    };
    [name, key]
        .into_iter()
        .chain(new)
        .chain(field.into_iter().flat_map(|field| [&b"FIELDS"[..], b"1", field]))
        .collect()
}

/// A name, truncated and made printable.
fn shown(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name);
    printable(name.get(..name.floor_char_boundary(NAME_MAX)).unwrap_or(&name))
}

fn lost(client: &Client, cause: io::Error) -> CliError {
    CliError::Lost { url: client.address().to_owned(), cause }
}

/// Extracts the text of a string reply.
pub(super) fn text_of(reply: Reply) -> Result<String, CliError> {
    match reply {
        Reply::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        Reply::Verbatim { text, .. } => Ok(text),
        Reply::Error(text) => Err(CliError::Refused(text.into_owned())),
        other => Err(CliError::Refused(format!("unexpected reply: {other:?}"))),
    }
}

/// The node's time in milliseconds since the epoch.
fn time_ms(client: &mut Client) -> Result<u64, CliError> {
    let reply = client.ask(&["TIME"]).map_err(|cause| lost(client, cause))?;
    let Reply::Array(parts) = reply else {
        return Err(CliError::Refused(format!("the node rejected TIME: {}", text_of(reply)?)));
    };
    let mut numbers = parts.into_iter().filter_map(|part| text_of(part).ok()?.parse::<u64>().ok());
    Ok(numbers.next().unwrap_or(0).saturating_mul(1_000) + numbers.next().unwrap_or(0) / 1_000)
}
