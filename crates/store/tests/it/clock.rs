//! Group time when the system clock is set or briefly wrong, and after a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_store::clock::GroupTime;
use mnemon_store::{
    Clock, ClockEvent, ClockStatus, Expiry, Kind, ManualClock, Op, Scan, Store, StoreConfig, TableId,
    TableOptions, When,
};
use mnemon_testkit::MachineClock;

const DAY: u64 = 86_400_000;
const A_DAY: i64 = DAY as i64;
const START: u64 = 1_795_000_000_000;

fn start() -> (Arc<MachineClock>, GroupTime) {
    let machine = Arc::new(MachineClock::at(START));
    let time = GroupTime::new(Box::new(machine.clone()));
    (machine, time)
}

/// Advances time, with expired rows deleted immediately, and returns the clock events.
fn run(machine: &MachineClock, time: &GroupTime, for_ms: u64) -> Vec<ClockEvent> {
    let look = |_| {
        machine.pass(100);
        time.follow(Some(0), |_| ())
    };
    (0..for_ms / 100).filter_map(look).collect()
}

#[test]
fn a_clock_that_was_a_day_ahead_for_a_moment_leaves_no_trace() {
    let (machine, time) = start();
    assert_eq!(time.now_ms(), START);
    machine.set_offset_ms(A_DAY);
    assert_eq!(run(&machine, &time, 300), [ClockEvent::Apart(A_DAY)]);
    assert_eq!(time.now_ms(), START + 300);
    assert!(time.status().is_apart);
    machine.set_offset_ms(0);
    assert_eq!(run(&machine, &time, 60_000), [ClockEvent::Together]);
    assert_eq!((time.now_ms(), time.status()), (START + 60_300, ClockStatus::default()));
}

#[test]
fn the_time_stands_still_while_expired_rows_are_deleted_and_then_goes_back() {
    let (machine, time) = start();
    machine.set_offset_ms(-A_DAY);
    assert_eq!(run(&machine, &time, 10_100), [ClockEvent::Apart(-A_DAY)]);
    let held = START + 10_100;
    for expired in [Some(3), Some(1), None] {
        machine.pass(100);
        assert_eq!(time.follow(expired, |_| panic!("some are left")), None);
        assert_eq!((time.now_ms(), time.recent_ms()), (held, held));
    }
    machine.pass(100);
    let mut reported = None;
    let stepped = time.follow(Some(0), |held_ms| reported = Some(held_ms));
    assert_eq!((stepped, reported), (Some(ClockEvent::Stepped(-A_DAY)), Some(held)));
    assert_eq!((time.now_ms(), time.recent_ms()), (START + 10_500 - DAY, START + 10_500 - DAY));
    assert_eq!(time.monotonic_ms(), START + 10_500, "deadlines know nothing of it");
    machine.pass(1_000);
    assert_eq!(time.now_ms(), START + 11_500 - DAY);
    let status = time.status();
    assert_eq!((status.steps, status.last_step), (1, Some((-A_DAY, 1_000))));
}

#[test]
fn rows_that_cannot_be_deleted_hold_the_time_for_ten_seconds_at_most() {
    let (machine, time) = start();
    machine.set_offset_ms(-A_DAY);
    let look = |expired| {
        machine.pass(100);
        time.follow(expired, |_| ())
    };
    let events = (0..600).filter_map(|_| look(None)).count();
    assert_eq!((events, time.now_ms()), (1, START + 60_000), "time advances while tables are loaded");
    assert_eq!((0..600).position(|_| look(Some(9)).is_some()), Some(100));
    assert_eq!(time.now_ms(), machine.now_ms());
}

#[test]
fn a_small_correction_is_never_seen_as_a_step() {
    for off in [300, -300] {
        let (machine, time) = start();
        machine.set_offset_ms(off);
        let mut last = time.now_ms();
        for _ in 0..7_000 {
            machine.pass(1);
            assert_eq!(time.follow(Some(0), |_| ()), None);
            let now = time.now_ms();
            assert!((last..=last + 2).contains(&now), "{off}: {last}, then {now}");
            last = now;
        }
        assert!(last.abs_diff(machine.now_ms()) <= 1, "{off}: {last}");
    }
}

