//! Locates and runs `redis-server` and `valkey-server`, which Mnemon is compared with, and `redis-benchmark`, which
//! loads all servers.

use std::path::PathBuf;
use std::time::Duration;

use super::Presence;
use crate::command::{CommandLine, find_program};
use crate::error::{Error, tail};
use crate::server::Launch;

/// A Redis or Valkey server and its name in results.
#[derive(Clone, Debug)]
pub(crate) struct Redis {
    /// Its launch command. Persistence is off, because the comparison is in-memory.
    pub(crate) launch: Launch,
    /// Name and version: `redis-7.0.15`.
    pub(crate) name: String,
}

impl Redis {
    /// The server of `product`, which is `redis` or `valkey`, in `PATH`.
    pub(crate) fn find(product: &str) -> Presence<Self> {
        let Some(program) = find_program(&format!("{product}-server")) else {
            return Presence::Absent(format!("{product}-server is not in PATH"));
        };
        match CommandLine::new(&program, ["--version"]).run(Duration::from_secs(10)) {
            Ok(text) => Presence::Present(Self { launch: launch(program), name: name(product, &text) }),
            Err(error) => Presence::Absent(error.to_string()),
        }
    }
}

fn launch(program: PathBuf) -> Launch {
    let arguments =
        ["--bind", "127.0.0.1", "--port", "PORT", "--save", "", "--appendonly", "no", "--daemonize", "no"];
    Launch { program, arguments: arguments.map(str::to_owned).to_vec() }
}

/// Derives a name such as `redis-7.0.15` from the version line `Redis server v=7.0.15 sha=…`.
fn name(product: &str, version: &str) -> String {
    let number = version.split_ascii_whitespace().find_map(|word| word.strip_prefix("v="));
    format!("{product}-{}", number.unwrap_or("unknown"))
}

/// One call of the load generator, with 40-byte values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// A `redis-benchmark` test such as `set`. If `words` is not empty, this is only the name in results.
    pub(crate) command: &'static str,
    /// A custom command. `__rand_int__` is replaced by a random twelve-digit number.
    pub(crate) words: &'static [&'static str],
    /// The exclusive upper bound of random keys or fields.
    pub(crate) range: u64,
    /// The number of connections.
    pub(crate) clients: u32,
    /// Requests a connection sends before it reads replies.
    pub(crate) pipeline: u32,
    /// The total number of requests.
    pub(crate) requests: u64,
}

/// The load generator `redis-benchmark`.
#[derive(Clone, Debug)]
pub(crate) struct LoadGenerator {
    program: PathBuf,
}

impl LoadGenerator {
    /// The `redis-benchmark` in `PATH`.
    pub(crate) fn find() -> Presence<Self> {
        match find_program("redis-benchmark") {
            Some(program) => Presence::Present(Self { program }),
            None => Presence::Absent("redis-benchmark is not in PATH".to_owned()),
        }
    }

    /// The command that applies `load` to the server at `port`.
    pub(crate) fn command(&self, port: &str, load: Load) -> CommandLine {
        let (requests, pipeline) = (load.requests.to_string(), load.pipeline.to_string());
        let (range, clients) = (load.range.to_string(), load.clients.to_string());
        let mut arguments = vec!["-h", "127.0.0.1", "-p", port, "-c", &clients, "-d", "40", "-r", &range];
        arguments.extend(["-n", &requests, "-P", &pipeline, "--csv"]);
        if load.words.is_empty() {
            arguments.extend(["-t", load.command]);
        }
        arguments.extend(load.words);
        CommandLine::new(&self.program, arguments)
    }

    /// Applies `load` to the server at `port` and returns the requests served per second.
    ///
    /// # Errors
    /// Fails if the generator fails (as it does on an error reply), times out, or prints no result.
    pub(crate) fn run(&self, port: u16, load: Load) -> Result<f64, Error> {
        let command = self.command(&port.to_string(), load);
        let output = command.run(Duration::from_secs(120))?;
        let title = if load.words.is_empty() { load.command.to_owned() } else { load.words.join(" ") };
        parse(&output, &title).ok_or_else(|| Error::Output {
            command: command.to_string(),
            expected: "a CSV line with the test name and its request rate",
            output: tail(output.as_bytes()),
        })
    }
}

/// The rate in the line `"SET","123456.78",…`.
fn parse(output: &str, command: &str) -> Option<f64> {
    let rate = output.lines().find_map(|line| {
        let mut fields = line.split(',').map(|field| field.trim().trim_matches('"'));
        fields.next()?.eq_ignore_ascii_case(command).then(|| fields.next())?
    })?;
    rate.parse().ok().filter(|rate: &f64| rate.is_finite() && *rate > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_names_the_peer() {
        assert_eq!(
            name("redis", "Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0"),
            "redis-7.0.15"
        );
        assert_eq!(name("valkey", "Valkey server v=9.1.0 sha=00000000:0"), "valkey-9.1.0");
        assert_eq!(name("redis", ""), "redis-unknown");
    }

    #[test]
    fn the_rate_of_the_requested_test_is_parsed() {
        let output = "WARNING: could not fetch CONFIG\n\"test\",\"rps\",\"avg_latency_ms\"\n\"SET\",\"1234.50\",\"0.1\"\n";
        assert_eq!(parse(output, "set"), Some(1234.5));
        assert_eq!(parse(output, "get"), None);
        assert_eq!(parse("\"SET\",\"inf\"", "set"), None);
        assert_eq!(parse("\"SET\"", "set"), None);
    }
}
