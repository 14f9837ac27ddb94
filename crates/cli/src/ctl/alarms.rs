//! `mnemon ctl alarms` and `mnemon ctl alarm`: list, acknowledge and clear alarms.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use mnemon_http::api::{Alarm, AlarmAction, AlarmEntry, AlarmHistory, Alarms};

use super::{Options, show};
use crate::error::CliError;
use crate::output::{human_seconds, printable, table};

/// The options of `ctl alarms`.
#[derive(Debug, Args)]
pub(super) struct ListOptions {
    /// Shows the alarm history of all nodes, including cleared alarms, newest last.
    #[arg(long)]
    history: bool,
    /// Maximum number of history entries.
    #[arg(long, value_name = "N", default_value = "50", value_parser = clap::value_parser!(u16).range(1..=1_000), requires = "history")]
    limit: u16,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Acknowledges an alarm. It stays active until its cause is resolved.
    Acknowledge(AlarmSelector),
    /// Clears an alarm manually, for example for a node that is gone. It is raised again if its cause recurs
    /// or gets worse.
    Clear(AlarmSelector),
}

/// Identifies an active alarm.
#[derive(Debug, Args)]
pub(super) struct AlarmSelector {
    /// The name of the alarm, such as node_down.
    name: String,
    /// The subject of the alarm, such as a node name, if `ctl alarms` shows one.
    #[arg(default_value = "")]
    subject: String,
    /// A comment to store with the alarm.
    #[arg(long, value_name = "TEXT", default_value = "")]
    comment: String,
    #[command(flatten)]
    options: Options,
}

/// Lists alarms.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn list(listing: &ListOptions) -> Result<(), CliError> {
    let Options { output, target } = &listing.options;
    if listing.history {
        let found: AlarmHistory = target.read(&format!("/api/v1/alarms/history?limit={}", listing.limit))?;
        show(*output, &found.entries, |entries| format_history(entries));
    } else {
        let found: Alarms = target.read("/api/v1/alarms")?;
        show(*output, &found.alarms, |_| format_grouped(&found));
    }
    Ok(())
}

/// Acknowledges or clears an alarm.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn act(action: &Action) -> Result<(), CliError> {
    let (verb, done, meant) = match action {
        Action::Acknowledge(meant) => ("acknowledge", "acknowledged", meant),
        Action::Clear(meant) => ("clear", "cleared", meant),
    };
    let Options { output, target } = &meant.options;
    let (name, subject, comment) = (meant.name.clone(), meant.subject.clone(), meant.comment.clone());
    let body = serde_json::to_vec(&AlarmAction { name, subject, comment }).unwrap_or_default();
    let answer: AlarmAction =
        target.decode_response(&target.post(&format!("/api/v1/alarms/{verb}"), &body)?)?;
    show(*output, &answer, |answer| {
        format!("{done}: {}\n", printable(format!("{} {}", answer.name, answer.subject).trim_end()))
    });
    Ok(())
}

/// Prints the incident in the place of its alarms.
fn format_grouped(Alarms { alarms, incident }: &Alarms) -> String {
    let Some(incident) = incident else { return format_active(alarms) };
    let (parts, others): (Vec<_>, Vec<_>) =
        alarms.iter().enumerate().partition(|(place, _)| incident.alarms.contains(place));
    let since =
        incident.since_s.map(|seconds| format!(" for {}", human_seconds(seconds))).unwrap_or_default();
    let names = parts.iter().map(|(_, alarm)| match alarm.name.as_str() {
        "table_unavailable" => alarm.name.clone(),
        _ => format!("{} {}", alarm.name, alarm.subject).trim_end().to_owned(),
    });
    let mut lines = vec![format!("{} incident{since}: {}", incident.severity.as_str(), incident.text)];
    lines.extend((!incident.tables.is_empty()).then(|| format!("  tables: {}", incident.tables.join(", "))));
    lines.push(format!("  next step: {}", incident.next_step));
    lines.extend(incident.commands.iter().map(|command| format!("    {command}")));
    lines.push(format!("  alarms: {}", Vec::from_iter(BTreeSet::from_iter(names)).join(", ")));
    let others = Vec::from_iter(others.into_iter().map(|(_, alarm)| alarm.clone()));
    String::from_iter(lines.iter().map(|line| printable(line) + "\n"))
        + &if others.is_empty() { String::new() } else { format_active(&others) }
}

