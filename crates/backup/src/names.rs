//! Default backup names, made of the node name and the time.

use crate::create::random_id;

/// The name prefix of scheduled backups. Retention removes only these.
pub const SCHEDULED: &str = "scheduled-";

/// The name suffix of a scheduled backup from which some tables are missing.
pub(crate) const PARTIAL: &str = "-partial";

const DAY_MS: u64 = 86_400_000;

/// The name of a backup that was requested without one.
pub(crate) fn default_name(node: &str, now_ms: u64) -> String {
    format!("{}-{}", plain(node), time_text(now_ms))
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
    let time = name.strip_prefix(&scheduled_prefix(node)).filter(|_| is_scheduled(node, name))?;
    let part = |start: usize, digits: usize| time.get(start..start + digits)?.parse::<u64>().ok();
    let (year, month) = (part(0, 4)?, usize::try_from(part(4, 2)?).ok()?);
    let earlier_years = (1970..year).flat_map(month_days);
    let earlier_months = month_days(year).into_iter().take(month.checked_sub(1)?);
    let days = earlier_years.chain(earlier_months).sum::<u64>() + part(6, 2)?.checked_sub(1)?;
    Some(days * DAY_MS + (part(9, 2)? * 3_600 + part(11, 2)? * 60 + part(13, 2)?) * 1_000 + part(16, 3)?)
}

/// Whether the name marks a scheduled backup from which some tables are missing.
pub(crate) fn is_partial(name: &str) -> bool {
    name.starts_with(SCHEDULED) && name.ends_with(PARTIAL)
}

/// Takes the place of the node name in cluster backups. It differs between clusters, so that a new cluster never
/// prunes the backups of the one that it replaces.
pub(crate) fn of_cluster(id: u128) -> String {
    format!("cluster-{:08x}", id as u32)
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
    let [year, month, day, hour, minute, second] = parts(ms);
    format!("{year:04}{month:02}{day:02}-{hour:02}{minute:02}{second:02}-{:03}", ms % 1_000)
}

/// Formats milliseconds since the epoch as `2026-11-21 08:42:55`, in UTC.
///
/// ```
/// assert_eq!(mnemon_backup::moment_text(1_795_250_575_123), "2026-11-21 08:42:55");
/// ```
#[must_use]
pub fn moment_text(ms: u64) -> String {
    let [year, month, day, hour, minute, second] = parts(ms);
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
}

/// Year, month, day, hour, minute, second.
fn parts(ms: u64) -> [u64; 6] {
    let (year, month, day) = date(ms / DAY_MS);
    let of_day = ms % DAY_MS / 1_000;
    [year, month, day, of_day / 3_600, of_day / 60 % 60, of_day % 60]
}

/// Year, month and day of a day counted from the epoch, in the Gregorian calendar.
fn date(day: u64) -> (u64, u64, u64) {
    // Skip whole 400-year cycles, so that the loop below is short for any input.
    const CYCLE_DAYS: u64 = 146_097;
    let mut year = 1970 + day / CYCLE_DAYS * 400;
    let mut rest = day % CYCLE_DAYS;
    loop {
        let days: u64 = month_days(year).iter().sum();
        if rest < days {
            break;
        }
        rest -= days;
        year += 1;
    }
    let mut month = 1;
    for days in month_days(year) {
        if rest < days {
            break;
        }
        rest -= days;
        month += 1;
    }
    (year, month, rest + 1)
}

fn month_days(year: u64) -> [u64; 12] {
    let is_leap = year.is_multiple_of(4) && !year.is_multiple_of(100) || year.is_multiple_of(400);
    [31, if is_leap { 29 } else { 28 }, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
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
    }

    #[test]
    fn the_name_of_a_scheduled_backup_gives_its_time() {
        for ms in [0, 951_782_399_999, 951_782_400_000, 1_735_689_599_000, 4_107_542_400_000] {
            assert_eq!(scheduled_ms("n1", &(scheduled("n1", ms) + PARTIAL)), Some(ms));
        }
        assert_eq!(scheduled_ms("n1", &scheduled("n2", 5)), None);
    }

    #[test]
    fn any_node_name_yields_a_valid_backup_name() {
        assert_eq!(default_name("-x@y", 0), "n-x_y-19700101-000000-000");
    }
}
