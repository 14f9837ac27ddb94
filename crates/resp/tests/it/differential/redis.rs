//! A Redis server started for the test.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};

pub(super) struct Redis {
    child: Child,
    pub(super) addr: SocketAddr,
}

impl Redis {
    /// Starts a server without persistence. Returns `None` if Redis is not installed and not required.
    pub(super) fn start() -> Option<Self> {
        // Redis cannot choose a port itself, and another test may take the free one first.
        for _ in 0..10 {
            let mut redis = Self::spawn()?;
            let mut lines = BufReader::new(redis.child.stdout.take().unwrap()).lines();
            if lines.any(|line| line.is_ok_and(|line| line.contains("Ready to accept connections"))) {
                return Some(redis);
            }
        }
        panic!("redis-server exited at startup on ten different ports");
    }

    fn spawn() -> Option<Self> {
        let free = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let addr = free.local_addr().unwrap();
        drop(free);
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
