//! Machine statistics from the operating system, where available.

use std::path::Path;

/// A snapshot of the machine's statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Machine {
    /// Busy and total CPU time, in the same unit. Only Linux reports them.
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
        Self {
            processors: std::fs::read_to_string("/proc/stat").ok().as_deref().and_then(processors),
            memory: mnemon_platform::system::machine_memory().map(|of| (of.used as f64, of.limit as f64)),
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
    fn idle_processors_and_free_blocks_are_not_in_use() {
        assert_eq!(processors("cpu  10 1 5 80 4 0 0 0 7 7\ncpu0 1 1"), Some((16.0, 100.0)));
        assert_eq!(processors("intr 5"), None);
        let (used, all) = disc(Path::new("/")).expect("a root directory");
        assert!(used >= 0.0 && used <= all);
        assert!(disc(Path::new("/no/such/directory")).is_none());
    }
}
