//! The error message for a write that was split over partitions and applied only in part.

/// The maximum number of parts that a message lists for each result.
const LISTED_MAX: usize = 6;

/// Whether one part of a write was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// It was applied.
    Yes,
    /// It had no effect.
    No,
    /// It may have been applied.
    Unknown,
}

/// Describes which parts of a write were applied, given a label for each. Returns `None` if the write has only
/// one part, or if all parts were applied, or none was. The parts' own replies are then accurate.
#[must_use]
pub fn describe_partial_write(parts: &[(String, Applied)]) -> Option<String> {
    let all_are = |wanted| parts.iter().all(|(_, applied)| *applied == wanted);
    if parts.len() == 1 || all_are(Applied::Yes) || all_are(Applied::No) {
        return None;
    }
    let list = |(wanted, title): (Applied, &str)| {
        let labels = parts.iter().filter(|(_, applied)| *applied == wanted);
        let labels: Vec<&str> = labels.map(|(label, _)| label.as_str()).collect();
        let (listed, rest) = labels.split_at(labels.len().min(LISTED_MAX));
        let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        (!labels.is_empty()).then(|| format!("{title}: {}{more}", listed.join(", ")))
    };
    let titles = [(Applied::No, "not applied"), (Applied::Unknown, "unknown"), (Applied::Yes, "applied")];
    let lists: Vec<String> = titles.into_iter().filter_map(list).collect();
    Some(format!("the write did not complete in all partitions ({})", lists.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::Applied::{No, Unknown, Yes};
    use super::*;

    fn describe(results: &[Applied]) -> Option<String> {
        let parts: Vec<_> = results.iter().enumerate().map(|(part, is)| (format!("p{part}"), *is)).collect();
        describe_partial_write(&parts)
    }

    #[test]
    fn a_split_write_is_rejected_only_if_every_part_is() {
        for uniform in [&[Yes, Yes][..], &[No, No], &[Unknown]] {
            assert_eq!(describe(uniform), None);
        }
        assert!(describe(&[Yes, No]).unwrap().ends_with("(not applied: p1; applied: p0)"));
        assert!(describe(&[No, Unknown]).unwrap().ends_with("(not applied: p0; unknown: p1)"));
        assert!(describe(&[Unknown; 8]).unwrap().ends_with("p5 and 2 more)"));
    }
}
