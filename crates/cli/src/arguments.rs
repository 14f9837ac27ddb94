//! Parses the command line and the environment into validated settings.
//!
//! A flag overrides its environment variable, which overrides the configuration file, which overrides the
//! default (see [`crate::layers`]). Errors are reported in one line.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use mnemon_node::{AlarmLimit, AlarmRule, Durability, Storage};
use mnemon_table::schema::Placement;

use crate::backups::BackupFlags;
use crate::bench::Bench;
use crate::check::Check;
use crate::clients::ClientSettings;
use crate::cluster::ClusterFlags;
use crate::config::{Config, ConfigCommand};
use crate::ctl::Ctl;
use crate::erlang::ErlangFlags;
use crate::error::CliError;
use crate::fetch::{Fetch, FetchHosts};
use crate::help;
use crate::lab::Lab;
use crate::layers::{self, Effective, ResolveError};
use crate::reference;
use crate::repair::Repair;
use crate::shell::Shell;
use crate::usage_errors;
use crate::values::{address, bytes, durability, host_name, listen_address, nonzero_bytes, storage};

/// An in-memory database for Redis clients: tables, queries and transactions.
#[derive(Debug, Parser)]
#[command(name = "mnemon", version = env!("VERSION_WITH_COMMIT"), disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs a node until it receives a stop signal; this is the default command.
    Serve(Settings),
    /// Inspects and administers a running node.
    Ctl(Ctl),
    /// Runs a health check and reports the result in the exit status.
    Check(Check),
    /// Validates the settings, or shows their values and sources.
    Config(Config),
    /// Runs commands interactively, with history and completion, or from -c or stdin.
    Shell(Shell),
    /// Checks the data directory of a stopped node and salvages the intact data.
    Repair(Repair),
    /// Measures the throughput and latency of a server under load.
    Bench(Bench),
    /// Fetches URLs over HTTP and caches the responses.
    Fetch(Fetch),
    /// Starts a local test cluster in which you can kill nodes and simulate network splits.
    Lab(Lab),
    /// Generates a cluster secret or a backup key.
    Secret,
    /// Prints a shell completion script.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Prints the manual page, for man(1).
    Man,
}

