//! Time series at four resolutions, each in a ring buffer. The finest ring is filled while a client is
//! watching and the next once per minute. Each remaining ring is downsampled from the previous one.
//!
//! Invariants: memory is bounded by the sizes below. Rows are stored in arrival order and returned in time
//! order, so a clock change neither loses nor corrupts data.

use std::collections::VecDeque;

const MINUTE_MS: u64 = 60_000;

/// The step and the capacity of each ring. They span 10 minutes, 1 hour, 1 day and 7 days.
const SIZES: [(u64, usize); 4] = [(5_000, 120), (MINUTE_MS, 60), (5 * MINUTE_MS, 288), (15 * MINUTE_MS, 672)];
/// The total capacity of all rings.
pub(super) const ROWS_MAX: usize = SIZES[0].1 + SIZES[1].1 + SIZES[2].1 + SIZES[3].1;
/// The rings that are persisted.
const PERSISTED: std::ops::Range<usize> = 1..4;

/// The values of all series at one moment; NaN where there is none.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) time_ms: u64,
    pub(super) values: Box<[f32]>,
}

/// A ring buffer of rows at one resolution.
#[derive(Debug)]
pub(super) struct Tier {
    pub(super) step_ms: u64,
    capacity: usize,
    rows: VecDeque<Row>,
}

impl Tier {
    pub(super) fn rows(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.rows.iter()
    }

    pub(super) fn push(&mut self, row: Row) {
        if self.rows.len() == self.capacity {
            self.rows.pop_front();
        }
        self.rows.push_back(row);
    }

    fn last_ms(&self) -> Option<u64> {
        self.rows.back().map(|row| row.time_ms)
    }

    fn span_ms(&self) -> u64 {
        self.step_ms * self.capacity as u64
    }
}

/// All rings, the finest first.
#[derive(Debug)]
pub(super) struct Tiers([Tier; 4]);

/// The result of a range query.
#[derive(Debug)]
pub(super) struct Points<'t> {
    /// The step of most points. The most recent points may have a finer step.
    pub(super) step_ms: u64,
    /// Ordered by time. `None` marks a gap.
    pub(super) points: Vec<(u64, Option<&'t Row>)>,
}

impl Tiers {
    pub(super) fn new() -> Self {
        Self(SIZES.map(|(step_ms, capacity)| Tier { step_ms, capacity, rows: VecDeque::new() }))
    }

    /// The rings that are persisted.
    pub(super) fn persisted(&self) -> &[Tier] {
        self.0.get(PERSISTED).unwrap_or_default()
    }

    /// The persisted ring with this step.
    pub(super) fn persisted_with_step(&mut self, step_ms: u64) -> Option<&mut Tier> {
        self.0.get_mut(PERSISTED)?.iter_mut().find(|tier| tier.step_ms == step_ms)
    }

    /// Whether the finest ring has no row yet for the step that contains `time_ms`.
    pub(super) fn is_live_due(&self, time_ms: u64) -> bool {
        let [live, ..] = &self.0;
        live.last_ms().is_none_or(|last| last / live.step_ms != time_ms / live.step_ms)
    }

    /// The end time of the last completed minute, unless it already has a row.
    pub(super) fn next_minute(&self, time_ms: u64) -> Option<u64> {
        let [_, minutes, ..] = &self.0;
        let ended = time_ms - time_ms % MINUTE_MS;
        let is_known = |last: u64| last - last % MINUTE_MS == ended;
        (!minutes.last_ms().is_some_and(is_known)).then_some(ended)
    }

    pub(super) fn push_live(&mut self, row: Row) {
        let [live, ..] = &mut self.0;
        live.push(row);
    }

    /// Adds a minute's row and downsamples the steps that it completes. `is_highest` selects, per value, the
    /// maximum instead of the mean. Returns whether a coarser ring gained a row.
    pub(super) fn push_minute(&mut self, row: Row, is_highest: &dyn Fn(usize) -> bool) -> bool {
        let [_, minutes, fives, quarters] = &mut self.0;
        minutes.push(row);
        let has_grown = downsample(minutes, fives, is_highest);
        if has_grown {
            downsample(fives, quarters, is_highest);
        }
        has_grown
    }

    /// Erases the values at the indices `at` in all rows. Called when those indices are reassigned to another
    /// table.
    pub(super) fn clear(&mut self, at: std::ops::Range<usize>) {
        for row in self.0.iter_mut().flat_map(|tier| &mut tier.rows) {
            row.values.get_mut(at.clone()).unwrap_or_default().fill(f32::NAN);
        }
    }

    /// Whether any row has a value at one of the indices `at`.
    pub(super) fn has_any(&self, at: &std::ops::Range<usize>) -> bool {
        let mut rows = self.0.iter().flat_map(|tier| &tier.rows);
        rows.any(|row| row.values.get(at.clone()).unwrap_or_default().iter().any(|value| !value.is_nan()))
    }