fn format_active(alarms: &[Alarm]) -> String {
    if alarms.is_empty() {
        return "no active alarms\n".to_owned();
    }
    let rows = alarms.iter().map(|alarm| {
        let since = alarm.since_s.map_or_else(|| "-".to_owned(), human_seconds);
        vec![
            alarm.severity.as_str().to_owned(),
            alarm.name.clone(),
            alarm.subject.clone(),
            alarm.node.clone(),
            since,
            alarm.text.clone(),
        ]
    });
    let words = alarms.iter().filter_map(|alarm| {
        let named = format!("{} {}", alarm.name, alarm.subject);
        let (named, cure) = (named.trim_end(), &alarm.cure);
        let to_do = (!cure.is_empty()).then(|| format!("{named}: {cure} {}", alarm.command));
        let word = alarm.acknowledged.as_ref();
        let seen = word.map(|word| format!("{named}: acknowledged by {}. {}", word.user, word.comment));
        let lines: Vec<String> = to_do.into_iter().chain(seen).collect();
        (!lines.is_empty())
            .then(|| lines.iter().map(|line| printable(line.trim_end()) + "\n").collect::<String>())
    });
    table(&["severity", "alarm", "subject", "seen by", "duration", "message"], rows)
        + &words.collect::<String>()
}

fn format_history(entries: &[AlarmEntry]) -> String {
    if entries.is_empty() {
        return "no alarms have been raised\n".to_owned();
    }
    let rows = entries.iter().map(|entry| {
        let cleared = entry.cleared_ms.map_or_else(
            || "ongoing".to_owned(),
            |ms| human_seconds(ms.saturating_sub(entry.raised_ms) / 1_000),
        );
        let mut text = entry.text.clone();
        if let Some(word) = &entry.acknowledged {
            text = format!("{text} [{}: {}]", word.user, word.comment);
        }
        vec![
            mnemon_backup::moment_text(entry.raised_ms),
            cleared,
            entry.severity.as_str().to_owned(),
            entry.name.clone(),
            entry.subject.clone(),
            entry.nodes.join(", "),
            text,
        ]
    });
    table(&["raised (utc)", "lasted", "severity", "alarm", "subject", "seen by", "message"], rows)
}

#[cfg(test)]
mod tests {
    use mnemon_http::api::{Acknowledgement, Severity};

    use super::*;

    #[test]
    fn an_alarm_shows_its_remedy_and_acknowledgement() {
        let word = Acknowledgement { user: "ada".to_owned(), comment: "on my way".to_owned(), time_ms: 1 };
        let alarm = Alarm {
            name: "node_down".to_owned(),
            subject: "n2".to_owned(),
            severity: Severity::Critical,
            cure: "Start it.".to_owned(),
            acknowledged: Some(word),
            ..Alarm::default()
        };
        let text = format_active(&[alarm]);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].starts_with("critical") && lines[1].contains("node_down"), "{text}");
        assert_eq!(lines[2..], ["node_down n2: Start it.", "node_down n2: acknowledged by ada. on my way"]);
        assert_eq!(format_active(&[]), "no active alarms\n");
    }

    #[test]
    fn the_history_shows_the_duration_of_each_alarm() {
        let entry = |cleared_ms| AlarmEntry { raised_ms: 1_000, cleared_ms, ..AlarmEntry::default() };
        let text = format_history(&[entry(Some(66_000)), entry(None)]);
        assert!(text.contains("1m 5s") && text.contains("ongoing"), "{text}");
    }
}
