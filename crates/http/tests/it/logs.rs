//! The log lines of a node and its peers, as requested by a browser.

use mnemon_http::api::{Failure, Logs};
use mnemon_http::{HttpConfig, LogBuffer};
use tracing_subscriber::layer::SubscriberExt as _;

use crate::stand_in::{MockNode, TestServer};

fn site(logs: Option<LogBuffer>) -> TestServer {
    TestServer::start(HttpConfig::default(), MockNode { logs, ..MockNode::new() }).0
}

fn read<T: serde::de::DeserializeOwned>(site: &TestServer, query: &str) -> T {
    let answer = site.get(&format!("/api/v1/logs{query}"));
    serde_json::from_str(&answer.body).unwrap_or_else(|cause| panic!("{cause}: {answer:?}"))
}

#[test]
fn lines_are_searched_and_come_in_pages() {
    let log = LogBuffer::new();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(log.clone()), || {
        for number in 0..5 {
            tracing::info!(number, "<b>started</b>");
            tracing::error!(number, "failed");
        }
    });
    let site = site(Some(log));
    let texts = |logs: &Logs| logs.lines.iter().map(|line| line.text.clone()).collect::<Vec<_>>();
    let page: Logs = read(&site, "?level=info&text=STARTED&limit=3");
    assert_eq!(texts(&page), [4, 3, 2].map(|number| format!("<b>started</b> number={number}")));
    let line = &page.lines[0];
    assert_eq!(
        (line.node.as_str(), line.level.as_str(), line.target.as_str()),
        ("shop1", "info", "it::logs")
    );
    let older = page.older.expect("there are more");
    let page: Logs = read(&site, &format!("?level=info&text=STARTED&limit=3&before={older}"));
    assert_eq!((page.lines.len(), page.older), (2, None));
    let page: Logs = read(&site, "?level=error&node=shop1");
    assert_eq!((page.lines.len(), page.missing.len()), (5, 0));
    assert_eq!(site.get("/api/v1/logs?node=shop7").status, 404);
    assert_eq!(read::<Failure>(&site, "?level=loud").error, "BADQUERY");
}

#[test]
fn a_node_that_keeps_no_lines_is_named() {
    let page: Logs = read(&site(None), "");
    let [missing] = &page.missing[..] else { panic!("{page:?}") };
    assert!(missing.node == "shop1" && missing.cause.contains("LogBuffer"), "{missing:?}");
}