/// The settings of `serve`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub(crate) struct Settings {
    /// Node name, shown in logs and INFO; may contain letters, digits and _ - . @.
    #[arg(long, env = "MNEMON_NAME", value_name = "NAME", default_value = "mnemon")]
    pub(crate) name: String,

    /// Listen address for Redis clients; port 0 picks a free port.
    #[arg(long, env = "MNEMON_RESP", value_name = "ADDR", default_value = "127.0.0.1:7070", value_parser = address)]
    pub(crate) resp: SocketAddr,

    /// Listen address for Redis Cluster clients, which can use db0 if it is partitioned; port 0 picks a free port.
    #[arg(long, env = "MNEMON_RESP_CLUSTER", value_name = "ADDR", value_parser = address, requires = "cluster")]
    pub(crate) resp_cluster: Option<SocketAddr>,

    /// Threads that serve Redis clients [default: half the cores].
    #[arg(long, env = "MNEMON_RESP_THREADS", value_name = "N")]
    pub(crate) resp_threads: Option<usize>,

    /// Listen address for health checks, metrics and the operator API; port 0 picks a free port, off disables it.
    #[arg(long, env = "MNEMON_HTTP", value_name = "ADDR|off", default_value = "127.0.0.1:7072", value_parser = listen_address)]
    pub(crate) http: ListenAddress,

    /// Separate listen address for HTTPS, or off [default: with a certificate, the HTTP address serves only HTTPS].
    #[arg(long, env = "MNEMON_HTTP_TLS", value_name = "ADDR|off", value_parser = listen_address, requires = "tls_cert")]
    pub(crate) http_tls: Option<ListenAddress>,

    /// Host name accepted in HTTP requests when no password is set, in addition to localhost and IP
    /// addresses; may be repeated.
    #[arg(long, env = "MNEMON_HTTP_HOST", value_name = "NAME", value_delimiter = ',', value_parser = host_name)]
    pub(crate) http_host: Vec<String>,

    /// Listen address for the line protocol, which has no authentication; port 0 picks a free port, off disables it.
    #[arg(long, env = "MNEMON_LINE", value_name = "ADDR|off", default_value = "off", value_parser = listen_address)]
    pub(crate) line: ListenAddress,

    /// How line protocol buckets are stored: in a process, or in a table, which outlives the process.
    #[arg(long, env = "MNEMON_LINE_BUCKETS", value_name = "WHAT", value_enum, default_value = "process")]
    pub(crate) line_buckets: Buckets,

    /// Nodes that store the bucket tables [default: the same as for tables created without COPIES].
    #[arg(long, env = "MNEMON_LINE_COPIES", value_name = "COPIES", requires = "cluster")]
    pub(crate) line_copies: Option<Placement>,

    /// Number of partitions of each bucket table, for buckets that do not fit on one machine.
    #[arg(long, env = "MNEMON_LINE_PARTITIONS", value_name = "P", requires = "line_copies")]
    pub(crate) line_partitions: Option<u32>,

    /// Data directory, created if missing [default: mnemon-data in the working directory].
    #[arg(long, env = "MNEMON_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,

    /// Runs without a data directory: all data is in RAM and is lost when the process exits.
    #[arg(long, env = "MNEMON_RAM")]
    pub(crate) ram: bool,

    /// Storage of db0…db15 and of tables created without STORAGE: disc (disk and RAM) or ram. Existing tables
    /// are not moved [default: disc, or ram with --ram].
    #[arg(long, env = "MNEMON_DEFAULT_STORAGE", value_name = "WHERE", value_parser = storage)]
    pub(crate) default_storage: Option<Storage>,

    /// When writes to db0…db15 and to tables created without STORAGE are synced to disk: commit (before the
    /// reply), interval:MILLISECONDS or none. Existing tables and databases keep their durability.
    #[arg(long, env = "MNEMON_DEFAULT_DURABILITY", value_name = "WHEN", default_value = "commit", value_parser = durability)]
    pub(crate) default_durability: Durability,

    /// Smallest log size that triggers a checkpoint, which rewrites changed tables and frees the older log; units are
    /// k, kb, m, mb, g and gb.
    #[arg(long, env = "MNEMON_CHECKPOINT_BYTES", value_name = "BYTES", default_value = "64mb", value_parser = nonzero_bytes)]
    pub(crate) checkpoint_bytes: u64,

    /// Memory shared by all disc_only tables: half for the block cache, half for unwritten changes.
    #[arg(long, env = "MNEMON_DISC_CACHE_BYTES", value_name = "BYTES", default_value = "64mb", value_parser = bytes)]
    pub(crate) disc_cache_bytes: u64,

    #[command(flatten)]
    pub(crate) backups: BackupFlags,

    /// Warning and critical thresholds of an alarm, such as queue=5000:20000, or queue=off; may be repeated.
    #[arg(long, env = "MNEMON_ALARM", value_name = "NAME=WARNING:CRITICAL", value_delimiter = ',',
          value_parser = crate::values::in_any_case::<AlarmLimit>, action = clap::ArgAction::Append)]
    pub(crate) alarm: Vec<AlarmLimit>,

    /// Action when this node raises an alarm: backup, hand-over or rebalance, such as slow_syncs=hand-over; may be repeated.
    #[arg(long, env = "MNEMON_ON_ALARM", value_name = "ALARM=ACTION", value_delimiter = ',',
          value_parser = crate::values::in_any_case::<AlarmRule>, action = clap::ArgAction::Append)]
    pub(crate) on_alarm: Vec<AlarmRule>,

    /// URL that receives a JSON POST whenever this node raises or clears an alarm.
    #[arg(long, env = "MNEMON_ALARM_WEBHOOK", value_name = "URL", hide_env_values = true, value_parser = crate::webhook::url)]
    pub(crate) alarm_webhook: Option<String>,

    #[command(flatten)]
    pub(crate) fetch: FetchHosts,

    #[command(flatten)]
    pub(crate) clients: ClientSettings,

    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,

    #[command(flatten)]
    pub(crate) erlang: ErlangFlags,

    /// Allows listening without a password on an address that other machines can reach.
    #[arg(long, env = "MNEMON_UNPROTECTED")]
    pub(crate) unprotected: bool,

    /// Seconds to keep serving clients after SIGTERM, while /readyz reports not ready.
    #[arg(long, env = "MNEMON_STOP_DELAY", value_name = "SECONDS", default_value = "0", value_parser = crate::values::seconds(..=3_600))]
    pub(crate) stop_delay: u64,

    /// Log level: error, warn, info, debug or trace, optionally per module [default: RUST_LOG, or info].
    #[arg(long, env = "MNEMON_LOG", value_name = "LEVEL")]
    pub(crate) log: Option<String>,

    /// Format of the log, which is written to stderr.
    #[arg(long, env = "MNEMON_LOG_FORMAT", value_name = "FORMAT", value_enum, default_value = "human")]
    pub(crate) log_format: LogFormat,

    /// TOML configuration file. Keys are flag names with _ for -; flags and environment variables override it.
    #[arg(long, env = "MNEMON_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

