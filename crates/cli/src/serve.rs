//! `mnemon serve`: starts a node, prints its addresses and stops it on a signal.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use mnemon_node::{Durability, LogBuffer, Node, NodeBuilder, Storage, SystemMemory};
use mnemon_table::Table;
use mnemon_table::schema::{Placement, durability_text};

use crate::arguments::{self, Buckets, ListenAddress, Parsed, Settings};
use crate::error::CliError;
use crate::logging::Reload;
use crate::signals::{Hangups, Signals};
use crate::{descriptors, logging, progress, systemd, webhook};

/// How long the start banner waits for tables to load.
const BANNER_DELAY: Duration = Duration::from_millis(50);

/// Runs a node until a signal stops it.
pub(crate) fn run(settings: Settings) -> Result<(), CliError> {
    let logs = LogBuffer::new();
    let relog = logging::start(settings.log.as_deref(), settings.log_format, &logs)?;
    crate::variables::warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    // The node has its own threads for clients. This runtime only starts it, waits and stops it.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(serve(settings, relog, logs));
    // Dropping the runtime would wait for the threads that a stalled disk blocks.
    std::mem::forget(runtime);
    result
}

async fn serve(settings: Settings, relog: Reload, logs: LogBuffer) -> Result<(), CliError> {
    // Install the handlers before printing the banner, so that a script can stop the node as soon as it sees it.
    let mut signals = Signals::new()?;
    let mut hangups = Hangups::new()?;
    let endpoint = settings.fetch.endpoint()?;
    let node = descriptors::apply_limit(builder(&settings)?, &settings).load_in_background(true).logs(logs);
    let node =
        endpoint.iter().fold(node, |node, endpoint| node.http_fetcher(endpoint.clone())).start().await?;
    endpoint.iter().for_each(|endpoint| endpoint.attach_to(&node));
    if let Some(url) = &settings.alarm_webhook {
        webhook::start(url.clone(), node.alarms())?;
    }
    // A small node loads immediately, and its banner should report it as ready.
    let mut loaded = tokio::time::timeout(BANNER_DELAY, node.loaded()).await;
    if let Some(address) = node.resp_addr()
        && !matches!(loaded, Ok(Err(_)))
    {
        let listeners = Listeners {
            resp: address,
            tls: node.tls_addr(),
            sentinel: node.sentinel_addr(),
            http: node.http_addr(),
            https: node.https_addr(),
            line: node.line_addr(),
            cluster: node.cluster_addr(),
            erlang: settings.erlang.name().zip(node.erlang_addr()),
            protected: settings.clients.has_password(),
            data: settings.directory(),
            durability: settings.default_durability,
            database_durability: local_durability(node.catalog().database(0)),
            loading: node.catalog().loading().len(),
            awaits_cluster: node.catalog().directory().awaits_groups(),
        };
        announce(node.name(), &listeners);
        systemd::ready();
    }
    let stopped = async {
        if loaded.is_err() {
            loaded = Ok(progress::watch(&node).await);
        }
        match &loaded {
            Ok(Err(_)) => {}
            _ => std::future::pending::<()>().await,
        }
    };
    let signal = tokio::select! {
        // Handle a pending SIGHUP before a stop signal that followed it.
        biased;
        () = reload_on_hangups(&mut hangups, &node, &relog) => unreachable!("the loop does not end"),
        () = stopped => None,
        cause = node.failed() => {
            node.shutdown().await;
            return Err(CliError::Failed(cause));
        }
        () = node.left() => {
            tracing::info!("this node has left its cluster and is stopping");
            node.shutdown().await;
            return Ok(());
        }
        (signal, _) = signals.next() => Some(signal),
    };
    let Some(signal) = signal else {
        node.shutdown().await;
        return loaded.unwrap_or(Ok(())).map_err(CliError::from);
    };
    tracing::info!(signal, "stopping; a second signal forces an immediate exit");
    let stopped = async {
        node.drain();
        tokio::time::sleep(Duration::from_secs(settings.stop_delay)).await;
        node.shutdown().await;
    };
    tokio::select! {
        () = stopped => Ok(()),
        (signal, status) = signals.next() => {
            tracing::warn!(signal, "stopped without a graceful shutdown");
            std::process::exit(status)
        }
    }
}

async fn reload_on_hangups(hangups: &mut Hangups, node: &Node, relog: &Reload) {
    loop {
        hangups.next().await;
        match reload(node, relog) {
            Ok(()) => tracing::info!(
                "SIGHUP: reloaded the log level, users and secrets; other settings take effect at the next start"
            ),
            Err(cause) => tracing::error!(%cause, "SIGHUP: reload failed; the settings are unchanged"),
        }
    }
}

/// Reads the settings again and applies those that can change at run time. Certificates are not reloaded
/// here, because the listeners detect changed files themselves.
fn reload(node: &Node, relog: &Reload) -> Result<(), CliError> {
    let settings = match arguments::parse(std::env::args_os()) {
        Parsed::Serve(settings) => settings,
        Parsed::Refused(cause) => return Err(cause),
        _ => return Ok(()),
    };
    let filter = logging::filter(settings.log.as_deref())?;
    node.reload(&builder(&settings)?)?;
    relog(filter);
    Ok(())
}

