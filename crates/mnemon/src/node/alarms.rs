//! The program's own alarms.

use super::Node;
use crate::{Alarm, RaisedAlarm};

impl Node {
    /// Raises an alarm until the result is dropped. It appears with the node's own alarms: in the console, the metrics
    /// and the webhook.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().start().await?;
    /// let (name, text) = ("mail_down".to_owned(), "the mail server does not respond".to_owned());
    /// let raised = node.raise_alarm(mnemon::Alarm { name, text, ..Default::default() });
    /// assert_eq!(node.raised_alarms()[0].name, "mail_down");
    /// drop(raised);
    /// assert!(node.raised_alarms().is_empty());
    /// # Ok(()) }
    /// ```
    pub fn raise_alarm(&self, alarm: Alarm) -> RaisedAlarm {
        self.0.catalog.diagnostics.alarms.raise(alarm)
    }

    /// The alarms that the program has raised on this node. Of several with one name and subject, the newest counts.
    #[must_use]
    pub fn raised_alarms(&self) -> Vec<Alarm> {
        self.0.catalog.diagnostics.alarms.list()
    }
}
