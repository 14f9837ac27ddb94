//! A Redis client with a read timeout.
//!
//! A read with a timeout can fail with `EINTR` whenever another test's child process exits, even without a signal
//! handler. `redis::Connection` does not repeat such a read.

use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use redis::{ConnectionLike, Parser, RedisResult, Value};

use crate::process::DEADLINE;

/// Repeats a system call that a signal has interrupted.
pub(crate) fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

struct Socket(TcpStream);

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        uninterrupted(|| self.0.read(into))
    }
}

pub(crate) struct TimedClient {
    socket: Socket,
    parser: Parser,
}

impl TimedClient {
    pub(crate) fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(10))?;
        Ok(Self { socket: Socket(stream), parser: Parser::new() })
    }

    pub(crate) fn send(&mut self, packed: &[u8]) -> io::Result<()> {
        self.socket.0.write_all(packed)
    }

    /// The next reply or message. One that arrives after the timeout is returned by the next call.
    pub(crate) fn receive(&mut self, within: Duration) -> RedisResult<Value> {
        self.socket.0.set_read_timeout(Some(within))?;
        self.parser.parse_value(&mut self.socket)
    }
}

impl ConnectionLike for TimedClient {
    fn req_packed_command(&mut self, packed: &[u8]) -> RedisResult<Value> {
        self.send(packed)?;
        self.receive(DEADLINE)
    }

    fn req_packed_commands(&mut self, packed: &[u8], offset: usize, count: usize) -> RedisResult<Vec<Value>> {
        self.send(packed)?;
        let replies: RedisResult<Vec<_>> = (0..offset + count).map(|_| self.receive(DEADLINE)).collect();
        Ok(replies?.split_off(offset))
    }

    fn get_db(&self) -> i64 {
        0
    }

    fn check_connection(&mut self) -> bool {
        redis::cmd("PING").exec(self).is_ok()
    }

    fn is_open(&self) -> bool {
        self.socket.0.peer_addr().is_ok()
    }
}
