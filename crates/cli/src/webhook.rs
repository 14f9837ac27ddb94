//! Posts the alarms that the node raises and clears to a webhook, as JSON.
//!
//! Invariants: while the node runs, alarms are delivered in order and at least once, unless the webhook
//! rejects them. An unresponsive webhook delays only later deliveries.

use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_node::{AlarmLog, AlarmRecord};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};

use crate::error::CliError;
use crate::http_client;
use crate::trust::Trust;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of a request.
#[derive(serde::Serialize)]
struct Notice<'a> {
    #[serde(flatten)]
    alarm: &'a AlarmRecord,
    incident: Option<&'static str>,
}

/// Validates a webhook URL.
///
/// # Errors
/// A message that describes the expected form.
pub(crate) fn url(text: &str) -> Result<String, String> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(url.into()),
        _ => Err("expected http://HOST/PATH or https://HOST/PATH".to_owned()),
    }
}

/// Posts every alarm change from now until the node stops. Must be called in a runtime.
///
/// # Errors
/// `Trust` for an https:// URL if no trusted certificates can be loaded.
pub(crate) fn start(url: String, log: &Arc<AlarmLog>) -> Result<(), CliError> {
    let client = http_client::builder(&url, &Trust { ca: None })?.timeout(REPLY_TIMEOUT);
    let client = client.redirect(Policy::none()).build().map_err(std::io::Error::other)?;
    tokio::spawn(deliver_alarms(client, url, Arc::downgrade(log)));
    Ok(())
}

async fn deliver_alarms(client: Client, url: String, log: Weak<AlarmLog>) {
    // Start with this process's alarms. Those from before a restart were posted by the previous process.
    let mut last_delivered = 0;
    let mut pause = POLL_INTERVAL;
    while let Some(log) = log.upgrade() {
        let (last, records) = log.changes(Some(last_delivered));
        let notices =
            Vec::from_iter(records.iter().map(|alarm| Notice { alarm, incident: log.incident_of(alarm) }));
        drop(log);
        match post(&client, &url, &notices).await {
            Ok(()) => (last_delivered, pause) = (last, POLL_INTERVAL),
            Err(cause) => {
                // Do not log the URL, whose path may contain a secret.
                tracing::warn!(%cause, "cannot deliver an alarm to the webhook; retrying");
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Posts the notices in order. A rejected one is not retried, so that it does not block later ones.
async fn post(client: &Client, url: &str, notices: &[Notice<'_>]) -> Result<(), String> {
    for notice in notices {
        // Serializing strings and numbers cannot fail.
        let body = serde_json::to_vec(notice).unwrap_or_default();
        let request = client.post(url).header("content-type", "application/json").body(body);
        let status = request.send().await.map_err(http_client::cause)?.status().as_u16();
        match classify_status(status) {
            Delivery::Accepted => {}
            Delivery::Refused => tracing::warn!(status, "the webhook rejected an alarm; skipping it"),
            Delivery::Failed => return Err(format!("HTTP status {status}")),
        }
    }
    Ok(())
}

/// The outcome of a delivery, derived from the HTTP status.
#[derive(Debug, PartialEq, Eq)]
enum Delivery {
    Accepted,
    /// A permanent rejection, which a retry would not fix.
    Refused,
    /// A transient failure. A redirect also counts as not delivered.
    Failed,
}

fn classify_status(status: u16) -> Delivery {
    match status {
        200..300 => Delivery::Accepted,
        400..500 if ![408, 429].contains(&status) => Delivery::Refused,
        _ => Delivery::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_failures_are_retried() {
        assert_eq!([200, 204].map(classify_status), [Delivery::Accepted, Delivery::Accepted]);
        for status in [400, 404, 413] {
            assert_eq!(classify_status(status), Delivery::Refused, "{status}");
        }
        for status in [301, 307, 408, 429, 500, 503] {
            assert_eq!(classify_status(status), Delivery::Failed, "{status}");
        }
    }

    #[test]
    fn only_http_and_https_urls_are_accepted() {
        assert!(url("https://hooks.example/x?key=1").is_ok() && url("http://127.0.0.1:9/").is_ok());
        for wrong in ["", "hooks.example", "ftp://hooks.example/", "http://", "/x"] {
            assert!(url(wrong).is_err(), "{wrong}");
        }
    }
}