    /// The points in a time range, from the finest ring that reaches back far enough. Finer rings supply the
    /// most recent points, and the minute ring fills periods without live samples.
    pub(super) fn points(&self, from_ms: u64, to_ms: u64, now_ms: u64) -> Points<'_> {
        let reach_ms = now_ms.saturating_sub(from_ms);
        let chosen = self.0.iter().position(|tier| reach_ms <= tier.span_ms()).unwrap_or(self.0.len() - 1);
        let (finer, rest) = self.0.split_at(chosen);
        let [main, coarser @ ..] = rest else { return Points { step_ms: MINUTE_MS, points: Vec::new() } };
        let mut rows: Vec<&Row> = main.rows().filter(|row| row.time_ms <= now_ms).collect();
        for tier in finer.iter().rev() {
            let known_ms = rows.iter().map(|row| row.time_ms).max().unwrap_or(0);
            rows.extend(tier.rows().filter(|row| row.time_ms > known_ms && row.time_ms <= now_ms));
        }
        if let (0, [minutes, ..]) = (chosen, coarser) {
            let live: Vec<u64> = rows.iter().map(|row| row.time_ms).collect();
            let is_live = |row: &Row| {
                let minute = row.time_ms.saturating_sub(MINUTE_MS) + 1..=row.time_ms;
                live.iter().any(|time_ms| minute.contains(time_ms))
            };
            rows.extend(minutes.rows().filter(|row| !is_live(row)));
        }
        rows.retain(|row| (from_ms..=to_ms).contains(&row.time_ms));
        rows.sort_by_key(|row| row.time_ms);
        // Setting the clock back can produce two rows with the same time. The later row wins.
        let mut points: Vec<(u64, Option<&Row>)> = Vec::with_capacity(rows.len());
        let longest_ms = 2 * main.step_ms.max(MINUTE_MS);
        for row in rows {
            match points.last_mut() {
                Some((time_ms, last)) if *time_ms == row.time_ms => {
                    *last = Some(row);
                    continue;
                }
                Some((time_ms, _)) if row.time_ms - *time_ms > longest_ms => {
                    let gap_ms = *time_ms + main.step_ms;
                    points.push((gap_ms, None));
                }
                _ => {}
            }
            points.push((row.time_ms, Some(row)));
        }
        Points { step_ms: main.step_ms, points }
    }
}

/// Downsamples `fine` into `coarse` after a row was added to `fine`. Up to two coarse intervals are now
/// complete: the previous row's interval, if the new row lies in a different one, and the new row's interval,
/// if the row is exactly at its end. Returns whether `coarse` gained a row.
fn downsample(fine: &Tier, coarse: &mut Tier, is_highest: &dyn Fn(usize) -> bool) -> bool {
    let end_of = |time_ms: u64| time_ms.div_ceil(coarse.step_ms) * coarse.step_ms;
    let mut latest = fine.rows.iter().rev().map(|row| row.time_ms);
    let (Some(last), before) = (latest.next(), latest.next()) else { return false };
    let passed = before.map(end_of).filter(|end| *end != end_of(last));
    let complete = (end_of(last) == last).then_some(last);
    let mut has_grown = false;
    for end in passed.into_iter().chain(complete) {
        if coarse.last_ms() == Some(end) {
            continue;
        }
        let from = end.saturating_sub(coarse.step_ms);
        let parts: Vec<&Row> = fine.rows().filter(|row| row.time_ms > from && row.time_ms <= end).collect();
        if let Some(values) = combine(&parts, is_highest) {
            coarse.push(Row { time_ms: end, values });
            has_grown = true;
        }
    }
    has_grown
}

