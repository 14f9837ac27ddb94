//! A single page for browsers without JavaScript: alarms, nodes, tables and recent warnings.
//!
//! Invariant: all text from users, nodes or logs is escaped, because it is inserted into HTML.

use std::fmt::Write as _;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};

use super::{ConnectionOrigin, page};
use crate::access::Caller;
use crate::api::{Alarm, ClusterTableSummary, Logs, Node, Status};
use crate::cluster_tables::Reports;
use crate::route::Shared;
use crate::{alarms, logs, show};

/// The number of log lines shown.
const LINES: usize = 50;

/// `GET /console/plain`
pub(crate) async fn plain(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    Extension(caller): Extension<Caller>,
) -> Response {
    if let Err(refused) = via.check_console(shared.node.is_protected()) {
        return refused.into_response();
    }
    let warnings = logs::warnings(shared.node.clone(), &caller, LINES).await;
    let reports = Reports::gather(&shared.node, "").await;
    let shown = mnemon_platform::spawn_blocking(move || {
        let node = &*shared.node;
        let tables = reports.list(node, &caller).into_iter().filter(|table| !table.is_foreign);
        let tables: Vec<_> = tables.take(show::PAGE).collect();
        render(&show::status(node), &alarms::current(node), &node.nodes(), &tables, &warnings)
    });
    // A panic has already been logged. The page is then empty, and the browser can retry.
    page("text/html; charset=utf-8", shown.await.unwrap_or_default())
}

fn render(
    status: &Status,
    alarms: &[Alarm],
    nodes: &[Node],
    tables: &[ClusterTableSummary],
    logs: &Logs,
) -> String {
    let mut page = Page::new(&status.name);
    page.heading(if status.ready { "Ready" } else { "Not ready" });
    page.list(&status.failures);
    page.title("Alarms");
    let about = |alarm: &Alarm| {
        let Alarm { name, subject, text, cure, command, .. } = alarm;
        format!("{name} {subject}: {text}. {cure} {command}")
    };
    page.list(&alarms.iter().map(about).collect::<Vec<_>>());
    page.title("Nodes");
    page.table(
        &["Node", "State", "Role", "Address"],
        nodes.iter().map(|of| [&of.name, &of.state, &of.role, &of.address]),
    );
    page.title("Tables");
    let count = |of: &ClusterTableSummary, count: u64| {
        format!("{}{count}", if of.is_complete { "" } else { "at least " })
    };
    let counts: Vec<_> = tables
        .iter()
        .map(|of| (&of.summary, count(of, of.summary.rows), count(of, of.summary.bytes)))
        .collect();
    page.table(
        &["Table", "Kind", "Rows", "Bytes"],
        counts.iter().map(|(of, rows, bytes)| [&of.name, &of.kind, rows, bytes]),
    );
    page.title("Warnings in the logs");
    let times: Vec<String> = logs.lines.iter().map(|line| mnemon_backup::moment_text(line.time_ms)).collect();
    let lines = logs.lines.iter().zip(&times);
    page.table(
        &["Time (UTC)", "Node", "Level", "Text"],
        lines.map(|(line, time)| [time, &line.node, &line.level, &line.text]),
    );
    page.list(&logs.missing.iter().map(|of| format!("{}: {}", of.node, of.cause)).collect::<Vec<_>>());
    page.end()
}

/// An HTML page that is written sequentially. All input is treated as text and escaped.
struct Page(String);

impl Page {
    fn new(name: &str) -> Self {
        let name = escaped(name);
        Self(format!(
            "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
             <meta name=\"color-scheme\" content=\"light dark\"><meta http-equiv=\"refresh\" content=\"10\"><title>{name} – Mnemon</title>\
             <link rel=\"icon\" href=\"data:,\"><link rel=\"stylesheet\" href=\"/console/console.css\"></head>\
             <body><header><span class=\"brand\">Mnemon <span>{name}</span></span></header><main>"
        ))
    }

    /// Appends the main heading. Write errors are ignored, because writing to a string cannot fail.
    fn heading(&mut self, text: &str) {
        let _ = write!(self.0, "<h1>{}</h1>", escaped(text));
    }

    fn title(&mut self, text: &str) {
        let _ = write!(self.0, "<h2>{}</h2>", escaped(text));
    }

    fn list(&mut self, items: &[String]) {
        let items: String = items.iter().map(|item| format!("<li>{}</li>", escaped(item))).collect();
        let _ = if items.is_empty() { Ok(()) } else { write!(self.0, "<ul>{items}</ul>") };
    }

    fn table<'r, const N: usize>(&mut self, titles: &[&str; N], rows: impl Iterator<Item = [&'r String; N]>) {
        let titles: String =
            titles.iter().map(|title| format!("<th scope=\"col\">{}</th>", escaped(title))).collect();
        let cells = |row: [&String; N]| row.map(|cell| format!("<td>{}</td>", escaped(cell))).concat();
        let rows: String = rows.map(|row| format!("<tr>{}</tr>", cells(row))).collect();
        let _ = if rows.is_empty() {
            write!(self.0, "<p class=\"dim\">None.</p>")
        } else {
            write!(
                self.0,
                "<section><table><thead><tr>{titles}</tr></thead><tbody>{rows}</tbody></table></section>"
            )
        };
    }

    fn end(self) -> String {
        self.0 + "</main></body></html>\n"
    }
}

/// Escapes text for HTML, including quoted attributes.
fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for sign in text.chars() {
        match sign {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            other => safe.push(other),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displayed_text_is_html_escaped() {
        let mut page = Page::new("<a'\"&>");
        page.list(&["<script>alert(1)</script>".to_owned()]);
        page.table(&["T"], [[&"</td><img src=x>".to_owned()]].into_iter());
        page.table(&["T"], std::iter::empty());
        let text = page.end();
        assert!(text.contains("&lt;a&#39;&quot;&amp;&gt;") && text.contains("None."), "{text}");
        assert!(!text.contains("<script") && !text.contains("<img") && !text.contains("<a'"), "{text}");
    }
}
