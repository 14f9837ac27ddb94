//! Progress of long operations: a bar on a terminal, plain lines otherwise. A node also reports its loading
//! progress in its log and at `/readyz`.

use std::io::IsTerminal as _;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use mnemon_node::{Node, NodeError};

use crate::output::note;

const LOADING: &str = "loading {bar:32} {percent:>3} % of {human_len} rows, {eta} left  {msg}";
/// The update interval of the bar.
const STEP: Duration = Duration::from_millis(100);

/// Waits until the node has loaded its tables, showing the progress.
///
/// # Errors
/// As [`Node::loaded`].
pub(crate) async fn watch(node: &Node) -> Result<(), NodeError> {
    if !std::io::stderr().is_terminal() {
        return node.loaded().await;
    }
    let mut drawn = None;
    loop {
        let waited = tokio::time::timeout(STEP, node.loaded()).await;
        let loading = node.catalog().loading();
        let (done, total) = loading
            .iter()
            .fold((0, 0), |(done, total), table| (done + table.progress.done, total + table.progress.total));
        if let Ok(ended) = waited {
            if let Some((bar, _)) = drawn {
                ProgressBar::finish_and_clear(&bar);
            }
            return ended;
        }
        // Keep the total from the first update, because tables drop out of the list once they are loaded.
        let (bar, whole) = drawn.get_or_insert_with(|| (bar(Some(total), LOADING), total));
        bar.set_position(whole.saturating_sub(total.saturating_sub(done)));
        let names: Vec<&str> = loading.iter().take(3).map(|table| table.table.as_str()).collect();
        bar.set_message(names.join(", "));
    }
}

/// Creates a progress bar that is hidden without a terminal. `total` is `None` if it is unknown.
pub(crate) fn bar(total: Option<u64>, template: &str) -> ProgressBar {
    total.map_or_else(ProgressBar::no_length, ProgressBar::new).with_style(style(template))
}

/// Updates a bar, with the first template if the total is known and with the second otherwise.
pub(crate) fn set_progress(
    bar: &ProgressBar,
    (done, total): (u64, Option<u64>),
    [known, unknown]: [&str; 2],
) {
    bar.set_style(style(if total.is_some() { known } else { unknown }));
    bar.set_length(total.unwrap_or_default().max(done));
    bar.set_position(done);
}

fn style(template: &str) -> ProgressStyle {
    // The templates are constants, and the default style is an acceptable fallback.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// Prints a status line, whether or not the bar is visible.
pub(crate) fn print_status(bar: &ProgressBar, text: &str) {
    if bar.is_hidden() {
        note(text);
    } else {
        bar.println(text);
    }
}

/// Reports that a copy has caught up with its source.
pub(crate) fn print_caught_up(bar: &ProgressBar, source: &str) {
    print_status(
        bar,
        &format!("in step with {source}: stop the writers, press Ctrl-C, then restart them against Mnemon"),
    );
}
