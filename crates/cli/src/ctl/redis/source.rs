//! The connection to the source Redis server. It acts as a replica, receiving a snapshot and then every write
//! command.

use std::io::{self, Read, Write as _};
use std::time::Duration;

use mnemon_resp::protocol::{DecodeLimits, Decoder, Reply};
use tokio::time::Instant;

use crate::client::{Link, Server, encode};
use crate::error::CliError;

/// The heartbeat interval. The server drops replicas that are silent for a minute.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the server may be silent.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of one read, in bytes.
const READ_CHUNK_BYTES: usize = 256 << 10;
/// The length of the marker that follows a snapshot of unknown length.
const DELIMITER: usize = 40;
/// The newest Valkey release whose snapshots can be read.
const VALKEY_VERSION: &str = "9.1.0";

/// A position in a server's replication stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StreamPosition {
    /// The replication ID.
    pub(super) replication_id: String,
    /// The replication offset: the number of bytes read.
    pub(super) offset: u64,
}

/// The data that follows the handshake.
pub(super) enum SyncKind {
    /// A snapshot, with its length in bytes if known.
    Snapshot(Option<u64>),
    /// The changes since the requested position.
    Changes,
}

/// The phase of the replication protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The handshake. No heartbeats are sent, because the server starts the snapshot only after the replica has
    /// been silent for several seconds.
    Handshake,
    Snapshot,
    Changes,
}

/// A replication connection to the source server.
pub(super) struct Source {
    link: Link,
    url: String,
    place: StreamPosition,
    stage: Stage,
    last_sent: Instant,
    last_received: Instant,
    unread: Vec<u8>,
    /// The number of bytes of `unread` that have been consumed.
    taken: usize,
    decoder: Decoder,
}

impl Source {
    /// Connects to a server as a replica. `from` is the position at which an earlier connection ended.
    ///
    /// # Errors
    /// `Source`; `Refused` with the server's error message.
    pub(super) fn open(server: &Server, from: Option<&StreamPosition>) -> Result<(Self, SyncKind), CliError> {
        let link = Link::open(server).map_err(as_source_error)?;
        let failed =
            |cause: io::Error| CliError::Source { url: server.connect.clone(), cause: cause.to_string() };
        link.set_receive_timeout(HEARTBEAT_INTERVAL).map_err(failed)?;
        let place = from.cloned().unwrap_or(StreamPosition { replication_id: "?".to_owned(), offset: 0 });
        let mut source = Self {
            link,
            url: server.connect.clone(),
            place,
            stage: Stage::Handshake,
            last_sent: Instant::now(),
            last_received: Instant::now(),
            unread: Vec::new(),
            taken: 0,
            decoder: Decoder::new(DecodeLimits::default()),
        };
        let begun = source.handshake(server, from.is_some()).map_err(failed)?;
        Ok((source, begun.map_err(CliError::Refused)?))
    }

    /// Performs the replication handshake. Returns `Ok(Err(message))` if the server refuses to replicate.
    fn handshake(&mut self, server: &Server, goes_on: bool) -> io::Result<Result<SyncKind, String>> {
        if let Some(password) = &server.password {
            let user = (server.user != "default").then_some(server.user.as_str());
            let words: Vec<&str> = ["AUTH"].into_iter().chain(user).chain([password.as_str()]).collect();
            let line = self.ask(&words)?;
            if line.starts_with('-') {
                return Ok(Err(line.replacen('-', "", 1)));
            }
        }
        // Servers that do not know a capability ignore it.
        self.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
        // Without this, Valkey uses an old format and aborts at the first value that needs a newer one. Redis
        // replies with an error, which is ignored.
        self.ask(&["REPLCONF", "version", VALKEY_VERSION])?;
        let next = if goes_on { (self.place.offset + 1).to_string() } else { "-1".to_owned() };
        let replication_id = self.place.replication_id.clone();
        let answer = self.ask(&["PSYNC", &replication_id, &next])?;
        let words: Vec<&str> = answer.split_whitespace().collect();
        match words.as_slice() {
            ["+FULLRESYNC", replication_id, offset] if !goes_on => {
                let offset = offset.parse().map_err(|_| protocol_error(&answer))?;
                self.place = StreamPosition { replication_id: (*replication_id).to_owned(), offset };
                let head = self.line()?;
                self.stage = Stage::Snapshot;
                let length = head.strip_prefix('$').ok_or_else(|| protocol_error(&head))?;
                if length.starts_with("EOF:") {
                    return Ok(Ok(SyncKind::Snapshot(None)));
                }
                Ok(Ok(SyncKind::Snapshot(Some(length.parse().map_err(|_| protocol_error(&head))?))))
            }
            ["+CONTINUE", rest @ ..] if goes_on => {
                if let Some(replication_id) = rest.first() {
                    (*replication_id).clone_into(&mut self.place.replication_id);
                }
                self.stage = Stage::Changes;
                Ok(Ok(SyncKind::Changes))
            }
            ["+FULLRESYNC", ..] => Ok(Err(
                "the Redis server no longer has the changes made since the connection was lost; empty the Mnemon node \
                 with FLUSHALL and import again"
                    .to_owned(),
            )),
            _ => Ok(Err(answer.replacen('-', "", 1))),
        }
    }

