//! Statistics of this process from the operating system. Each function returns `None` if its value is
//! unavailable.

/// A path under `/proc/self`. A simulated node shares its process with the others, so it has none.
fn own(file: &str) -> Option<String> {
    (!mnemon_platform::is_simulated()).then(|| format!("/proc/self/{file}"))
}

/// CPU time in seconds, in user and system mode together.
pub(crate) fn cpu_seconds() -> Option<f64> {
    /// Linux reports CPU times in hundredths of a second on all current platforms.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string(own("stat")?).ok()?;
    // The second field is the program's name in parentheses and may hold blanks.
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_ascii_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

/// File descriptors in use. O(descriptors).
pub(crate) fn open_files() -> Option<usize> {
    std::fs::read_dir(own("fd")?).ok().map(Iterator::count)
}

/// The limit on open file descriptors.
pub(crate) fn max_files() -> Option<u64> {
    let limits = std::fs::read_to_string(own("limits")?).ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn all_statistics_are_available_on_linux() {
        assert!(cpu_seconds().is_some_and(|seconds| seconds >= 0.0));
        let (open, most) = (open_files().unwrap(), max_files().unwrap());
        assert!(open >= 3 && open as u64 <= most, "{open} of {most}");
    }
}
