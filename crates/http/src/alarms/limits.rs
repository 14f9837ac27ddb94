//! Alarm thresholds.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// For each measured alarm: its name, warning threshold, critical threshold and unit.
const DEFAULTS: [(&str, Option<f64>, Option<f64>, &str); 17] = [
    ("disc_full", Some(85.0), Some(95.0), "percent"),
    ("memory", Some(85.0), Some(95.0), "percent"),
    ("max_memory", Some(100.0), Some(125.0), "percent"),
    ("descriptors", Some(80.0), Some(95.0), "percent"),
    ("cpu", Some(95.0), None, "percent"),
    ("queue", Some(5_000.0), Some(20_000.0), "messages"),
    ("many_processes", Some(200_000.0), Some(1_000_000.0), "processes"),
    ("slow_syncs", Some(100.0), Some(1_000.0), "milliseconds"),
    ("out_of_memory", Some(1.0), Some(100.0), "refusals in 10 seconds"),
    ("overload", Some(1.0), Some(100.0), "clients in 10 seconds"),
    ("log_long", Some(1_024.0), Some(4_096.0), "MiB"),
    ("evictions", None, None, "rows per second"),
    ("replication", Some(10_000.0), Some(100_000.0), "entries"),
    ("certificate", Some(14.0), Some(3.0), "days left"),
    ("backup_old", None, None, "hours"),
    ("disc_filling", Some(360.0), Some(10.0), "minutes left"),
    ("memory_filling", Some(360.0), Some(10.0), "minutes left"),
];

/// Whether lower values of an alarm's measurement are worse.
pub(super) fn is_falling(name: &str) -> bool {
    matches!(name, "certificate" | "disc_filling" | "memory_filling")
}

/// The names of the alarms that have thresholds.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    DEFAULTS.iter().map(|(name, ..)| *name)
}

/// The thresholds at which a node raises alarms.
///
/// ```
/// let limit: mnemon_http::AlarmLimit = "queue=1000:off".parse()?;
/// assert_eq!(limit.to_string(), "queue=1000:off");
/// assert!("queue=lots".parse::<mnemon_http::AlarmLimit>().is_err());
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct AlarmLimits([AlarmLimit; DEFAULTS.len()]);

/// The thresholds of one alarm, written `NAME=WARNING:CRITICAL`. `off` disables a threshold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AlarmLimit {
    name: &'static str,
    pub(super) warning: Option<f64>,
    pub(super) critical: Option<f64>,
}

impl Default for AlarmLimits {
    fn default() -> Self {
        Self(DEFAULTS.map(|(name, warning, critical, _)| AlarmLimit { name, warning, critical }))
    }
}

impl AlarmLimits {
    /// The default thresholds, overridden by `set`. `backups_every` is the interval of scheduled backups: two
    /// missed backups are a warning, and four are critical.
    #[must_use]
    pub fn new(set: &[AlarmLimit], backups_every: Option<Duration>) -> Self {
        let mut limits = Self::default();
        let hours = backups_every.map(|every| every.as_secs_f64() / 3_600.0);
        let backups = hours.map(|hours| AlarmLimit {
            name: "backup_old",
            warning: Some(2.0 * hours),
            critical: Some(4.0 * hours),
        });
        for limit in backups.iter().chain(set) {
            limits.0.iter_mut().filter(|known| known.name == limit.name).for_each(|known| *known = *limit);
        }
        limits
    }

    pub(super) fn of(&self, name: &str) -> AlarmLimit {
        let known = self.0.iter().find(|known| known.name == name).copied();
        debug_assert!(known.is_some(), "{name} has no limits");
        known.unwrap_or(AlarmLimit { name: "", warning: None, critical: None })
    }

    /// Whether an operator has changed this alarm's thresholds. Such thresholds are not relaxed for large
    /// disks or short-lived certificates.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.of(name) != Self::default().of(name)
    }

    /// The thresholds for a certificate with a total validity of `days`. They are scaled down for short-lived
    /// certificates, because a one-week certificate is renewed in its last days.
    pub(super) fn certificate_limit(&self, days: f64) -> AlarmLimit {
        let limit = self.of("certificate");
        if self.is_set("certificate") {
            return limit;
        }
        let least = |limit: Option<f64>, part: f64| limit.map(|limit| limit.min(days / part));
        AlarmLimit { warning: least(limit.warning, 3.0), critical: least(limit.critical, 10.0), ..limit }
    }
}