/// Combines several rows into one, ignoring missing values.
fn combine(rows: &[&Row], is_highest: &dyn Fn(usize) -> bool) -> Option<Box<[f32]>> {
    let width = rows.iter().map(|row| row.values.len()).max()?;
    let combined = (0..width).map(|at| {
        let known = rows.iter().filter_map(|row| row.values.get(at).filter(|value| !value.is_nan()));
        if is_highest(at) {
            return known.copied().fold(f32::NAN, f32::max);
        }
        // Sum in `f64`, because a sum of large byte counts would lose precision in `f32`.
        let (sum, count) =
            known.fold((0.0, 0.0), |(sum, count), value| (sum + f64::from(*value), count + 1.0));
        (sum / count) as f32
    });
    Some(combined.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The start of an hour in 2026.
    const START_MS: u64 = 1_767_225_600_000;
    const HOUR_MS: u64 = 60 * MINUTE_MS;

    fn row(time_ms: u64, value: f32) -> Row {
        Row { time_ms, values: Box::new([value, value]) }
    }

    /// Adds a minute's row. Its second column is downsampled by maximum instead of mean.
    fn push(tiers: &mut Tiers, time_ms: u64, value: f32) {
        tiers.push_minute(row(time_ms, value), &|at| at == 1);
    }

    fn points_between(tiers: &Tiers, from_ms: u64, now_ms: u64) -> Vec<(u64, Option<f32>)> {
        let points = tiers.points(from_ms, now_ms, now_ms).points;
        let first = |row: &Row| row.values.first().copied();
        points.into_iter().map(|(time_ms, row)| (time_ms, row.and_then(first))).collect()
    }

    #[test]
    fn minutes_become_steps_of_five_and_fifteen() {
        let mut tiers = Tiers::new();
        for minute in 1..=15 {
            push(
                &mut tiers,
                START_MS + minute * MINUTE_MS,
                if minute == 7 { f32::NAN } else { minute as f32 },
            );
        }
        let [_, minutes, fives, quarters] = &tiers.0;
        assert_eq!(minutes.rows().len(), 15);
        let values = |tier: &Tier| -> Vec<(u64, Vec<f32>)> {
            tier.rows().map(|row| ((row.time_ms - START_MS) / MINUTE_MS, row.values.to_vec())).collect()
        };
        assert_eq!(
            values(fives),
            [(5, vec![3.0, 5.0]), (10, vec![8.25, 10.0]), (15, vec![13.0, 15.0])],
            "a mean and the highest, of what is known"
        );
        assert_eq!(values(quarters), [(15, vec![8.083_333, 15.0])]);
    }

    #[test]
    fn a_step_whose_last_minute_is_missing_is_complete_with_the_next_one() {
        let mut tiers = Tiers::new();
        push(&mut tiers, START_MS + MINUTE_MS, 1.0);
        push(&mut tiers, START_MS + 3 * MINUTE_MS, 3.0);
        push(&mut tiers, START_MS + 62 * MINUTE_MS, 9.0);
        let [_, _, fives, _] = &tiers.0;
        let fives: Vec<u64> = fives.rows().map(|row| row.time_ms).collect();
        assert_eq!(fives, [START_MS + 5 * MINUTE_MS]);
    }

    #[test]
    fn each_ring_keeps_its_number_of_rows() {
        let mut tiers = Tiers::new();
        for minute in 1..=10 * 24 * 60 {
            push(&mut tiers, START_MS + minute * MINUTE_MS, 1.0);
            tiers.push_live(row(START_MS + minute * MINUTE_MS, 1.0));
        }
        let sizes: Vec<usize> = tiers.0.iter().map(|tier| tier.rows().len()).collect();
        assert_eq!(sizes, SIZES.map(|(_, capacity)| capacity));
        let now_ms = START_MS + 10 * 24 * HOUR_MS;
        for (back_ms, step_ms) in [
            (10 * MINUTE_MS, 5_000),
            (HOUR_MS, MINUTE_MS),
            (24 * HOUR_MS, 5 * MINUTE_MS),
            (99 * 24 * HOUR_MS, 15 * MINUTE_MS),
        ] {
            let found = tiers.points(now_ms - back_ms, now_ms, now_ms);
            assert_eq!(found.step_ms, step_ms);
            assert!(found.points.iter().all(|(_, row)| row.is_some()), "no gap");
            assert_eq!(found.points.last().map(|(time_ms, _)| *time_ms), Some(now_ms));
        }
    }

    #[test]
    fn the_latest_minutes_complete_a_coarser_step() {
        let mut tiers = Tiers::new();
        for minute in 1..=12 {
            push(&mut tiers, START_MS + minute * MINUTE_MS, minute as f32);
        }
        let now_ms = START_MS + 12 * MINUTE_MS;
        let minutes: Vec<u64> = points_between(&tiers, now_ms - 2 * HOUR_MS, now_ms)
            .into_iter()
            .map(|(time_ms, _)| (time_ms - START_MS) / MINUTE_MS)
            .collect();
        assert_eq!(minutes, [5, 10, 11, 12]);
    }

    #[test]
    fn minute_rows_fill_periods_without_live_samples() {
        let mut tiers = Tiers::new();
        for minute in 1..=5 {
            push(&mut tiers, START_MS + minute * MINUTE_MS, minute as f32);
        }
        let now_ms = START_MS + 5 * MINUTE_MS + 5_000;
        tiers.push_live(row(now_ms - 5_000, 5.5));
        tiers.push_live(row(now_ms, 6.0));
        let values: Vec<Option<f32>> =
            points_between(&tiers, START_MS, now_ms).into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, [Some(1.0), Some(2.0), Some(3.0), Some(4.0), Some(5.5), Some(6.0)]);
    }

    #[test]
    fn time_without_a_row_is_a_gap_and_a_clock_that_is_set_keeps_the_order() {
        let mut tiers = Tiers::new();
        push(&mut tiers, START_MS, 1.0);
        push(&mut tiers, START_MS + 10 * MINUTE_MS, 2.0);
        let now_ms = START_MS + 11 * MINUTE_MS;
        let gap = (START_MS + MINUTE_MS, None);
        let last = (START_MS + 10 * MINUTE_MS, Some(2.0));
        assert_eq!(points_between(&tiers, START_MS, now_ms), [(START_MS, Some(1.0)), gap, last]);
        // The clock jumps an hour ahead, then returns.
        push(&mut tiers, START_MS + HOUR_MS, 3.0);
        push(&mut tiers, START_MS + 10 * MINUTE_MS, 4.0);
        push(&mut tiers, START_MS + 11 * MINUTE_MS, 5.0);
        let after = [(START_MS, Some(1.0)), gap, (last.0, Some(4.0)), (now_ms, Some(5.0))];
        assert_eq!(points_between(&tiers, START_MS, now_ms), after);
    }
}