/// The default data directory.
const DATA: &str = "mnemon-data";

/// The listen address of an optional server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListenAddress {
    /// Listens on this address.
    At(SocketAddr),
    /// The server is disabled.
    Off,
}

/// How line protocol buckets are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Buckets {
    /// One process per bucket.
    Process,
    /// One local table per bucket.
    Table,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Human,
    /// One JSON object per line.
    Json,
}

/// The parsed command line.
#[derive(Debug)]
pub(crate) enum Parsed {
    /// Run a node.
    Serve(Settings),
    /// A `config` subcommand, with the effective settings.
    Config(ConfigCommand, Vec<Effective>),
    /// Inspect or administer a running node.
    Ctl(Ctl),
    /// Run a health check.
    Check(Check),
    /// Send commands to a server.
    Shell(Shell),
    /// Check or repair a data directory.
    Repair(Repair),
    /// Benchmark a server.
    Bench(Bench),
    /// Fetch URLs.
    Fetch(Fetch),
    /// Run a test cluster.
    Lab(Lab),
    /// Text to print, such as the help or the version.
    Text(String),
    /// The command line is invalid.
    Refused(CliError),
}

/// The command-line grammar. Negative numbers are parsed as values, so they are rejected as invalid values
/// and not as unknown flags. A switch may be set to 1 or 0 in the environment.
pub(crate) fn program() -> clap::Command {
    fn lenient(command: clap::Command) -> clap::Command {
        let valued = |arg: clap::Arg| {
            let has_value = arg.get_action().takes_values();
            let is_switch = matches!(arg.get_action(), clap::ArgAction::SetTrue) && arg.get_env().is_some();
            let arg = arg.allow_negative_numbers(has_value).ignore_case(has_value);
            if is_switch { arg.value_parser(clap::builder::BoolishValueParser::new()) } else { arg }
        };
        command.mut_args(valued).mut_args(crate::values::with_home_expansion).mut_subcommands(lenient)
    }
    help::with_examples(lenient(Arguments::command()))
}