impl AlarmLimit {
    pub(super) fn is_off(self) -> bool {
        self.warning.is_none() && self.critical.is_none()
    }
}

// The thresholds are always finite.
impl Eq for AlarmLimit {}

impl fmt::Display for AlarmLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |limit: Option<f64>| limit.map_or_else(|| "off".to_owned(), |limit| limit.to_string());
        write!(f, "{}={}:{}", self.name, text(self.warning), text(self.critical))
    }
}

impl FromStr for AlarmLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let usage = "expected NAME=WARNING:CRITICAL or NAME=off, for example queue=5000:20000";
        let (name, limits) = text.trim().split_once('=').ok_or(usage)?;
        let known = DEFAULTS.iter().find(|(known, ..)| *known == name);
        let Some(&(name, _, _, unit)) = known else {
            let names: Vec<&str> = names().collect();
            return Err(format!("there is no alarm {name:?}; the alarms are {}", names.join(", ")));
        };
        let read = |text: &str| match text {
            "off" => Ok(None),
            _ => match text.parse::<f64>() {
                Ok(limit) if limit.is_finite() && limit >= 0.0 => Ok(Some(limit)),
                _ => Err(format!("{text:?} is not a valid number of {unit}; {usage}")),
            },
        };
        let (warning, critical) = limits.split_once(':').unwrap_or((limits, "off"));
        let (warning, critical) = (read(warning)?, read(critical)?);
        let is_falling = is_falling(name);
        let is_mixed = warning.zip(critical).is_some_and(|(warning, critical)| {
            if is_falling { warning < critical } else { warning > critical }
        });
        if is_mixed {
            return Err(format!(
                "invalid alarm limit {text}: the critical threshold would be reached before the warning threshold"
            ));
        }
        Ok(Self { name, warning, critical })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_parsed_and_invalid_ones_reported() {
        let read = |text: &str| text.parse::<AlarmLimit>().map(|limit| limit.to_string());
        assert_eq!(read("disc_full=70:80.5").unwrap(), "disc_full=70:80.5");
        assert_eq!(read("cpu=off").unwrap(), "cpu=off:off");
        assert_eq!(read("certificate=30:7").unwrap(), "certificate=30:7");
        for (text, expected) in [
            ("disc=1:2", "the alarms are disc_full"),
            ("cpu", "NAME=WARNING"),
            ("cpu=1:x", "\"x\""),
            ("cpu=-1", "\"-1\""),
            ("cpu=nan", "\"nan\""),
            ("cpu=90:80", "before the warning"),
            ("certificate=3:14", "before the warning"),
        ] {
            let cause = read(text).unwrap_err();
            assert!(cause.contains(expected), "{text}: {cause}");
        }
    }

    #[test]
    fn short_lived_certificates_have_lower_thresholds() {
        let of = |limits: &AlarmLimits, days| limits.certificate_limit(days).to_string();
        let limits = AlarmLimits::default();
        assert_eq!(of(&limits, 90.0), "certificate=14:3");
        assert_eq!(of(&limits, 6.0), "certificate=2:0.6");
        let set = AlarmLimits::new(&["certificate=5:4".parse().unwrap()], None);
        assert_eq!(of(&set, 6.0), "certificate=5:4");
    }

    #[test]
    fn scheduled_backups_are_expected_unless_said_otherwise() {
        let of = |set: &[AlarmLimit]| {
            AlarmLimits::new(set, Some(Duration::from_secs(86_400))).of("backup_old").to_string()
        };
        assert_eq!(of(&[]), "backup_old=48:96");
        assert_eq!(of(&["backup_old=1:2".parse().unwrap()]), "backup_old=1:2");
        assert!(AlarmLimits::default().of("backup_old").is_off());
    }
}
