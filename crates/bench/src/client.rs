//! A minimal RESP client, mainly for `PING` and for pipelined `SET`s that fill a server. It is independent of
//! Mnemon's and Redis's client code, so that both servers are measured the same way.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::error::Error;
use crate::passive_clients::{CHANNEL, MESSAGE};

/// The reply timeout. The reply to a backup comes only when the backup is complete.
const REPLY_LIMIT: Duration = Duration::from_secs(60);

/// The number of `SET`s per pipeline, small enough to fit in the socket buffers of the client and the server.
const BATCH: u64 = 256;

/// The maximum length of a reply line. No request of this client produces a longer line.
const MAX_LINE: u64 = 4096;

/// The size of a value that [`Client::fill`] writes.
pub(crate) const VALUE_LEN: usize = 40;

/// A connection to a server on a loopback port.
#[derive(Debug)]
pub(crate) struct Client {
    stream: BufReader<TcpStream>,
    port: u16,
}

impl Client {
    /// Connects to the server.
    ///
    /// # Errors
    /// Fails if nothing listens on the port.
    pub(crate) fn connect(port: u16) -> Result<Self, Error> {
        let failed = |source| Error::Network { port, what: "cannot connect", source };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let stream = TcpStream::connect_timeout(&address, REPLY_LIMIT).map_err(failed)?;
        stream.set_read_timeout(Some(REPLY_LIMIT)).map_err(failed)?;
        stream.set_write_timeout(Some(REPLY_LIMIT)).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        Ok(Self { stream: BufReader::with_capacity(64 * 1024, stream), port })
    }

    /// Checks that the server responds.
    ///
    /// # Errors
    /// Fails on any reply other than `PONG`.
    pub(crate) fn ping(&mut self) -> Result<(), Error> {
        self.send(b"*1\r\n$4\r\nPING\r\n")?;
        self.expect("PING", "+PONG")
    }

    /// Writes one key for each number in `keys`. Keys are 16 bytes long and values 40 bytes.
    ///
    /// # Errors
    /// Fails at the first reply that is not `OK`.
    pub(crate) fn fill(&mut self, keys: impl IntoIterator<Item = u64>) -> Result<(), Error> {
        let mut keys = keys.into_iter().peekable();
        let mut requests = Vec::new();
        while keys.peek().is_some() {
            requests.clear();
            let mut count = 0;
            for key in keys.by_ref().take(BATCH as usize) {
                push_set(&mut requests, key);
                count += 1;
            }
            self.send(&requests)?;
            for _ in 0..count {
                self.expect("SET", "+OK")?;
            }
        }
        Ok(())
    }

    /// Writes one hash field with a 40-byte value for each number in `fields`. The field names match those that
    /// `redis-benchmark` generates.
    ///
    /// # Errors
    /// Fails at the first `HSET` that does not report a new field.
    pub(crate) fn fill_hash(&mut self, key: &str, fields: std::ops::Range<u64>) -> Result<(), Error> {
        let mut requests = Vec::new();
        let mut next = fields.start;
        while next < fields.end {
            let end = fields.end.min(next + BATCH);
            requests.clear();
            for field in next..end {
                let field = format!("field:{field:012}");
                push_command(&mut requests, &[b"HSET", key.as_bytes(), field.as_bytes(), &[b'v'; VALUE_LEN]]);
            }
            self.send(&requests)?;
            for _ in next..end {
                let reply = self.line()?;
                if reply != ":1" {
                    return Err(Error::Reply { port: self.port, request: "HSET", expected: ":1", reply });
                }
            }
            next = end;
        }
        Ok(())
    }

    /// Sends a command and reads `lines` lines of its reply. An error reply is a single line.
    ///
    /// # Errors
    /// Fails if the server times out or disconnects.
    pub(crate) fn ask(&mut self, words: &[&str], lines: usize) -> Result<Vec<String>, Error> {
        self.ask_all(&[words], lines)
    }

