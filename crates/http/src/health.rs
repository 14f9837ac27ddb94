//! `/livez`, `/readyz` and `/healthz`: the node's checks, printed as Kubernetes and etcd print theirs.

use mnemon_store::ClockStatus;

use crate::api::Change;
use crate::monitored_node::{Check, Weight};

/// Selects the checks that a path evaluates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// The checks whose failure calls for a restart of the process.
    Live,
    /// All checks. If one fails, clients should use another node, unless the check has the severity `Notice`.
    Ready,
    /// The same as `Ready`. `/healthz` is the older name that Kubernetes used for this probe.
    Health,
}

impl Probe {
    fn path(self) -> &'static str {
        match self {
            Self::Live => "livez",
            Self::Ready => "readyz",
            Self::Health => "healthz",
        }
    }
}

/// The result of a probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProbeResult {
    pub(crate) is_healthy: bool,
    pub(crate) text: String,
}

/// Evaluates the health checks and builds the probe's response. The probe fails if a check fails, unless that
/// check has the severity `Notice`.
///
/// `query` is the URL's query string, which accepts these parameters:
///
/// - `verbose` lists the checks even if all pass. Except on `/livez`, it also reports the last adjustment of
///   the node's clock and the progress of running table changes.
/// - `exclude=NAME` ignores the check `NAME`.
/// - `require=NAME` makes a failure of the check `NAME` fail the probe even if its severity is `Notice`.
pub(crate) fn evaluate_checks(
    probe: Probe,
    checks: &[Check],
    (clock, changes): (&ClockStatus, &[Change]),
    query: &str,
) -> ProbeResult {
    let words: Vec<&str> = query.split('&').collect();
    let is_verbose = words.iter().any(|word| match word.split_once('=') {
        None => *word == "verbose",
        Some((name, value)) => name == "verbose" && value != "false" && value != "0",
    });
    let named = |what: &str| words.iter().filter_map(|word| word.strip_prefix(what)).collect::<Vec<&str>>();
    let (excluded, required) = (named("exclude="), named("require="));
    let mut text = String::new();
    let (mut is_healthy, mut lists_checks) = (true, is_verbose);
    for check in checks.iter().filter(|check| check.weight == Weight::Vital || probe != Probe::Live) {
        let line = match &check.failure {
            _ if excluded.contains(&check.name) => format!("[+]{} excluded: ok\n", check.name),
            None => format!("[+]{} ok\n", check.name),
            Some(cause) => {
                let cause = cause.replace(['\r', '\n'], " ");
                let is_notice = check.weight == Weight::Notice && !required.contains(&check.name);
                is_healthy &= is_notice;
                lists_checks |= is_notice;
                format!("[{}]{} failed: {cause}\n", if is_notice { '!' } else { '-' }, check.name)
            }
        };
        text.push_str(&line);
    }
    if is_healthy && !lists_checks {
        return ProbeResult { is_healthy, text: "ok".to_owned() };
    }
    if let Some((by_ms, age_ms)) = clock.last_step.filter(|_| is_verbose && probe != Probe::Live) {
        let (by_s, age_s) = (by_ms as f64 / 1e3, age_ms / 1_000);
        text.push_str(&format!("[~]clock: the time was stepped by {by_s:+.1} s {age_s} s ago\n"));
    }
    for change in changes.iter().filter(|_| is_verbose && probe != Probe::Live) {
        let line = format!("[~]change of {}: {change}", change.table);
        text.push_str(&line.replace(['\r', '\n'], " "));
        text.push('\n');
    }
    text.push_str(&format!("{} check {}\n", probe.path(), if is_healthy { "passed" } else { "failed" }));
    ProbeResult { is_healthy, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluate_checks(probe: Probe, checks: &[Check], query: &str) -> ProbeResult {
        super::evaluate_checks(probe, checks, (&ClockStatus::default(), &[]), query)
    }

    fn check(name: &'static str, failure: Option<&str>, weight: Weight) -> Check {
        Check { name, failure: failure.map(str::to_owned), weight }
    }

    #[test]
    fn a_failed_notice_is_reported_and_leaves_the_node_ready() {
        let damage = "orders (table-1.checkpoint)";
        let checks =
            [check("ping", None, Weight::Vital), check("damaged-tables", Some(damage), Weight::Notice)];
        for probe in [Probe::Ready, Probe::Health] {
            let found = evaluate_checks(probe, &checks, "");
            let path = probe.path();
            let text = format!(
                "[+]ping ok\n[!]damaged-tables failed: orders (table-1.checkpoint)\n{path} check passed\n"
            );
            assert_eq!(found, ProbeResult { is_healthy: true, text });
        }
        assert_eq!(evaluate_checks(Probe::Live, &checks, "").text, "ok");
        let text = evaluate_checks(Probe::Ready, &checks, "exclude=damaged-tables").text;
        assert_eq!(text, "ok");
        let strict = evaluate_checks(Probe::Ready, &checks, "require=damaged-tables");
        assert!(!strict.is_healthy && strict.text.contains("[-]damaged-tables failed: orders"), "{strict:?}");
    }

    #[test]
    fn a_failure_is_reported_by_name_and_cause_and_only_vital_ones_concern_livez() {
        let checks =
            [check("ping", None, Weight::Vital), check("resp", Some("not\nlistening"), Weight::Ready)];
        let ready = evaluate_checks(Probe::Ready, &checks, "");
        assert_eq!(ready.text, "[+]ping ok\n[-]resp failed: not listening\nreadyz check failed\n");
        assert!(!ready.is_healthy);
        assert_eq!(
            evaluate_checks(Probe::Live, &checks, ""),
            ProbeResult { is_healthy: true, text: "ok".into() }
        );
        assert_eq!(evaluate_checks(Probe::Live, &checks, "verbose").text, "[+]ping ok\nlivez check passed\n");
        assert_eq!(evaluate_checks(Probe::Live, &checks, "verbose=false").text, "ok");
        let excluded = evaluate_checks(Probe::Health, &checks, "exclude=resp&verbose=1");
        assert_eq!(excluded.text, "[+]ping ok\n[+]resp excluded: ok\nhealthz check passed\n");
        assert!(excluded.is_healthy);
    }
}
