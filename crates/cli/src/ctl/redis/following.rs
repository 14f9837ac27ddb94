//! Live import from a running Redis server: loads its snapshot, then applies all later changes until the user
//! has moved the writers to Mnemon.

use std::io;
use std::time::Duration;

use indicatif::ProgressBar;
use mnemon_http::decoded;
use mnemon_rdb::Snapshot;
use mnemon_resp::protocol::Reply;
use tokio::time::Instant;

use super::counts::{self, Sizes, sizes_of};
use super::lag::Lag;
use super::mark::Mark;
use super::sink::{Sink, text_of};
use super::source::{Source, SyncKind, as_source_error};
use super::{Failed, OnExistingKeys, import_snapshot, progress_bar};
use crate::client::{Client, Server};
use crate::error::CliError;
use crate::operator::Target;
use crate::progress::{print_caught_up, print_status};
use crate::stop::Stop;

/// How long to retry after the connection is lost.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The grace period added to every expiry time until the import has caught up. Replication may lag this long
/// without a key expiring early on the node.
const CATCH_UP_GRACE_MS: u64 = 24 * 3_600_000;
/// The grace period after the copy has caught up. It is long enough to detect a lost connection and reconnect.
const CAUGHT_UP_GRACE_MS: u64 = 3 * 60_000;

/// Parses `redis://[[user]:password@]host[:port]`, or `rediss://` for TLS.
fn parse_redis_url(url: &str) -> Result<Server, CliError> {
    let wrong = |what: &str| {
        CliError::Usage(format!("--from: {what}; expected redis://[[USER]:PASSWORD@]HOST[:PORT]"))
    };
    let (scheme, rest) = url.split_once("://").ok_or_else(|| wrong("the value is not a URL"))?;
    let is_secure = match scheme {
        "redis" => false,
        "rediss" => true,
        _ => return Err(wrong("only redis:// and rediss:// are supported")),
    };
    let (login, place) = rest.rsplit_once('@').map_or((None, rest), |(login, place)| (Some(login), place));
    let place = place.trim_end_matches('/');
    if place.is_empty() || place.contains('/') {
        return Err(wrong("the URL must not name a database, because all databases are copied"));
    }
    let has_port = place.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let mut server = Server::at(if has_port { place.to_owned() } else { format!("{place}:6379") });
    server.tls = is_secure;
    if let Some(login) = login {
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let plain =
            |text| decoded(text).ok_or_else(|| wrong("a % in the URL must be followed by two hex digits"));
        server.password = Some(plain(password)?);
        if !user.is_empty() {
            server.user = plain(user)?;
        }
    }
    Ok(server)
}

/// A second connection to the server, used to read its replication offset.
struct OffsetMonitor {
    server: Server,
    client: Client,
}

impl OffsetMonitor {
    fn open(server: &Server) -> Result<Self, CliError> {
        let client = Client::connect(server).map_err(as_source_error)?;
        Ok(Self { server: server.clone(), client })
    }

    /// Runs `INFO` for a section. Retries once on a new connection, because servers close idle ones.
    fn info(&mut self, section: &str) -> Result<String, CliError> {
        if let Ok(reply) = self.client.ask(&["INFO", section]) {
            return text_of(reply);
        }
        *self = Self::open(&self.server)?;
        text_of(self.client.ask(&["INFO", section]).map_err(|cause| lost(self.client.address(), &cause))?)
    }

    /// The server's replication offset, and the sizes of its databases at exactly that offset.
    fn state(&mut self) -> Result<(u64, Sizes), CliError> {
        let text = self.info("default")?;
        let offset = text.lines().find_map(|line| line.strip_prefix("master_repl_offset:"));
        let offset = offset.and_then(|offset| offset.trim().parse().ok()).ok_or_else(|| {
            CliError::Refused("the server reports no replication offset; is it a Redis server?".to_owned())
        })?;
        Ok((offset, sizes_of(&text)))
    }

    /// Whether an import at the offset `applied` has caught up. Renews a stale sample and shows it on the bar.
    fn has_caught_up(&mut self, lag: &mut Lag, applied: u64, bar: &ProgressBar) -> bool {
        let now = Instant::now();
        if lag.is_stale(now) {
            // Ignore a failed query, and the lower offset of a restarted server. `step` detects the lost connection.
            let offset = self.state().ok().map(|(offset, _)| offset).filter(|offset| *offset >= applied);
            if let Some(offset) = offset {
                bar.set_message(format!("{} bytes behind; press Ctrl-C to stop", offset - applied));
            }
            lag.record(now, offset);
        }
        lag.has_caught_up(applied, Instant::now())
    }

