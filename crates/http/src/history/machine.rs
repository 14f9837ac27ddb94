//! Machine statistics from the operating system, where available.

use std::path::Path;

/// A snapshot of the machine's statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Machine {
    /// Busy and total CPU time, in the same unit.
    pub(crate) processors: Option<(f64, f64)>,
    /// Used and total memory in bytes.
    pub(crate) memory: Option<(f64, f64)>,
    /// Used and total bytes on the file system of the data directory.
    pub(crate) disc: Option<(f64, f64)>,
}

impl Machine {
    /// Reads the statistics. `directory` is the node's data directory. A simulated node has none, because the load
    /// of the real machine would raise alarms that no seed can replay.
    pub(crate) fn read(directory: Option<&str>) -> Self {
        if mnemon_platform::is_simulated() {
            return Self::default();
        }
        let read = |path: &str| std::fs::read_to_string(path).ok();
        Self {
            processors: read("/proc/stat").as_deref().and_then(processors),
            memory: read("/proc/meminfo").as_deref().and_then(memory),
            disc: directory.and_then(|path| disc(Path::new(path))),
        }
    }
}

/// Parses the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal. The
/// remaining fields are included in user and nice.
fn processors(stat: &str) -> Option<(f64, f64)> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let times: Vec<f64> = line.split_ascii_whitespace().take(8).map_while(|time| time.parse().ok()).collect();
    let idle = times.get(3)? + times.get(4)?;
    let all: f64 = times.iter().sum();
    Some((all - idle, all))
}

fn memory(info: &str) -> Option<(f64, f64)> {
    let kilobytes = |name: &str| -> Option<f64> {
        let line = info.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix("kB")?.trim().parse().ok()
    };
    let (all, free) = (kilobytes("MemTotal:")?, kilobytes("MemAvailable:")?);
    Some(((all - free) * 1024.0, all * 1024.0))
}

fn disc(path: &Path) -> Option<(f64, f64)> {
    let found = rustix::fs::statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks as f64 * found.f_frsize as f64;
    // As in `df`, blocks reserved for root count as neither free nor used.
    let used = bytes(found.f_blocks.saturating_sub(found.f_bfree));
    Some((used, used + bytes(found.f_bavail)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_processors_and_free_memory_are_not_in_use() {
        assert_eq!(processors("cpu  10 1 5 80 4 0 0 0 7 7\ncpu0 1 1"), Some((16.0, 100.0)));
        assert_eq!(processors("intr 5"), None);
        let info = "MemTotal:  100 kB\nMemFree: 10 kB\nMemAvailable:   40 kB\n";
        assert_eq!(memory(info), Some((60.0 * 1024.0, 100.0 * 1024.0)));
        let (used, all) = disc(Path::new("/")).expect("a root directory");
        assert!(used >= 0.0 && used <= all);
        assert!(disc(Path::new("/no/such/directory")).is_none());
    }
}