    /// Like `ask`, for a pipeline.
    pub(crate) fn ask_all(&mut self, commands: &[&[&str]], lines: usize) -> Result<Vec<String>, Error> {
        let mut request = Vec::new();
        for words in commands {
            push_command(&mut request, &Vec::from_iter(words.iter().map(|word| word.as_bytes())));
        }
        self.send(&request)?;
        let mut answer = Vec::new();
        while answer.len() < lines {
            let line = self.line()?;
            let is_error = answer.is_empty() && line.starts_with('-');
            answer.push(line);
            if is_error {
                break;
            }
        }
        Ok(answer)
    }

    /// Sends a command, and returns the first line of its reply. No string in the reply may have a line break.
    ///
    /// # Errors
    /// Fails if the reply does not arrive.
    pub(crate) fn ask_head(&mut self, words: &[&str]) -> Result<String, Error> {
        let following = |line: &str| match line.split_at_checked(1) {
            Some(("*", count)) => count.parse().unwrap_or(0),
            Some(("$", length)) => usize::from(length != "-1"),
            _ => 0,
        };
        let head = self.ask(words, 1)?.concat();
        let mut unread = following(&head);
        while unread > 0 {
            unread = unread - 1 + following(&self.line()?);
        }
        Ok(head)
    }

    /// Sends a command and reads its reply, a multi-line bulk string.
    ///
    /// # Errors
    /// See `ask`.
    pub(crate) fn ask_bulk(&mut self, words: &[&str]) -> Result<String, Error> {
        let head = self.ask(words, 1)?;
        let length = head.first().and_then(|head| head.strip_prefix('$')?.parse::<usize>().ok());
        let length = length
            .ok_or_else(|| Error::Embedded(format!("expected a bulk string from {words:?}, got {head:?}")))?;
        let mut text = String::new();
        while text.len() < length {
            text.push_str(&self.line()?);
            text.push_str("\r\n");
        }
        if text.len() < length + 2 {
            self.line()?;
        }
        Ok(text)
    }

    /// Sends a request and returns the size of its reply in bytes.
    ///
    /// # Errors
    /// Fails if the reply is an error or does not arrive.
    pub(crate) fn reply_length(&mut self, request: &[u8]) -> Result<u64, Error> {
        self.send(request)?;
        self.send(b"*1\r\n$4\r\nPING\r\n")?;
        let (mut answer, mut reading) = (Vec::new(), true);
        while reading {
            let line = self.line()?;
            if answer.is_empty() && line.starts_with('-') {
                return Err(Error::Reply {
                    port: self.port,
                    request: "the request",
                    expected: "no error",
                    reply: line,
                });
            }
            reading = line != "+PONG";
            answer.push(line);
        }
        // Exclude `PONG`, and count two bytes for each line's CRLF.
        Ok(answer.iter().rev().skip(1).map(|line| line.len() as u64 + 2).sum())
    }

    /// Sends encoded commands, reads as many replies, and returns the first error in them.
    ///
    /// # Errors
    /// Fails if the replies do not arrive.
    pub(crate) fn first_error(&mut self, requests: &[u8], mut unread: u64) -> Result<Option<String>, Error> {
        self.send(requests)?;
        let mut error = None;
        while unread > 0 {
            let line = self.line()?;
            match line.split_at_checked(1).map(|(kind, rest)| (kind, rest.parse::<u64>())) {
                Some(("*", Ok(count))) => unread += count,
                Some(("$", Ok(length))) => {
                    std::io::copy(&mut (&mut self.stream).take(length + 2), &mut std::io::sink())?;
                }
                Some(("-", _)) => error = error.or(Some(line)),
                _ => {}
            }
            unread -= 1;
        }
        Ok(error)
    }

    /// Sends a command, and returns its reply, which must be a bulk string.
    pub(crate) fn ask_bytes(&mut self, words: &[&str]) -> Result<Vec<u8>, Error> {
        self.ask(words, 0)?;
        self.bulk("the command")
    }

    /// Sends a command, and returns its reply, which must be an array of strings.
    pub(crate) fn ask_strings(&mut self, words: &[&str]) -> Result<Vec<String>, Error> {
        self.ask(words, 0)?;
        let count = self.number("the command", '*')?;
        (0..count).map(|_| Ok(String::from_utf8_lossy(&self.bulk("the command")?).into_owned())).collect()
    }