    fn is_cluster_node(&mut self) -> Result<bool, CliError> {
        Ok(self.info("cluster")?.lines().any(|line| line.trim() == "cluster_enabled:1"))
    }
}

fn lost(url: &str, cause: &io::Error) -> CliError {
    CliError::Source { url: url.to_owned(), cause: cause.to_string() }
}

/// Copies a server into a node and applies changes until a signal arrives or, with `once`, until the copy
/// reaches the offset that the server had at the end of the snapshot.
///
/// # Errors
/// `Source`, `Unreachable`; `Refused` for a Redis Cluster node unless `one_shard` is set, if anything was
/// skipped, or if the final counts differ.
pub(in super::super) fn follow(
    target: &Target,
    url: &str,
    present: OnExistingKeys,
    (once, one_shard): (bool, bool),
) -> Result<(), CliError> {
    let server = parse_redis_url(url)?;
    let mut watch = OffsetMonitor::open(&server)?;
    if !one_shard && watch.is_cluster_node()? {
        return Err(CliError::Refused(format!(
            "{} is a node of a Redis Cluster and has only the keys of its own slots; nothing was imported. \
             To import the whole cluster, import each primary with --one-shard --replace",
            server.connect
        )));
    }
    let mut sink = Sink::open(target, present, CATCH_UP_GRACE_MS)?;
    let mark = Mark::check(&mut sink, &server.connect)?;
    let (source, begun) = Source::open(&server, None)?;
    mark.set(&mut sink)?;
    let bar = progress_bar(if let SyncKind::Snapshot(Some(length)) = begun { length } else { 0 });
    let copied = copy(&server, source, &begun, &mut watch, &mut sink, once, &bar);
    bar.finish_and_clear();
    // Compare the key counts before removing the grace period. Redis counts expired keys that it has not
    // deleted yet, and until then the node still has those keys too.
    let is_copied = copied.is_ok();
    let compared = copied.and_then(|there| counts::report(&mut sink, &there, one_shard));
    // Restore the true expiry times even if the import failed, because the imported keys stay on the node.
    let corrected = sink.set_grace(0, || ());
    let finished = corrected.and_then(|()| if is_copied { mark.remove(&mut sink) } else { Ok(()) });
    compared.and(finished).and_then(|()| sink.check_skipped())
}

/// Applies the snapshot and the changes. Returns the sizes of the source's databases as of the last change
/// that was applied.
fn copy(
    server: &Server,
    mut source: Source,
    begun: &SyncKind,
    watch: &mut OffsetMonitor,
    sink: &mut Sink,
    once: bool,
    bar: &ProgressBar,
) -> Result<Sizes, CliError> {
    if let SyncKind::Snapshot(length) = begun {
        let url = source.url().to_owned();
        let refused = |cause| CliError::Refused(format!("cannot read the snapshot from {url}: {cause}"));
        let mut snapshot = Snapshot::open(source).map_err(refused)?;
        import_snapshot(&mut snapshot, sink, bar).map_err(|failed| match failed {
            Failed::Reading(cause) => refused(cause),
            Failed::Writing(cause) => cause,
        })?;
        source = snapshot.into_inner();
        source.end_snapshot(*length).map_err(|cause| lost(&url, &cause))?;
        print_status(bar, &format!("{} keys copied; now following changes", sink.keys()));
    }
    // Install the signal handlers only now. During the snapshot, a signal terminates the process immediately.
    let stop = Stop::on_signals()?;
    bar.set_style(indicatif::ProgressStyle::default_spinner());
    let mut goal = None;
    let (mut phase, mut lag) = (Phase::CatchingUp, Lag::default());
    loop {
        if goal.is_none() && (once || stop.status().is_some()) {
            goal = Some(watch.state()?);
        }
        if let Some((_, sizes)) = goal.take_if(|(offset, _)| source.place().offset >= *offset) {
            return Ok(sizes);
        }
        match step(&mut source, sink, goal.as_ref().map_or(u64::MAX, |(offset, _)| *offset)) {
            Ok(()) if goal.is_some() => {}
            Ok(()) => match (phase, watch.has_caught_up(&mut lag, source.place().offset, bar)) {
                (Phase::CatchingUp, true) => {
                    // A failed heartbeat is ignored, because the next read detects the lost connection.
                    sink.set_grace(CAUGHT_UP_GRACE_MS, || drop(source.send_heartbeat()))?;
                    phase = Phase::GraceShortened;
                }
                (Phase::GraceShortened, true) | (Phase::InStep, _) if sink.has_skipped() => {
                    print_status(
                        bar,
                        &format!("caught up with {}, but data was left out; Ctrl-C lists it", source.url()),
                    );
                    phase = Phase::Incomplete;
                }
                (Phase::GraceShortened, true) => {
                    print_caught_up(bar, source.url());
                    phase = Phase::InStep;
                }
                _ => {}
            },
            Err(Failed::Writing(cause)) => return Err(cause),
            Err(Failed::Reading(cause)) => {
                print_status(bar, &format!("lost the connection to {}: {cause}; reconnecting", source.url()));
                sink.flush_and_wait()?;
                source = reconnect(server, &source)?;
            }
        }
    }
}

