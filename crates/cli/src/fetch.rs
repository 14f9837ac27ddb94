//! `mnemon fetch`: fetches URLs through an HTTP cache.

mod deferred_store;
mod endpoint;
mod node_store;
mod node_table;
mod url_list;
mod watched_store;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use indicatif::ProgressBar;
use mnemon::{Node, StartError};
use mnemon_http_cache::{
    AnswerStore, Fetched, HeaderMap, HeaderName, HeaderValue, HttpCache, Source, StoreKind, Strategy,
};

use crate::client::OptionalServer;
use crate::error::CliError;
use crate::output::{self, OutputFormat, human_bytes};
use crate::progress::bar;
pub(crate) use endpoint::FetchHosts;
use node_store::{Connection, NodeStore};
use node_table::NodeTable;
use watched_store::{Failure, WatchedStore};

/// The options of `fetch`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Fetch {
    /// The URLs to fetch.
    #[arg(value_name = "URL", required_unless_present = "from")]
    urls: Vec<String>,

    /// Reads URLs from a file, one per line; - is stdin.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,

    /// How the list is fetched.
    #[arg(long, value_enum, value_name = "HOW", default_value = "as-they-come")]
    strategy: FetchStrategy,

    /// Maximum number of concurrent requests for the strategies in-order and as-they-come.
    #[arg(long, value_name = "N", default_value = "16", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    concurrency: u16,

    /// Number of times to fetch the list.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,

    /// Response timeout in seconds.
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = crate::values::seconds(1..=86_400))]
    timeout: u64,

    /// A request header, such as "Accept-Language: de"; may be repeated.
    #[arg(short = 'H', long, value_name = "NAME: VALUE")]
    header: Vec<String>,

    /// Writes the bodies into this directory.
    #[arg(long, value_name = "DIR")]
    save: Option<PathBuf>,

    /// Where responses are cached. Without --connect, the default is disc, in your cache directory; process
    /// and local last only until the command exits. With --connect, the store is a table of that node or its
    /// cluster, and the default is its database db0.
    #[arg(long, value_name = "WHERE", value_parser = store_kind())]
    store: Option<StoreKind>,

    /// Output format.
    #[arg(short, long, value_enum, value_name = "FORM", default_value = "table")]
    output: OutputFormat,

    #[command(flatten)]
    through: OptionalServer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum FetchStrategy {
    /// Sequentially.
    OneByOne,
    /// All at once, under one deadline.
    Together,
    /// Concurrently, printed in the order of the list.
    InOrder,
    /// Concurrently, printed in order of completion.
    AsTheyCome,
}

/// Parses a store name. The help and error messages list all names.
pub(crate) fn store_kind() -> impl TypedValueParser<Value = StoreKind> {
    PossibleValuesParser::new(StoreKind::ALL.map(StoreKind::name)).try_map(|name| name.parse::<StoreKind>())
}

/// Fetches the list. The exit status shows whether every request succeeded.
///
/// # Errors
/// `Usage` if the list cannot be read; `UnreachableResp` or `NoStore` if the node for the cache cannot be
/// used.
pub(crate) fn run(fetch: Fetch) -> Result<ExitCode, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(fetch_all(fetch))
}