/// Creates a node builder from the settings.
///
/// # Errors
/// `Usage` for a file that cannot be read.
pub(crate) fn builder(settings: &Settings) -> Result<NodeBuilder, CliError> {
    let mut node = Node::builder().name(&settings.name).resp(settings.resp);
    node = node.allocation_counter(mnemon_allocator::allocations);
    node = node.memory_gauge(SystemMemory(mnemon_allocator::release_freed_memory));
    if let ListenAddress::At(address) = settings.http {
        node = node.http(address).http_hosts(&settings.http_host);
        let tls = match settings.http_tls {
            Some(ListenAddress::Off) => None,
            Some(ListenAddress::At(beside)) => settings.clients.tls_at(Some(beside)),
            None => settings.clients.tls_at(None),
        };
        node = tls.into_iter().fold(node, NodeBuilder::http_tls);
    }
    if let ListenAddress::At(address) = settings.line {
        node = node.line(address).line_tables(settings.line_buckets == Buckets::Table);
        node = settings.line_copies.iter().cloned().fold(node, NodeBuilder::line_copies);
        node = settings.line_partitions.into_iter().fold(node, NodeBuilder::line_partitions);
    }
    node = settings.resp_cluster.into_iter().fold(node, NodeBuilder::resp_cluster);
    if let Some(threads) = settings.resp_threads {
        node = node.resp_threads(threads);
    }
    if let Some(directory) = settings.directory() {
        node = node
            .data(directory)
            .default_storage(settings.default_storage.unwrap_or(Storage::Disc))
            .default_durability(settings.default_durability)
            .checkpoint_bytes(settings.checkpoint_bytes)
            .disc_cache_bytes(settings.disc_cache_bytes);
    }
    node = settings.alarm.iter().copied().fold(node, NodeBuilder::alarm);
    node = settings.on_alarm.iter().copied().fold(node, NodeBuilder::on_alarm);
    node = settings.backups.apply(node);
    settings.cluster.apply(settings.erlang.apply(settings.clients.apply(node))?)
}

/// Prints the start banner. The node keeps running if its parent has closed stdout.
fn announce(name: &str, listeners: &Listeners) {
    let mut out = io::stdout().lock();
    let written = out.write_all(banner(name, listeners).as_bytes()).and_then(|()| out.flush());
    if let Err(cause) = written {
        tracing::debug!(%cause, "cannot write to stdout");
    }
}

/// The addresses and state shown in the start banner.
struct Listeners {
    resp: SocketAddr,
    /// The TLS address, which may equal `resp`.
    tls: Option<SocketAddr>,
    sentinel: Option<SocketAddr>,
    http: Option<SocketAddr>,
    /// The HTTPS address, which may equal `http`.
    https: Option<SocketAddr>,
    /// The line protocol address.
    line: Option<SocketAddr>,
    /// The address for other nodes of the cluster.
    cluster: Option<SocketAddr>,
    /// The Erlang node name and distribution address.
    erlang: Option<(String, SocketAddr)>,
    /// Whether a password is required.
    protected: bool,
    /// The data directory.
    data: Option<PathBuf>,
    /// The durability of new tables.
    durability: Durability,
    /// The durability of `db0`, if it is a local table on disk.
    database_durability: Option<Durability>,
    /// The number of tables that are still loading.
    loading: usize,
    /// Whether the node is still waiting for replicated tables.
    awaits_cluster: bool,
}

fn local_durability(table: &Table) -> Option<Durability> {
    let schema = table.schema();
    (schema.storage().is_on_disc() && *schema.placement() == Placement::Local).then(|| schema.durability())
}

/// The lines of the banner that state the durability.
fn describe_durability(default: Durability, database: Option<Durability>) -> String {
    let name = durability_text(default);
    let meaning = match default {
        Durability::Commit => "each write is synced before its reply".to_owned(),
        Durability::Interval(ms) => format!("a machine crash can lose the last {ms} ms of writes"),
        Durability::None => "a machine crash can lose all writes since the last sync".to_owned(),
    };
    let existing = database.filter(|database| *database != default).map_or_else(String::new, |database| {
        let own = durability_text(database);
        format!(
            "           db0 keeps its durability {own}; to change it: T.STORAGE db0 disc DURABILITY {name}\n"
        )
    });
    format!(
        "  sync     durability {name}: {meaning}\n{existing}\
         \x20          Redis's everysec corresponds to --default-durability interval:1000\n"
    )
}