/// Parses a command line (whose first word is the program name), the environment and the configuration file.
pub(crate) fn parse(words: impl IntoIterator<Item = OsString>) -> Parsed {
    let words = with_default_command(words);
    let given = words.clone();
    let said = |place: usize| words.get(place).and_then(|word| word.to_str()).unwrap_or_default();
    let path: Option<Vec<String>> = match (said(1), said(2)) {
        ("serve", _) => Some(vec!["serve".to_owned()]),
        ("config", question @ ("check" | "effective")) => {
            Some(vec!["config".to_owned(), question.to_owned()])
        }
        _ => None,
    };
    let explain = |error: &clap::Error| explain(error, &given);
    let resolved = match path {
        Some(path) => layers::resolve(&program(), &path, words),
        None => Ok((words, Vec::new())),
    };
    let (words, effective) = match resolved {
        Ok(resolved) => resolved,
        Err(ResolveError::Usage(error)) => return explain(&error),
        Err(ResolveError::File(error)) => return Parsed::Refused(error),
    };
    let parsed = layers::ignore_empty_variables(program())
        .try_get_matches_from(words)
        .and_then(|found| Arguments::from_arg_matches(&found));
    match parsed {
        Err(error) => explain(&error),
        Ok(Arguments { command: Command::Serve(settings) }) => match settings.check() {
            Ok(()) => Parsed::Serve(settings),
            Err(error) => Parsed::Refused(error),
        },
        Ok(Arguments { command: Command::Config(Config { question }) }) => {
            match question.settings().check() {
                Ok(()) => Parsed::Config(question, effective),
                Err(error) => Parsed::Refused(error),
            }
        }
        Ok(Arguments { command: Command::Ctl(ctl) }) => Parsed::Ctl(ctl),
        Ok(Arguments { command: Command::Check(check) }) => Parsed::Check(check),
        Ok(Arguments { command: Command::Shell(shell) }) => Parsed::Shell(shell),
        Ok(Arguments { command: Command::Repair(repair) }) => Parsed::Repair(repair),
        Ok(Arguments { command: Command::Bench(bench) }) => Parsed::Bench(bench),
        Ok(Arguments { command: Command::Fetch(fetch) }) => Parsed::Fetch(fetch),
        Ok(Arguments { command: Command::Lab(lab) }) => Parsed::Lab(lab),
        Ok(Arguments { command: Command::Secret }) => match mnemon_node::new_secret() {
            Ok(secret) => Parsed::Text(format!("{secret}\n")),
            Err(cause) => Parsed::Refused(cause.into()),
        },
        Ok(Arguments { command: Command::Completions { shell } }) => {
            Parsed::Text(reference::completions(program(), shell))
        }
        Ok(Arguments { command: Command::Man }) => Parsed::Text(reference::page(program())),
    }
}

impl Settings {
    /// The data directory; `None` with `--ram`.
    pub(crate) fn directory(&self) -> Option<PathBuf> {
        (!self.ram).then(|| self.data.clone().unwrap_or_else(|| DATA.into()))
    }

    /// Checks that the settings are compatible with each other.
    ///
    /// # Errors
    /// `Unprotected`, `Usage`.
    fn check(&self) -> Result<(), CliError> {
        let refuse = |cause: &str| Err(CliError::Usage(cause.to_owned()));
        match (self.ram, &self.data, self.default_storage) {
            (true, Some(_), _) => {
                return refuse("--ram and --data cannot be used together; remove one of them");
            }
            (true, _, Some(Storage::Disc)) => {
                return refuse("--default-storage disc needs a data directory; remove --ram");
            }
            _ => {}
        }
        let http = match self.http {
            ListenAddress::At(address) => Some(address),
            ListenAddress::Off => None,
        };
        self.cluster.check(self.ram)?;
        self.fetch.check(self.cluster.cluster.is_some(), !self.ram)?;
        let protected = self.clients.has_password();
        let https = match self.http_tls {
            Some(ListenAddress::At(address)) if http.is_some() => Some(address),
            _ => None,
        };
        let open = [
            Some(self.resp),
            self.resp_cluster,
            self.clients.resp_sentinel,
            self.clients.resp_tls,
            http,
            https,
        ]
        .into_iter()
        .flatten()
        .find(|address| !address.ip().to_canonical().is_loopback());
        if let ListenAddress::At(line) = self.line
            && !line.ip().to_canonical().is_loopback()
            && !self.unprotected
        {
            return refuse(&format!(
                "--line {line} can be reached from other machines, and the line protocol has no \
                 authentication; listen on a loopback address, or pass --unprotected if the network itself \
                 is trusted"
            ));
        }
        match open {
            Some(address) if !self.unprotected && !protected => Err(CliError::Unprotected(address)),
            _ => Ok(()),
        }
    }
}

/// Inserts `serve` if the command line has no command. This happens before parsing, so that each flag is
/// defined once and the environment is read for the command that runs.
fn with_default_command(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = words.into_iter().collect();
    let is_command = words.get(1).is_some_and(|word| {
        let word = word.to_string_lossy();
        !word.starts_with('-') || ["-h", "--help", "-V", "--version"].contains(&&*word)
    });
    if !is_command {
        words.insert(words.len().min(1), "serve".into());
    }
    words
}