    /// Discards what the server sends, on another thread, until it disconnects.
    pub(crate) fn drain(mut self) {
        std::thread::spawn(move || std::io::copy(&mut self.stream, &mut std::io::sink()));
    }

    fn line(&mut self) -> Result<String, Error> {
        let port = self.port;
        let failed = |source| Error::Network { port, what: "cannot read a reply", source };
        let mut line = Vec::new();
        (&mut self.stream).take(MAX_LINE).read_until(b'\n', &mut line).map_err(failed)?;
        if line.is_empty() {
            return Err(failed(std::io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Runs one `SCAN` step. Returns the next cursor and the number of keys received.
    ///
    /// # Errors
    /// Fails if the reply is not a `SCAN` page.
    pub(crate) fn scan(&mut self, cursor: &str, step: u64) -> Result<(String, u64), Error> {
        let mut request = Vec::new();
        push_command(&mut request, &[b"SCAN", cursor.as_bytes(), b"COUNT", step.to_string().as_bytes()]);
        self.send(&request)?;
        self.expect("SCAN", "*2")?;
        let cursor = self.bulk("SCAN")?;
        let keys = self.number("SCAN", '*')?;
        for _ in 0..keys {
            self.bulk("SCAN")?;
        }
        Ok((String::from_utf8_lossy(&cursor).into_owned(), keys))
    }

    /// Reads one of the keys that [`Client::fill`] wrote.
    ///
    /// # Errors
    /// Fails if no value is returned.
    pub(crate) fn get(&mut self, key: u64) -> Result<(), Error> {
        let mut request = Vec::new();
        push_command(&mut request, &[b"GET", format!("key:{key:012}").as_bytes()]);
        self.send(&request)?;
        self.bulk("GET").map(drop)
    }

    /// Publishes `messages` messages in pipelines of `pipeline`. Each must reach `subscribers` subscribers.
    ///
    /// # Errors
    /// Fails at the first reply with a different subscriber count.
    pub(crate) fn publish(&mut self, messages: u64, pipeline: u64, subscribers: u64) -> Result<(), Error> {
        let mut one = Vec::new();
        push_command(&mut one, &[b"PUBLISH", CHANNEL.as_bytes(), &MESSAGE]);
        let mut left = messages;
        while left > 0 {
            let count = left.min(pipeline.max(1));
            self.send(&one.repeat(usize::try_from(count).unwrap_or(1)))?;
            for _ in 0..count {
                let got = self.number("PUBLISH", ':')?;
                if got != subscribers {
                    let (port, reply) = (self.port, got.to_string());
                    return Err(Error::Reply {
                        port,
                        request: "PUBLISH",
                        expected: "the number of subscribers",
                        reply,
                    });
                }
            }
            left -= count;
        }
        Ok(())
    }

    /// Sets the server's `maxclients`.
    ///
    /// # Errors
    /// Fails if the server rejects the setting.
    pub(crate) fn allow_clients(&mut self, clients: u64) -> Result<(), Error> {
        let mut request = Vec::new();
        push_command(&mut request, &[b"CONFIG", b"SET", b"maxclients", clients.to_string().as_bytes()]);
        self.send(&request)?;
        self.expect("CONFIG SET", "+OK")
    }

    /// Sets the server's `maxmemory` and eviction policy.
    ///
    /// # Errors
    /// Fails if the server rejects the settings.
    pub(crate) fn limit_memory(&mut self, bytes: u64, policy: &str) -> Result<(), Error> {
        let (mut request, bytes) = (Vec::new(), bytes.to_string());
        let words = ["CONFIG", "SET", "maxmemory", bytes.as_str(), "maxmemory-policy", policy];
        push_command(&mut request, &words.map(str::as_bytes));
        self.send(&request)?;
        self.expect("CONFIG SET", "+OK")
    }

    /// Returns the number of keys in the database.
    ///
    /// # Errors
    /// Fails if the reply is not a number.
    pub(crate) fn count_keys(&mut self) -> Result<u64, Error> {
        self.send(b"*1\r\n$6\r\nDBSIZE\r\n")?;
        self.number("DBSIZE", ':')
    }

    /// Reads `keys` in pipelines, and after each pipeline sets the missing keys to `value`, which must not
    /// contain a line break. Returns the number of misses.
    ///
    /// # Errors
    /// Fails if a key has another value, or at the first error reply.
    pub(crate) fn look_aside(&mut self, keys: &[u64], value: &[u8]) -> Result<usize, Error> {
        let (mut requests, mut total) = (Vec::new(), 0);
        for batch in keys.chunks(BATCH as usize) {
            requests.clear();
            for key in batch {
                write!(requests, "*2\r\n$3\r\nGET\r\n$16\r\nkey:{key:012}\r\n")?;
            }
            self.send(&requests)?;
            requests.clear();
            let mut misses = 0;
            for key in batch {
                let reply = self.line()?;
                if reply == "$-1" {
                    push_command(&mut requests, &[b"SET", format!("key:{key:012}").as_bytes(), value]);
                    misses += 1;
                } else if !reply.starts_with('$') || self.line()?.as_bytes() != value {
                    let expected = "the stored value or nil";
                    return Err(Error::Reply { port: self.port, request: "GET", expected, reply });
                }
            }
            self.send(&requests)?;
            for _ in 0..misses {
                self.expect("SET", "+OK")?;
            }
            total += misses;
        }
        Ok(total)
    }

    /// Reads a number that follows the type prefix `sign`.
    fn number(&mut self, request: &'static str, sign: char) -> Result<u64, Error> {
        let text = self.line()?;
        let number = text.strip_prefix(sign).and_then(|number| number.parse().ok());
        let port = self.port;
        number.ok_or(Error::Reply { port, request, expected: "a number", reply: text })
    }

    fn bulk(&mut self, request: &'static str) -> Result<Vec<u8>, Error> {
        let length = self.number(request, '$')?;
        let mut bytes = vec![0; usize::try_from(length + 2).unwrap_or_default()];
        let port = self.port;
        let failed = |source| Error::Network { port, what: "cannot read a reply", source };
        self.stream.read_exact(&mut bytes).map_err(failed)?;
        bytes.truncate(bytes.len().saturating_sub(2));
        Ok(bytes)
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let port = self.port;
        let failed = |source| Error::Network { port, what: "cannot send a request", source };
        self.stream.get_mut().write_all(bytes).map_err(failed)
    }

    fn expect(&mut self, request: &'static str, expected: &'static str) -> Result<(), Error> {
        let port = self.port;
        let reply = self.line()?;
        if reply == expected {
            return Ok(());
        }
        Err(Error::Reply { port, request, expected, reply })
    }
}

/// Appends `SET key:NNNNNNNNNNNN VALUE`; the value repeats the number, so that no two keys share one.
fn push_set(requests: &mut Vec<u8>, key: u64) {
    let text = format!(
        "*3\r\n$3\r\nSET\r\n$16\r\nkey:{key:012}\r\n${VALUE_LEN}\r\n{key:0width$}\r\n",
        width = VALUE_LEN
    );
    requests.extend_from_slice(text.as_bytes());
}

/// Appends a command as an array of strings.
pub(crate) fn push_command(requests: &mut Vec<u8>, words: &[&[u8]]) {
    requests.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        requests.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        requests.extend_from_slice(word);
        requests.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::thread;

    #[test]
    fn a_key_has_16_bytes_and_a_value_40() {
        let mut requests = Vec::new();
        push_set(&mut requests, 1_234_567);
        let text = String::from_utf8(requests).unwrap();
        let lines: Vec<&str> = text.split("\r\n").collect();
        assert_eq!(lines[4], "key:000001234567");
        assert_eq!(lines[4].len(), 16);
        assert_eq!(lines[6].len(), VALUE_LEN);
    }

    #[test]
    fn an_error_reply_ends_the_filling() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0_u8; 1024];
            let _ = stream.read(&mut request).unwrap();
            stream.write_all(b"+OK\r\n-OOM no memory\r\n").unwrap();
        });
        let error = Client::connect(port).unwrap().fill(0..3).unwrap_err();
        assert!(error.to_string().contains("-OOM no memory"), "{error}");
        server.join().unwrap();
    }
}
