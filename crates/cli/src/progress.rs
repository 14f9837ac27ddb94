//! How far long work is: as a bar on a terminal, in lines elsewhere. How far a node is with loading its tables, its log and `/readyz` tell, too.

use std::io::IsTerminal as _;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use mnemon_node::{Node, NodeError};

use crate::output::note;

const LOADING: &str = "loading {bar:32} {percent:>3} % of {human_len} rows, {eta} left  {msg}";
/// How often the bar moves.
const STEP: Duration = Duration::from_millis(100);

/// Waits until the node has loaded its tables, and shows how that goes on.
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
        // The whole is what was left when the bar was first drawn; tables that are done are no longer listed.
        let (bar, whole) = drawn.get_or_insert_with(|| (bar(Some(total), LOADING), total));
        bar.set_position(whole.saturating_sub(total.saturating_sub(done)));
        let names: Vec<&str> = loading.iter().take(3).map(|table| table.table.as_str()).collect();
        bar.set_message(names.join(", "));
    }
}

/// A bar with this template, which is hidden where there is no terminal. `None`: nobody knows how much there is.
pub(crate) fn bar(total: Option<u64>, template: &str) -> ProgressBar {
    let bar = total.map_or_else(ProgressBar::no_length, ProgressBar::new);
    // Templates are fixed, and the plain bar does as well.
    bar.with_style(ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Says once what goes on, whether or not there is a bar.
pub(crate) fn tell(bar: &ProgressBar, text: &str) {
    if bar.is_hidden() {
        note(text);
    } else {
        bar.println(text);
    }
}

/// Says that a copy has all that its source has.
pub(crate) fn tell_in_step(bar: &ProgressBar, source: &str) {
    tell(
        bar,
        &format!(
            "in step with {source}: stop the programs that write, press Ctrl-C, then start them with Mnemon"
        ),
    );
}
