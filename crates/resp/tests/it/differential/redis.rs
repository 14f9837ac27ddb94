//! A Redis server started for the test.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use mnemon_testkit::free_address;

pub(super) struct Redis {
    child: Child,
    pub(super) addr: SocketAddr,
}

impl Redis {
    /// Starts a server without persistence. Returns `None` if Redis is not installed and not required.
    pub(super) fn start() -> Option<Self> {
        let mut redis = Self::spawn()?;
        let mut lines = BufReader::new(redis.child.stdout.take().unwrap()).lines();
        let is_ready = lines.any(|line| line.is_ok_and(|line| line.contains("Ready to accept connections")));
        assert!(is_ready, "redis-server exited at startup");
        Some(redis)
    }

    fn spawn() -> Option<Self> {
        let addr = free_address();
        let port = addr.port().to_string();
        let arguments = ["--port", &port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
        let started = Command::new("redis-server")
            .args(arguments)
            // Redis checks the timeouts of blocking commands only this many times per second.
            .args(["--hz", "200"])
            .current_dir(std::env::temp_dir())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn();
        match started {
            Ok(child) => Some(Self { child, addr }),
            Err(error) => {
                let required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
                assert!(!required, "redis-server cannot be started: {error}");
                println!("skipped: redis-server cannot be started: {error}");
                None
            }
        }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // Ignore errors, because Redis may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
