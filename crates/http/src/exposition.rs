//! The Prometheus text format, version 0.0.4.
//!
//! Each value is read from its source at scrape time, so nothing is registered. Metrics libraries are not
//! used because they own the counters that they print, and most hold them in a process-global registry.

use std::fmt::{Display, Write};

use crate::monitored_node::Bucket;

/// The media type of the text.
pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// The text so far.
#[derive(Debug, Default)]
pub(crate) struct Exposition(String);

impl Exposition {
    /// Writes a metric's header. The caller must write all its samples before starting another metric.
    pub(crate) fn metric<'a>(&'a mut self, name: &'a str, kind: Kind, help: &str) -> Metric<'a> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        // The result is ignored, because writing to a string cannot fail.
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        Metric { text: &mut self.0, name }
    }

    /// A metric of one sample without labels.
    pub(crate) fn single(&mut self, name: &str, kind: Kind, help: &str, value: impl Display) {
        self.metric(name, kind, help).sample("", &[], value);
    }

    pub(crate) fn into_text(self) -> String {
        self.0
    }
}

/// A metric whose samples are being written.
pub(crate) struct Metric<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Metric<'_> {
    /// Writes one sample. `suffix` names the part of a histogram and is otherwise empty.
    pub(crate) fn sample(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        self.text.push_str(self.name);
        self.text.push_str(suffix);
        for (place, (name, label)) in labels.iter().enumerate() {
            let _ = write!(self.text, "{}{name}=\"", if place == 0 { '{' } else { ',' });
            escape(label, self.text);
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }

    /// Writes the samples of a histogram. `longer` counts the durations beyond the last bucket.
    pub(crate) fn histogram(
        &mut self,
        labels: &[(&str, &str)],
        buckets: &[Bucket],
        longer: u64,
        sum_seconds: f64,
    ) {
        let bounded = buckets.iter().map(|bucket| (bucket.up_to_seconds.to_string(), bucket.count));
        let mut total = 0;
        for (bound, count) in bounded.chain([("+Inf".to_owned(), longer)]) {
            total += count;
            self.sample("_bucket", &[labels, &[("le", bound.as_str())]].concat(), total);
        }
        self.sample("_sum", labels, sum_seconds);
        self.sample("_count", labels, total);
    }
}

fn escape(label: &str, into: &mut String) {
    for sign in label.chars() {
        match sign {
            '\\' => into.push_str("\\\\"),
            '"' => into.push_str("\\\""),
            '\n' => into.push_str("\\n"),
            other => into.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_follow_their_metric_and_labels_are_escaped() {
        let mut text = Exposition::default();
        text.single("a_total", Kind::Counter, "All.", 3);
        let mut rows = text.metric("rows", Kind::Gauge, "Rows.");
        rows.sample("", &[("table", "x\"\\\n"), ("kind", "set")], 1.5);
        rows.sample("", &[], 0);
        assert_eq!(
            text.into_text(),
            "# HELP a_total All.\n# TYPE a_total counter\na_total 3\n\
             # HELP rows Rows.\n# TYPE rows gauge\nrows{table=\"x\\\"\\\\\\n\",kind=\"set\"} 1.5\nrows 0\n"
        );
    }
}