    fn ask(&mut self, words: &[&str]) -> io::Result<String> {
        let mut out = Vec::new();
        encode(words, &mut out);
        self.link.write_all(&out)?;
        self.link.flush()?;
        self.line()
    }

    /// Reads the next non-empty line. The server sends empty lines while it prepares the snapshot.
    fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        loop {
            let mut byte = [0];
            self.read_exact(&mut byte)?;
            match byte {
                [b'\n'] if !line.is_empty() => return Ok(String::from_utf8_lossy(&line).into_owned()),
                [b'\n' | b'\r'] => {}
                _ if line.len() > 4_096 => return Err(protocol_error("an unterminated line")),
                [byte] => line.push(byte),
            }
        }
    }

    /// Switches from the snapshot to the stream of changes.
    pub(super) fn end_snapshot(&mut self, length: Option<u64>) -> io::Result<()> {
        if length.is_none() {
            self.read_exact(&mut [0; DELIMITER])?;
        }
        self.stage = Stage::Changes;
        self.send_heartbeat()
    }

    pub(super) fn place(&self) -> &StreamPosition {
        &self.place
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Sends a heartbeat. After the snapshot, it acknowledges the current offset.
    pub(super) fn send_heartbeat(&mut self) -> io::Result<()> {
        let mut out = Vec::new();
        match self.stage {
            Stage::Handshake => return Ok(()),
            Stage::Snapshot => out.push(b'\n'),
            Stage::Changes => encode(&["REPLCONF", "ACK", &self.place.offset.to_string()], &mut out),
        }
        self.link.write_all(&out)?;
        self.last_sent = Instant::now();
        self.link.flush()
    }

    /// Waits up to a second for more data. Returns whether any arrived.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        if self.last_sent.elapsed() >= HEARTBEAT_INTERVAL {
            self.send_heartbeat()?;
        }
        self.unread.drain(..std::mem::take(&mut self.taken));
        let start = self.unread.len();
        self.unread.resize(start + READ_CHUNK_BYTES, 0);
        let read = self.link.read(self.unread.get_mut(start..).unwrap_or_default());
        self.unread.truncate(start + read.as_ref().map_or(0, |count| *count));
        match read {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => {
                self.last_received = Instant::now();
                Ok(true)
            }
            Err(cause) if matches!(cause.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                if self.last_received.elapsed() < IDLE_TIMEOUT {
                    Ok(false)
                } else {
                    Err(cause)
                }
            }
            Err(cause) if cause.kind() == io::ErrorKind::Interrupted => Ok(false),
            Err(cause) => Err(cause),
        }
    }

    /// Calls `each` with the next complete command, both encoded and as words. Returns `None` if there is none.
    pub(super) fn next_command<E>(
        &mut self,
        each: impl FnOnce(&[u8], &[Reply]) -> Result<(), E>,
    ) -> io::Result<Option<Result<(), E>>> {
        let unread = self.unread.get(self.taken..).unwrap_or_default();
        let read = self.decoder.advance(unread);
        let Some((command, length)) =
            read.map_err(|cause| io::Error::new(io::ErrorKind::InvalidData, cause))?
        else {
            return Ok(None);
        };
        let Reply::Array(words) = command else {
            return Err(protocol_error("a command that is not an array"));
        };
        let done = each(unread.get(..length).unwrap_or_default(), &words);
        self.taken += length;
        self.place.offset += length as u64;
        if matches!(words.as_slice(), [Reply::Bulk(name), Reply::Bulk(what), ..]
            if name.eq_ignore_ascii_case(b"REPLCONF") && what.eq_ignore_ascii_case(b"GETACK"))
        {
            self.send_heartbeat()?;
        }
        Ok(Some(done))
    }
}

impl Read for Source {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.unread.len() {
            self.fill()?;
        }
        if self.last_sent.elapsed() >= HEARTBEAT_INTERVAL {
            self.send_heartbeat()?;
        }
        let count = self.unread.get(self.taken..).unwrap_or_default().read(into)?;
        self.taken += count;
        Ok(count)
    }
}

/// Attributes a connection error to the Redis server instead of a Mnemon node.
pub(super) fn as_source_error(cause: CliError) -> CliError {
    match cause {
        CliError::UnreachableResp { url, cause } => CliError::Source { url, cause },
        other => other,
    }
}

fn protocol_error(answer: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected reply from the server: {answer}"))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_handshake_announces_a_valkey_version_and_accepts_its_rejection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server::at(listener.local_addr().unwrap().to_string());
        let peer = std::thread::spawn(move || {
            let (mut link, _) = listener.accept().unwrap();
            link.write_all(b"+OK\r\n-ERR unknown option\r\n+FULLRESYNC id 7\r\n$9\r\n").unwrap();
            io::read_to_string(link).unwrap()
        });
        let (source, begun) = Source::open(&server, None).unwrap();
        assert!(matches!(begun, SyncKind::Snapshot(Some(9))));
        drop(source);
        let received = peer.join().unwrap();
        assert!(received.split_once("PSYNC").unwrap().0.contains(VALKEY_VERSION), "{received}");
    }
}