fn explain(error: &clap::Error, words: &[OsString]) -> Parsed {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Parsed::Text(error.render().to_string()),
        _ => Parsed::Refused(CliError::Usage(usage_errors::one_line_message(&program(), error, words))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(words: &[&str]) -> Parsed {
        parse(["mnemon"].iter().chain(words).map(OsString::from))
    }

    fn settings(words: &[&str]) -> Settings {
        match parsed(words) {
            Parsed::Serve(settings) => settings,
            other => panic!("{words:?}: {other:?}"),
        }
    }

    fn refusal(words: &[&str]) -> String {
        match parsed(words) {
            Parsed::Refused(error) => error.to_string(),
            other => panic!("{words:?}: {other:?}"),
        }
    }

    #[test]
    fn serve_may_be_left_out() {
        assert_eq!(
            settings(&["--name", "a", "--resp", "[::1]:1"]),
            settings(&["serve", "--name", "a", "--resp", "[::1]:1"])
        );
        let default = settings(&["serve"]);
        assert_eq!((default.name.as_str(), default.resp.to_string().as_str()), ("mnemon", "127.0.0.1:7070"));
        assert_eq!(
            (default.resp_threads, default.clients.max_clients, default.unprotected),
            (None, None, false)
        );
    }

    #[test]
    fn usage_errors_are_one_line_and_name_the_cause() {
        for (words, cause) in [
            (&["--rsp", "127.0.0.1:1"][..], "'--rsp' found (try --resp)"),
            (&["--port", "6379"], "'--port' found (try --resp 127.0.0.1:PORT)"),
            (&["--requirepass", "x"], "(try --password)"),
            (&["--save", "60"], "(try --backup-every"),
            (&["--resp"], "a value is required for '--resp <ADDR>'"),
            (&["--resp", "7070"], "HOST:PORT"),
            (&["--resp", "127.0.0.1:99999"], "invalid value '127.0.0.1:99999'"),
            (&["--resp-threads", "many"], "invalid value 'many'"),
            (&["--resp-threads", "-1"], "invalid value '-1'"),
            (&["ctl", "tree", "--limit", "-1"], "invalid value '-1'"),
            (&["--log-format", "xml"], "[possible values: human, json]"),
            (&["dance"], "'dance'"),
            (&["ctl"], "'ctl' needs one of these subcommands: status, nodes, placement, "),
            (&["--name", "a", "serve"], "'serve'"),
            (&["serve", "--name", "a", "--name", "b"], "--name"),
        ] {
            let refusal = refusal(words);
            assert!(refusal.contains(cause) && refusal.ends_with("try 'mnemon --help'"), "{refusal}");
            assert_eq!(refusal.lines().count(), 1, "{refusal}");
        }
    }

    #[test]
    fn a_public_address_requires_the_unprotected_flag() {
        for address in ["0.0.0.0:7070", "10.1.2.3:7070", "[::]:7070", "[::ffff:10.1.2.3]:7070"] {
            let refusal = refusal(&["--resp", address]);
            assert!(refusal.contains(address) && refusal.contains("--unprotected"), "{refusal}");
            assert_eq!(settings(&["--resp", address, "--unprotected"]).resp, address.parse().unwrap());
        }
        for address in ["127.0.0.1:0", "127.9.9.9:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "localhost:7070"] {
            assert!(settings(&["--resp", address]).resp.ip().to_canonical().is_loopback());
        }
    }

    #[test]
    fn a_data_directory_is_used_unless_ram_is_set() {
        let directory = |words: &[&str]| settings(words).directory();
        assert_eq!(directory(&["serve"]), Some("mnemon-data".into()));
        assert_eq!(directory(&["--data", "/d"]), Some("/d".into()));
        assert_eq!(directory(&["--ram", "--default-storage", "ram"]), None);
        assert_eq!(settings(&["--default-storage", "ram"]).default_storage, Some(Storage::Ram));
        assert!(refusal(&["--ram", "--data", "/d"]).contains("remove one of them"));
        assert!(refusal(&["--ram", "--default-storage", "disc"]).contains("needs a data directory"));
        assert!(refusal(&["--ram", "--cluster", "127.0.0.1:7101"]).contains("remove --ram"));
        assert!(refusal(&["--default-storage", "tape"]).contains("ram or disc"));
    }

    #[test]
    fn help_and_version_are_not_errors() {
        for word in ["--help", "-h", "--version", "-V"] {
            assert!(matches!(parsed(&[word]), Parsed::Text(text) if text.contains("mnemon")), "{word}");
        }
    }
}