#[test]
fn a_restart_resumes_from_the_saved_time_and_then_corrects_it() {
    let (machine, time) = start();
    time.resume(START - 5);
    assert_eq!(time.now_ms(), START, "the system clock has advanced");
    time.resume(START + DAY);
    assert_eq!(time.now_ms(), START + DAY);
    let events = run(&machine, &time, 20_000);
    assert_eq!(events, [ClockEvent::Apart(-A_DAY), ClockEvent::Stepped(-A_DAY)]);
    assert_eq!(time.now_ms(), START + 20_000);
}

#[test]
fn a_clock_set_to_the_epoch_is_followed_too() {
    let (machine, time) = start();
    machine.pass(3_600_000);
    machine.set_offset_ms(-machine.true_time_ms().cast_signed());
    run(&machine, &time, 20_000);
    assert_eq!((time.now_ms(), time.monotonic_ms()), (20_000, START + 3_620_000));
}

/// A clock that uses the default `monotonic` method and so has no monotonic reading.
struct Stepping(AtomicU64);

impl Clock for Stepping {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

#[test]
fn a_wall_only_clock_is_followed_forward_at_once_and_backward_after_ten_seconds() {
    let source = Arc::new(Stepping(AtomicU64::new(50)));
    let time = GroupTime::new(Box::new(source.clone()));
    assert_eq!(time.now_ms(), 50);
    source.0.store(DAY, Ordering::SeqCst);
    assert_eq!(time.now_ms(), DAY);
    source.0.store(20, Ordering::SeqCst);
    let mut looks = 0;
    while time.now_ms() == DAY {
        assert_eq!(time.monotonic_ms(), DAY);
        source.0.fetch_add(100, Ordering::SeqCst);
        time.follow(Some(0), |_| ());
        looks += 1;
    }
    assert!((100..=103).contains(&looks), "{looks}");
    assert_eq!((time.now_ms(), time.monotonic_ms()), (source.now_ms(), DAY));
    source.0.fetch_add(10, Ordering::SeqCst);
    assert_eq!(time.monotonic_ms(), DAY + 10);
}

#[test]
fn a_manual_clock_moves_the_time_at_once() {
    let clock = Arc::new(ManualClock::at(1));
    let time = GroupTime::new(Box::new(clock.clone()));
    clock.advance(DAY);
    assert_eq!((time.now_ms(), time.monotonic_ms()), (DAY + 1, DAY + 1));
    assert_eq!((time.follow(Some(0), |_| ()), time.status()), (None, ClockStatus::default()));
}

#[test]
fn a_row_that_had_expired_stays_so_for_a_snapshot_when_the_time_goes_back() {
    let machine = Arc::new(MachineClock::at(START));
    let store = Store::new(StoreConfig::new(Box::new(machine.clone())));
    let copy = store.create(TableId(1), TableOptions::new(Kind::Set)).unwrap();
    let expiry = Expiry::At(START + 5_000);
    let put = Op::Put {
        key: b"k"[..].into(),
        body: b"v"[..].into(),
        expiry,
        when: When::Always,
        over_bytes_only: false,
    };
    store.commit_one(&copy, store.now_ms(), &put).unwrap().1.unwrap();
    let snapshot = store.snapshot(60_000);
    let seen = || {
        let (mut scan, mut rows) = (Scan::all(), 0);
        while let Some(page) = scan.next_page(&store, &copy, Some(&snapshot)).unwrap() {
            rows += page.rows.len();
        }
        (store.get_at(&copy, b"k", &snapshot).unwrap().is_some(), rows)
    };
    assert_eq!(seen(), (true, 1));
    machine.set_offset_ms(-A_DAY);
    let mut events = Vec::new();
    for _ in 0..110 {
        machine.pass(100);
        let due: Vec<_> = (0..copy.shard_count()).flat_map(|at| copy.due(at, store.now_ms(), 9)).collect();
        for row in &due {
            let delete = Op::Delete {
                key: row.key().into(),
                cause: mnemon_store::Cause::Expired,
                version: row.version(),
            };
            store.commit_one(&copy, store.now_ms(), &delete).unwrap().1.unwrap();
        }
        events.extend(store.follow_clock(Some(due.len())));
    }
    assert_eq!(events.last(), Some(&ClockEvent::Stepped(-A_DAY)));
    assert!(store.now_ms() < START);
    assert_eq!(seen(), (false, 0), "it was there again");
    store.maintain_snapshots();
    assert!(snapshot.check().is_ok(), "its deadline is no time of the day");
    machine.pass(60_000);
    store.maintain_snapshots();
    assert!(snapshot.check().is_err());
}