fn banner(name: &str, listeners: &Listeners) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let Listeners { resp: address, http, .. } = *listeners;
    let loading = match listeners.loading {
        0 => String::new(),
        loading => format!("; {loading} tables are still loading; commands on them return LOADING"),
    };
    let data = match &listeners.data {
        None => "in RAM only: it is lost when this process exits".to_owned(),
        Some(directory) => {
            let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
            format!("in {}{loading}", directory.display())
        }
    };
    let state = match listeners.loading {
        _ if listeners.awaits_cluster => "is waiting for its cluster",
        0 => "is ready",
        _ => "is accepting connections",
    };
    let (host, port) = (address.ip(), address.port());
    let host = if host == std::net::Ipv4Addr::LOCALHOST || host.is_unspecified() {
        String::new()
    } else {
        format!(" -h {host}")
    };
    let http = http.filter(|http| listeners.https != Some(*http)).map(|http| ("http", http));
    let https = listeners.https.map(|https| ("https", https));
    let http: String = [http, https]
        .into_iter()
        .flatten()
        .map(|(scheme, at)| format!("  HTTP     {scheme}://{at}/healthz\n  console  {scheme}://{at}/\n"))
        .collect();
    let line = listeners.line.map_or_else(String::new, |line| format!("  line     {line}\n"));
    let cluster = listeners.cluster.map_or_else(String::new, |cluster| format!("  cluster  {cluster}\n"));
    let erlang = listeners
        .erlang
        .as_ref()
        .map_or_else(String::new, |(name, at)| format!("  Erlang   {name} at {at}\n"));
    let secure = if listeners.tls == Some(address) { " --tls" } else { "" };
    let login = if listeners.protected { " --askpass" } else { "" };
    let tls = listeners.tls.map_or_else(String::new, |tls| format!("  TLS      {tls}\n"));
    let sentinel = listeners.sentinel.map_or_else(String::new, |at| format!("  Sentinel {at}\n"));
    let mut text = format!(
        "Mnemon {version}, node {name}, {state}\n\
         \x20 RESP     {address}\n\
         {tls}{sentinel}\
         \x20 connect  redis-cli{host} -p {port}{secure}{login}\n\
         {http}{line}{cluster}{erlang}\
         \x20 data     {data}\n"
    );
    if listeners.data.is_some() {
        text.push_str(&describe_durability(listeners.durability, listeners.database_durability));
    }
    if !listeners.protected && !address.ip().to_canonical().is_loopback() {
        text.push_str(
            "  warning  no password: anyone who reaches this address can read and change everything\n",
        );
    }
    if cfg!(debug_assertions) {
        text.push_str(
            "  build    debug, largely unoptimised; for real use, run `cargo install --path crates/cli --locked`\n",
        );
    }
    text.push_str("  stop     Ctrl-C or SIGTERM\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_banner_shows_how_to_connect() {
        for (address, command) in [
            ("127.0.0.1:7070", "redis-cli -p 7070\n"),
            ("0.0.0.0:7070", "redis-cli -p 7070\n"),
            ("[::1]:7071", "redis-cli -h ::1 -p 7071\n"),
            ("10.1.2.3:7070", "redis-cli -h 10.1.2.3 -p 7070\n"),
        ] {
            let address: SocketAddr = address.parse().unwrap();
            let http = Some(([127, 0, 0, 1], 7072).into());
            let banner = banner(
                "shop1",
                &Listeners {
                    resp: address,
                    tls: None,
                    sentinel: None,
                    http,
                    https: None,
                    line: None,
                    cluster: None,
                    erlang: None,
                    protected: false,
                    data: None,
                    durability: Durability::Commit,
                    database_durability: None,
                    loading: 0,
                    awaits_cluster: false,
                },
            );
            assert!(
                banner.contains(command)
                    && banner.contains("HTTP     http://127.0.0.1:7072/healthz\n")
                    && banner.contains("console  http://127.0.0.1:7072/\n")
                    && banner.contains("unoptimised") == cfg!(debug_assertions)
                    && banner.contains("shop1")
                    && banner.contains("RAM"),
                "{banner}"
            );
            assert_eq!(banner.contains("warning"), !address.ip().is_loopback(), "{banner}");
        }
    }

    #[test]
    fn the_banner_shows_tls_and_password_options() {
        let resp: SocketAddr = "0.0.0.0:7070".parse().unwrap();
        let http = ([127, 0, 0, 1], 7072).into();
        let text = banner(
            "shop1",
            &Listeners {
                resp,
                tls: Some(resp),
                sentinel: None,
                http: Some(http),
                https: Some(http),
                line: None,
                cluster: Some(([127, 0, 0, 1], 7101).into()),
                erlang: Some(("shop1@db".to_owned(), ([127, 0, 0, 1], 7104).into())),
                protected: true,
                data: Some("/d".into()),
                durability: Durability::Commit,
                database_durability: None,
                loading: 2,
                awaits_cluster: false,
            },
        );
        assert!(text.contains("data     in /d; 2 tables are still loading"), "{text}");
        assert!(
            text.contains("TLS      0.0.0.0:7070\n") && text.contains("cluster  127.0.0.1:7101\n"),
            "{text}"
        );
        assert!(text.contains("Erlang   shop1@db at 127.0.0.1:7104\n"), "{text}");
        assert!(text.contains("HTTP     https://127.0.0.1:7072/") && !text.contains("http://"), "{text}");
        assert!(text.contains("redis-cli -p 7070 --tls --askpass\n") && !text.contains("warning"), "{text}");
    }
}
