//! Narrows a search for times or decimals in the standard order, which is all that older indexes and nodes know.

use mnemon_term::{Collation, Term, TermRef};

use super::{Comparison, Condition, Test};

/// The most days by which the local dates of one instant differ.
const ZONE_DAYS: i64 = 3;
/// The most trailing zeros with which a decimal is found.
const MAX_ZEROS: usize = 255;

impl Comparison {
    /// A condition in the standard order that every value satisfies which passes `test`, and few others do.
    pub(super) fn envelope(&self, place: u16, test: &Test) -> Option<Condition> {
        if self.decoded.is_some() {
            return None;
        }
        let on = |test| Condition::On(place, test);
        let bounds = |operand: &Term| match self.collation {
            Collation::Time => time_bounds(operand.view(), 0),
            Collation::ZonedTime => time_bounds(operand.view(), ZONE_DAYS),
            Collation::Decimal if !test.is_ordering() => decimal_bounds(operand.view().as_str()?),
            _ => None,
        };
        let around = |operand| {
            let [low, high] = bounds(operand)?;
            Some(Condition::And(vec![on(Test::Ge(low)), on(Test::Le(high))]))
        };
        match test {
            Test::Lt(operand) | Test::Le(operand) => bounds(operand).map(|[_, high]| on(Test::Le(high))),
            Test::Gt(operand) | Test::Ge(operand) => {
                // A year after 9999 has a sign, which sorts before the digits.
                let far_future = Condition::And(vec![on(Test::Ge("+".into())), on(Test::Lt(",".into()))]);
                bounds(operand).map(|[low, _]| Condition::Or(vec![on(Test::Ge(low)), far_future]))
            }
            _ if self.synonyms(test).is_some() => None,
            _ => test.equal_values()?.iter().map(around).collect::<Option<_>>().map(Condition::Or),
        }
    }
}

/// Encloses the times whose dates are within `days` of this one's. The bounds need not be valid dates.
fn time_bounds(time: TermRef<'_>, days: i64) -> Option<[Term; 2]> {
    if let TermRef::Tuple(parts) = time {
        let part = |at| i32::try_from(parts.get(at)?.as_int()?).ok().map(i64::from);
        let bound = |(year, day)| Term::Tuple([year, day, 0, 0, 0, 0, 0, 0, 0].map(Term::from).into());
        return Some(widen(part(0)?, part(1)?, 365, days + 1).map(bound));
    }
    let (date, clock) = time.as_str()?.split_at_checked("2000-01-01".len())?;
    let numbers: Vec<_> = date.split('-').map(|part| part.parse::<i64>().ok()).collect::<Option<_>>()?;
    let [year @ 1_000..9_999, month @ 1..=12, day] = numbers[..] else { return None };
    let days = if clock.contains(['+', '-']) { ZONE_DAYS } else { days };
    let text = |(months, day): (i64, i64)| format!("{:04}-{:02}-{day:02}", months / 12, months % 12 + 1);
    let [low, high] = widen(year * 12 + month - 1, day, 28, days).map(text);
    Some([low.into(), (high + "~").into()])
}

/// Goes back and forth by at least `days` from a day of a month or year, each of which has at least `length` days.
fn widen(period: i64, day: i64, length: i64, days: i64) -> [(i64, i64); 2] {
    [
        if day > days { (period, day - days) } else { (period - 1, length - days) },
        if day + days <= length { (period, day + days) } else { (period + 1, days) },
    ]
}

/// Encloses the texts that differ from this number only in trailing zeros.
fn decimal_bounds(text: &str) -> Option<[Term; 2]> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let stem = format!("{whole}.{}", fraction.trim_end_matches('0'));
    // Zero may have a sign, and very small or large numbers may have an exponent.
    let is_ordinary =
        !text.contains(['e', 'E', '+']) && (1e-5..1e15).contains(&text.parse::<f64>().ok()?.abs());
    is_ordinary.then(|| [stem.trim_end_matches('.').into(), (stem + &"0".repeat(MAX_ZEROS)).into()])
}