async fn fetch_all(fetch: Fetch) -> Result<ExitCode, CliError> {
    let urls = fetch.addresses()?;
    let failure = Failure::default();
    let (cache, node) = fetch.open(&failure).await?;
    let strategy = match fetch.strategy {
        FetchStrategy::OneByOne => Strategy::OneByOne,
        FetchStrategy::Together => Strategy::Together,
        FetchStrategy::InOrder => Strategy::InOrder(fetch.concurrency.into()),
        FetchStrategy::AsTheyCome => Strategy::AsTheyCome(fetch.concurrency.into()),
    };
    let (mut fetched, mut have_all) = (Vec::new(), true);
    let bar = progress(urls.len() as u64 * u64::from(fetch.repeat));
    for _ in 0..fetch.repeat {
        let mut answers = cache.get_all(urls.iter().cloned(), strategy);
        while let Some(one) = answers.next().await {
            bar.inc(1);
            have_all &= one.answer.is_ok();
            if let (Some(directory), Ok(answer)) = (&fetch.save, &one.answer) {
                let place = urls.iter().position(|url| *url == one.url).unwrap_or(0);
                save(directory, place, &one.url, answer.body())?;
            }
            fetched.push(OutputRow::of(&one));
        }
    }
    bar.finish_and_clear();
    output::print(&shown(&fetched, fetch.output));
    cache.finish_requests().await;
    if let Some(node) = node {
        node.shutdown().await;
    }
    if let Some(cause) = failure.get() {
        return Err(CliError::Refused(format!("the node may not have cached all responses: {cause}")));
    }
    Ok(if have_all { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Fetch {
    fn addresses(&self) -> Result<Vec<String>, CliError> {
        let mut urls = self.urls.clone();
        if let Some(path) = &self.from {
            let failed =
                |cause: std::io::Error| CliError::Usage(format!("cannot read {}: {cause}", path.display()));
            urls.extend(url_list::read(path).map_err(failed)?);
        }
        if urls.is_empty() {
            return Err(CliError::Usage("no URL to fetch".to_owned()));
        }
        Ok(urls)
    }

    /// Opens the cache. Also returns the embedded node that stores the responses, if there is one.
    async fn open(&self, failure: &Failure) -> Result<(HttpCache, Option<Node>), CliError> {
        let settings = HttpCache::builder().deadline(Duration::from_secs(self.timeout));
        let settings = settings.headers(headers(&self.header)?);
        let refused = |cause: mnemon_http_cache::FetchError| CliError::NoStore(cause.to_string());
        if let Some(mut server) = self.through.clone().named() {
            server.ask_password()?;
            let connection = tokio::task::spawn_blocking(move || Connection::open(server)).await;
            let connection = connection.map_err(|stopped| CliError::Refused(stopped.to_string()))??;
            let store: Arc<dyn AnswerStore> = match self.store {
                None => Arc::new(NodeStore::Other(connection)),
                Some(kind) => Arc::new(NodeTable::open(connection, kind).await.map_err(refused)?),
            };
            let store = Arc::new(WatchedStore { store, failure: failure.clone() });
            return Ok((settings.over(store).map_err(refused)?, None));
        }
        let kind = self.store.unwrap_or(StoreKind::Disc);
        if kind.needs_cluster() {
            let cause =
                format!("--store {kind} requires a cluster; specify one of its nodes with --connect ADDR");
            return Err(CliError::Usage(cause));
        }
        if let Some(directory) = cache_directory().filter(|_| kind == StoreKind::Disc) {
            match Node::builder().data(&directory).start().await {
                Ok(node) => {
                    let cache = settings.store(StoreKind::Disc).open(&node).await.map_err(refused)?;
                    return Ok((cache, Some(node)));
                }
                Err(cause @ StartError::Data(_)) => output::note(&format!(
                    "responses will not be saved: {cause} (if another `mnemon fetch` is using it, both can share a \
                     node with --connect)"
                )),
                Err(cause) => {
                    output::note(&format!("responses will not be saved: {cause}"));
                }
            }
        }
        let node = Node::builder().start().await?;
        let kind = if kind == StoreKind::Process { kind } else { StoreKind::Local };
        Ok((settings.store(kind).open(&node).await.map_err(refused)?, Some(node)))
    }
}

fn headers(lines: &[String]) -> Result<HeaderMap, CliError> {
    let read = |line: &String| {
        let (name, value) = line.split_once(':')?;
        Some((
            name.trim().parse::<HeaderName>().ok()?,
            HeaderValue::from_bytes(value.trim().as_bytes()).ok()?,
        ))
    };
    let bad = |line: &String| {
        CliError::Usage(format!("{line:?} is not a valid header; use the form \"Accept-Language: de\""))
    };
    lines.iter().map(|line| read(line).ok_or_else(|| bad(line))).collect()
}

/// The directory for responses, inside the user's cache directory.
fn cache_directory() -> Option<PathBuf> {
    let given = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    Some(given.or_else(home)?.join("mnemon").join("http"))
}

fn progress(count: u64) -> ProgressBar {
    if count < 2 {
        return ProgressBar::hidden();
    }
    bar(Some(count), "fetching {bar:32} {pos} of {len}, {eta} left")
}

/// One row of the output.
struct OutputRow {
    url: String,
    status: Option<u16>,
    bytes: usize,
    ms: u64,
    source: &'static str,
    error: Option<String>,
}

impl OutputRow {
    fn of(Fetched { url, answer, took }: &Fetched) -> Self {
        let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let url = url.clone();
        match answer {
            Ok(answer) => {
                let source = match answer.source() {
                    Source::Origin => "miss",
                    Source::Cache => "hit",
                    Source::Revalidated => "revalidated",
                    _ => "stale",
                };
                let (status, bytes) = (Some(answer.status()), answer.body().len());
                let error = answer.failure().map(ToString::to_string);
                Self { url, status, bytes, ms, source, error }
            }
            Err(failed) => {
                let status = match failed {
                    mnemon_http_cache::FetchError::Status { status, .. } => Some(*status),
                    _ => None,
                };
                Self { url, status, bytes: 0, ms, source: "failed", error: Some(failed.to_string()) }
            }
        }
    }
}

fn shown(fetched: &[OutputRow], form: OutputFormat) -> String {
    if form == OutputFormat::Json {
        let rows = fetched.iter().map(|one| {
            let OutputRow { url, status, bytes, ms, source, error } = one;
            serde_json::json!({ "url": url, "status": status, "bytes": bytes, "ms": ms, "cache": source, "error": error })
        });
        return format!("{}\n", serde_json::Value::Array(rows.collect()));
    }
    let row = |one: &OutputRow| {
        let status = one.status.map_or("-".to_owned(), |status| status.to_string());
        let cache = match &one.error {
            None => one.source.to_owned(),
            Some(error) if one.source == "failed" => error.clone(),
            Some(error) => format!("{}: {error}", one.source),
        };
        vec![one.url.clone(), status, human_bytes(one.bytes as u64), one.ms.to_string(), cache]
    };
    output::table(&["url", "status", "size", "ms", "cache"], fetched.iter().map(row))
}

/// Saves a body under a name derived from its URL. The name cannot escape the directory.
fn save(directory: &Path, place: usize, url: &str, body: &[u8]) -> Result<(), CliError> {
    let path = url.split(['?', '#']).next().unwrap_or_default();
    let last = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "._-".contains(sign);
    let name: String = last.chars().map(|sign| if is_plain(sign) { sign } else { '_' }).take(100).collect();
    let file = directory.join(format!("{:04}-{name}", place + 1));
    let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&file, body));
    written.map_err(|cause| CliError::Refused(format!("cannot write {}: {cause}", file.display())))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn bodies_stay_in_their_directory() {
        let directory = std::env::temp_dir().join(format!("mnemon-fetch-{}", std::process::id()));
        let urls =
            ["http://a/x.json?q=1", "http://a/..", "http://a/%2e%2e%2fpasswd", "http://a/é/", "http://a"];
        for (place, url) in urls.iter().enumerate() {
            save(&directory, place, url, b"{}").unwrap();
        }
        let files = std::fs::read_dir(&directory).unwrap();
        let names: BTreeSet<String> =
            files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        let expected = ["0001-x.json", "0002-..", "0003-_2e_2e_2fpasswd", "0004-_", "0005-a"];
        assert_eq!(names, expected.map(str::to_owned).into());
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
