//! Default backup names, made of the node name and the time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::create::random_id;

/// The name prefix of scheduled backups. Retention removes only these.
pub const SCHEDULED: &str = "scheduled-";

/// The name suffix of a scheduled backup from which some tables are missing.
pub(crate) const PARTIAL: &str = "-partial";

const CLUSTER: &str = "cluster-";

/// The end of the year 9999, which is the last time that `humantime` can format.
const LAST_MS: u64 = 253_402_300_799_999;

/// The name of a backup that was requested without one.
pub(crate) fn default_name(node: &str, now_ms: u64) -> String {
    timed(&plain(node), now_ms)
}

/// Appends a time to a valid name.
pub(crate) fn timed(name: &str, time_ms: u64) -> String {
    format!("{name}-{}", time_text(time_ms))
}

/// The name of a scheduled backup. Names of one node sort by their times.
pub(crate) fn scheduled(node: &str, now_ms: u64) -> String {
    format!("{}{}", scheduled_prefix(node), time_text(now_ms))
}

/// Whether this is the name of a scheduled backup of the node.
pub(crate) fn is_scheduled(node: &str, name: &str) -> bool {
    let is_time =
        |rest: &str| rest.len() == TIME_LEN && rest.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    name.strip_suffix(PARTIAL).unwrap_or(name).strip_prefix(&scheduled_prefix(node)).is_some_and(is_time)
}

/// The time in the name of a scheduled backup of the node.
pub(crate) fn scheduled_ms(node: &str, name: &str) -> Option<u64> {
    let rest = name.strip_prefix(SCHEDULED).filter(|_| is_scheduled(node, name))?;
    series_and_time(rest).map(|(_, time_ms)| time_ms)
}

/// Splits a [`default_name`], which may be marked as partial.
pub(crate) fn series_and_time(name: &str) -> Option<(&str, u64)> {
    let name = name.strip_suffix(PARTIAL).unwrap_or(name);
    let (series, time) =
        name.split_at_checked(name.len().checked_sub(TIME_LEN)?).filter(|(_, time)| time.is_ascii())?;
    let [year, month, day, hour, minute, second, ms] =
        [0..4, 4..6, 6..8, 9..11, 11..13, 13..15, 16..TIME_LEN].map(|digits| &time[digits]);
    let time = humantime::parse_rfc3339(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}.{ms}Z"));
    Some((
        series.strip_suffix('-')?,
        time.ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?,
    ))
}

/// Whether the name marks a scheduled backup from which some tables are missing.
pub(crate) fn is_partial(name: &str) -> bool {
    name.starts_with(SCHEDULED) && name.ends_with(PARTIAL)
}

/// Takes the place of the node name in cluster backups. It differs between clusters, so that a new cluster never
/// prunes the backups of the one that it replaces.
pub(crate) fn of_cluster(id: u128) -> String {
    format!("{CLUSTER}{:08x}", id as u32)
}

/// Stands for a member of a cluster, and differs from that of a node with the same name in another cluster.
pub(crate) fn of_member(cluster: u128, node: &str) -> String {
    format!("{}.{}", of_cluster(cluster), plain(node))
}

/// The node in the result of [`of_member`]. Returns any other name unchanged.
pub(crate) fn node_in(name: &str) -> &str {
    name.strip_prefix(CLUSTER).and_then(|rest| rest.split_once('.')).map_or(name, |(_, node)| node)
}

/// Makes the name of a temporary file unique.
pub(crate) fn random_text() -> String {
    format!("{:016x}", u128::from_le_bytes(random_id()) as u64)
}

fn scheduled_prefix(node: &str) -> String {
    format!("{SCHEDULED}{}-", plain(node))
}

/// A node name, reduced to the characters allowed in backup names.
pub(crate) fn plain(node: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() || "_.-".contains(c) { c } else { '_' };
    let text: String = node.chars().take(64).map(letter).collect();
    if text.starts_with(|first: char| first.is_ascii_alphanumeric()) { text } else { format!("n{text}") }
}

/// The length of [`time_text`].
const TIME_LEN: usize = 19;

/// Formats milliseconds since the epoch as `20261121-084255-123`, in UTC.
fn time_text(ms: u64) -> String {
    let text = humantime::format_rfc3339_millis(system_time(ms)).to_string();
    text.replace(['-', ':', 'Z'], "").replace(['T', '.'], "-")
}

/// Formats milliseconds since the epoch as `2026-11-21 08:42:55`, in UTC.
///
/// ```
/// assert_eq!(mnemon_backup::moment_text(1_795_250_575_123), "2026-11-21 08:42:55");
/// ```
#[must_use]
pub fn moment_text(ms: u64) -> String {
    humantime::format_rfc3339_seconds(system_time(ms)).to_string().replace('T', " ").replace('Z', "")
}

fn system_time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.min(LAST_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_utc() {
        assert_eq!(time_text(0), "19700101-000000-000");
        assert_eq!(time_text(951_782_399_999), "20000228-235959-999");
        assert_eq!(time_text(951_782_400_000), "20000229-000000-000");
        assert_eq!(time_text(1_795_250_575_123), "20261121-084255-123");
        assert_eq!(time_text(4_107_542_400_000), "21000301-000000-000");
        assert_eq!(time_text(1_735_689_599_000).len(), TIME_LEN);
        assert_eq!(time_text(u64::MAX), "99991231-235959-999");
    }

    #[test]
    fn the_name_of_a_scheduled_backup_gives_its_time() {
        for ms in [0, 951_782_399_999, 951_782_400_000, 1_735_689_599_000, 4_107_542_400_000] {
            assert_eq!(scheduled_ms("n1", &(scheduled("n1", ms) + PARTIAL)), Some(ms));
        }
        assert_eq!(scheduled_ms("n1", &scheduled("n2", 5)), None);
        assert_eq!(scheduled_ms("n1", "scheduled-n1-20261321-084255-123"), None);
    }

    #[test]
    fn any_node_name_yields_a_valid_backup_name() {
        assert_eq!(default_name("-x@y", 0), "n-x_y-19700101-000000-000");
    }
}
