//! Logging to stderr, as text or JSON. The most recent lines are also kept in memory for the console.

use std::io::{self, IsTerminal};
use std::sync::Arc;

use mnemon_http::LogBuffer;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::arguments::LogFormat;
use crate::error::CliError;

/// Replaces the log filter at run time.
pub(crate) type Reload = Arc<dyn Fn(EnvFilter) + Send + Sync>;

/// Initializes logging, with recent lines copied to `buffer`. Call it once, before anything is logged.
///
/// # Errors
/// `LogFilter`.
pub(crate) fn start(level: Option<&str>, format: LogFormat, buffer: &LogBuffer) -> Result<Reload, CliError> {
    let log = tracing_subscriber::fmt().with_env_filter(filter(level)?).with_writer(io::stderr);
    // A closed stderr must not crash the node.
    let log = log.log_internal_errors(false);
    // Reloading fails only after the subscriber is dropped, when the process exits.
    let reload: Reload = match format {
        LogFormat::Human => {
            let log = log.with_ansi(io::stderr().is_terminal()).with_filter_reloading();
            let handle = log.reload_handle();
            log.finish().with(buffer.clone()).init();
            Arc::new(move |filter| drop(handle.reload(filter)))
        }
        LogFormat::Json => {
            let log = log.json().flatten_event(true).with_filter_reloading();
            let handle = log.reload_handle();
            log.finish().with(buffer.clone()).init();
            Arc::new(move |filter| drop(handle.reload(filter)))
        }
    };
    let apply = reload.clone();
    buffer.on_level_change(move |level| filter(Some(level)).map(&*apply).map_err(|cause| cause.to_string()));
    Ok(reload)
}

/// Trims the directives. Rejects one without a valid level, which would be parsed as a module name and
/// silence all other modules.
fn levels(wanted: &str) -> Result<String, String> {
    let words: Vec<_> = wanted.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    // `LevelFilter` accepts the empty string as a level.
    let is_level = |word: &str| !word.is_empty() && word.parse::<LevelFilter>().is_ok();
    let has_level = |word: &str| word.rsplit(['=', ']']).next().is_some_and(is_level);
    match words.iter().find(|word| !has_level(word)) {
        None => Ok(words.join(",")),
        Some(word) => Err(format!(
            "'{word}' is not a log level; use off, error, warn, info, debug or trace, or MODULE=LEVEL"
        )),
    }
}

/// The log filter: the setting if given, otherwise `RUST_LOG`, otherwise `info`.
///
/// # Errors
/// `LogFilter`.
pub(crate) fn filter(level: Option<&str>) -> Result<EnvFilter, CliError> {
    let refused = |from, cause| CliError::LogFilter { from, cause };
    let (from, wanted) = match level {
        Some(level) => ("log", levels(level).map_err(|cause| refused("log", cause))?),
        None => (EnvFilter::DEFAULT_ENV, std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default()),
    };
    EnvFilter::builder()
        .with_default_directive(LevelFilter::INFO.into())
        .parse(wanted)
        .map_err(|cause| refused(from, cause.to_string()))
}