/// The progress of an import after its snapshot.
#[derive(Clone, Copy)]
enum Phase {
    CatchingUp,
    /// Changes queued up while the expiry times were rewritten, so the import must catch up again.
    GraceShortened,
    InStep,
    /// It has caught up, but has left something out.
    Incomplete,
}

/// Applies the commands that have arrived, up to the offset `goal`, or waits a second for more.
fn step(source: &mut Source, sink: &mut Sink, goal: u64) -> Result<(), Failed> {
    let reading = |cause: io::Error| Failed::Reading(cause.into());
    let mut is_idle = true;
    while source.place().offset < goal
        && let Some(done) =
            source.next_command(|command, words| apply(command, words, sink)).map_err(reading)?
    {
        done?;
        is_idle = false;
    }
    if is_idle {
        source.fill().map_err(reading)?;
    } else {
        sink.flush_and_wait()?;
    }
    Ok(())
}

fn apply(command: &[u8], words: &[Reply], sink: &mut Sink) -> Result<(), CliError> {
    let Some(Reply::Bulk(name)) = words.first() else { return Ok(()) };
    match (name.to_ascii_uppercase().as_slice(), words.get(1)) {
        // Skip heartbeats and replication control, which `Source` handles. Commands of a transaction run
        // individually, so that an unsupported one does not abort the rest.
        (b"PING" | b"REPLCONF" | b"MULTI" | b"EXEC", _) => Ok(()),
        // Split `MSET` into single `SET`s, because its keys may belong to different Mnemon partitions.
        (b"MSET", _) => words.get(1..).unwrap_or_default().chunks(2).try_for_each(|pair| sink.set(pair)),
        (b"SELECT", Some(Reply::Bulk(number))) => {
            let number = std::str::from_utf8(number).ok().and_then(|number| number.parse().ok());
            sink.select(number.unwrap_or(u64::MAX))
        }
        _ => sink.run(command, words),
    }
}

/// Reconnects and resumes at the offset where the connection was lost.
fn reconnect(server: &Server, lost: &Source) -> Result<Source, CliError> {
    let until = Instant::now() + RECONNECT_TIMEOUT;
    loop {
        match Source::open(server, Some(lost.place())) {
            Ok((source, _)) => return Ok(source),
            // The server has just restarted, or has lost its own master.
            Err(CliError::Refused(text))
                if text.starts_with("LOADING") || text.starts_with("NOMASTERLINK") =>
            {
                std::thread::park_timeout(RECONNECT_INTERVAL);
            }
            Err(refused @ CliError::Refused(_)) => return Err(refused),
            Err(cause) if Instant::now() >= until => return Err(cause),
            // Wait before retrying. Nothing unparks this thread, so `park_timeout` acts as a sleep.
            Err(_) => std::thread::park_timeout(RECONNECT_INTERVAL),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_server_and_login() {
        let server = parse_redis_url("redis://ann:p%40ss:w@cache:7000/").unwrap();
        let login = (server.user.as_str(), server.password.as_deref());
        assert_eq!(
            (server.connect.as_str(), login, server.tls),
            ("cache:7000", ("ann", Some("p@ss:w")), false)
        );
        let server = parse_redis_url("rediss://:secret@[::1]").unwrap();
        assert_eq!((server.connect.as_str(), server.password.as_deref()), ("[::1]:6379", Some("secret")));
        assert!(server.tls && server.user == "default");
        for wrong in ["cache:6379", "http://cache", "redis://cache/3", "redis://:%zz@cache"] {
            assert!(parse_redis_url(wrong).is_err(), "{wrong}");
        }
    }
}
