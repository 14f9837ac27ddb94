//! Tests of the thresholds of measured alarms.

use super::*;

#[test]
fn a_value_near_its_threshold_does_not_flap() {
    let limits = (Some(80.0), Some(95.0));
    let severity_of = |value, raised| severity(value, limits, raised, false);
    assert_eq!(
        [79.0, 80.0, 95.0].map(|value| severity_of(value, None)),
        [None, Some(Severity::Warning), Some(Severity::Critical)]
    );
    let (warning, critical) = (Some(Severity::Warning), Some(Severity::Critical));
    assert_eq!(
        [severity_of(77.0, warning), severity_of(75.0, warning), severity_of(94.0, warning)],
        [warning, None, warning]
    );
    assert_eq!(
        [severity_of(91.0, critical), severity_of(90.0, critical), severity_of(77.0, critical)],
        [critical, warning, warning]
    );
    assert_eq!(severity(1e9, (None, None), None, false), None);
}

#[test]
fn certificate_severity_rises_towards_expiry() {
    let day = 86_400_000;
    let all = [1, 10, 30].map(|days| (PathBuf::from(format!("{days}.pem")), 0..(100 + days) * day));
    let week = (PathBuf::from("week.pem"), 99 * day..106 * day);
    let (mut measured, limits) = (Measured::default(), AlarmLimits::default());
    let all = all.into_iter().chain([week]).collect();
    measured.apply_thresholds(certificates(all, 100 * day, &limits).collect(), &limits);
    let reported: Vec<_> =
        measured.alarms.iter().map(|alarm| (alarm.subject.as_str(), alarm.severity)).collect();
    assert_eq!(reported, [("1.pem", Severity::Critical), ("10.pem", Severity::Warning)]);
    assert!(
        certificates(vec![(PathBuf::new(), 0..1)], day, &limits).next().unwrap().text.contains("has expired")
    );
}

#[test]
fn a_large_disc_with_room_is_not_full() {
    let limits = AlarmLimits::default();
    let alarm_value = |free: f64, was_full, limits: &AlarmLimits| {
        disc_usage_reading((1e12 - free, 1e12), was_full, limits).map(|of| of.value.round())
    };
    assert_eq!([140e9, 20.5e9, 19e9].map(|free| alarm_value(free, false, &limits)), [None, None, Some(98.0)]);
    assert_eq!([22e9, 20.5e9].map(|free| alarm_value(free, true, &limits)), [None, Some(98.0)]);
    let set = AlarmLimits::new(&["disc_full=80:90".parse().unwrap()], None);
    assert_eq!(alarm_value(140e9, false, &set), Some(86.0));
}

#[test]
fn sync_and_cpu_readings_cover_the_last_interval() {
    let before =
        Totals { processors: Some((10.0, 100.0)), syncs: 10, sync_seconds: 50.0, ..Totals::default() };
    let now = Totals { processors: Some((109.0, 200.0)), syncs: 20, sync_seconds: 52.0, ..Totals::default() };
    let values = |own_seconds| -> Vec<(&str, f64)> {
        let now = Totals { own_seconds, ..now };
        now.since(&before).iter().map(|of| (of.name, of.value.round())).collect()
    };
    assert_eq!(values(0.5)[..2], [("cpu", 99.0), ("slow_syncs", 200.0)]);
    assert_eq!(values(0.1)[0].0, "slow_syncs", "others keep the processors busy");
}
