//! Starts, monitors and stops a server under test, which can be any program that serves RESP on a loopback
//! port.
//!
//! [`Launch`] holds the program and its arguments, so the measurements treat Mnemon and its peers alike.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::Client;
use crate::clock::Deadline;
use crate::command::{CommandLine, Running};
use crate::error::{Error, tail};
use crate::process;
use crate::scratch::Scratch;

/// The timeout for a server to start responding.
const START_LIMIT: Duration = Duration::from_secs(15);

/// How many times a server is started, each time on a new port. Another process may take the chosen port
/// before the server binds it.
const START_ATTEMPTS: u32 = 3;

/// How a server is started. `PORT` in an argument is replaced by the port.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    /// The program. The path must be absolute, because it is started in a scratch directory.
    pub(crate) program: PathBuf,
    /// Its arguments.
    pub(crate) arguments: Vec<String>,
}

impl Launch {
    /// The command line with `PORT` replaced by `port`, which may be a placeholder if the line is only
    /// displayed.
    pub(crate) fn command(&self, port: &str) -> CommandLine {
        CommandLine::new(&self.program, self.arguments.iter().map(|argument| argument.replace("PORT", port)))
    }
}

/// A running, responsive server. It is killed on drop.
#[derive(Debug)]
pub(crate) struct Server {
    child: Running,
    port: u16,
    // Dropped after the child, so that the server has exited before its directory is removed.
    scratch: Scratch,
}

impl Server {
    /// Starts a server on a free loopback port and returns once it answers `PING`.
    ///
    /// # Errors
    /// Fails if the server cannot be started, exits, or does not respond in time. The error includes the end
    /// of its output.
    pub(crate) fn start(launch: &Launch) -> Result<Self, Error> {
        let mut attempt = 1;
        loop {
            match Self::try_start(launch) {
                Err(Error::Failed { .. }) if attempt < START_ATTEMPTS => attempt += 1,
                outcome => return outcome,
            }
        }
    }

    fn try_start(launch: &Launch) -> Result<Self, Error> {
        let scratch = Scratch::new("server")?;
        let log = scratch.path().join("server.log");
        let port = free_port()?;
        let command = launch.command(&port.to_string());
        let mut child = Running(command.spawn(scratch.path(), &log)?);
        let deadline = Deadline::after(START_LIMIT);
        let ready = deadline.wait_for(|| {
            let ended =
                child.0.try_wait().map_err(|source| Error::Spawn { command: command.to_string(), source })?;
            if let Some(status) = ended {
                let output = tail(&fs::read(&log).unwrap_or_default());
                return Err(Error::Failed { command: command.to_string(), status, output });
            }
            // A refused connection or a reply other than `PONG` means that the server is not ready yet.
            Ok(Client::connect(port).and_then(|mut client| client.ping()).ok())
        })?;
        if ready.is_none() {
            let output = tail(&fs::read(&log).unwrap_or_default());
            let limit_ms = deadline.limit().as_millis();
            return Err(Error::Timeout { command: command.to_string(), awaited: "ready", limit_ms, output });
        }
        Ok(Self { child, port, scratch })
    }

    /// The disk space that its files occupy.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.scratch.disk_bytes()
    }

    /// The port it listens on.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// CPU time its threads have used so far, in µs.
    ///
    /// # Errors
    /// Fails if it has exited.
    pub(crate) fn cpu_us(&self) -> Result<u64, Error> {
        process::cpu_us(self.child.0.id())
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.0.id()
    }

    /// Its resident memory, in bytes.
    ///
    /// # Errors
    /// Fails if it has exited.
    pub(crate) fn resident_bytes(&self) -> Result<u64, Error> {
        process::resident_bytes(self.child.0.id())
    }
}

/// A port that stays reserved until the benchmarks end.
pub(crate) fn free_port() -> Result<u16, Error> {
    let failed = |source| Error::Network { port: 0, what: "cannot find a free port", source };
    Ok(mnemon_platform::net::ReservedPort::new().map_err(failed)?.leak().port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::redis::Redis;

    #[test]
    fn a_server_is_ready_when_started_and_gone_when_dropped() {
        let redis = Redis::find("redis");
        let Some(redis) = redis.present() else {
            assert!(std::env::var_os("MNEMON_REQUIRE_PEERS").is_none(), "redis-server is required here");
            return;
        };
        let server = Server::start(&redis.launch).unwrap();
        Client::connect(server.port()).unwrap().fill(0..1000).unwrap();
        assert!(server.resident_bytes().unwrap() > 1_000_000);
        let port = server.port();
        drop(server);
        assert!(Client::connect(port).is_err());
    }

    #[test]
    fn a_server_that_ends_by_itself_is_an_error_with_its_output() {
        let arguments = vec!["-c".to_owned(), "echo no port PORT; exit 2".to_owned()];
        let error = Server::start(&Launch { program: "/bin/sh".into(), arguments }).unwrap_err();
        assert!(matches!(error, Error::Failed { .. }), "{error}");
        assert!(error.to_string().contains("no port"), "{error}");
    }
}
