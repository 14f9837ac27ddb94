//! The memory limits of Linux's control groups, versions 1 and 2.
//!
//! These are the limits of a systemd service, a container or a pod. Every ancestor cgroup also limits the process.
//! `sysinfo` is not used here, because it ignores `memory.high`.

use std::path::{Path, PathBuf};

use super::MemoryUsage;

/// The file and field names of one cgroup version.
struct Names {
    /// The lowest of these applies.
    limits: &'static [&'static str],
    used: &'static str,
    /// The fields of `memory.stat` for the page cache and the kernel's other caches.
    files: &'static [&'static str],
    /// The fields for the anonymous pages that are charged, and for those that are in use.
    anonymous: [[&'static str; 2]; 2],
}

const VERSION_1: Names = Names {
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    files: &["total_inactive_file ", "total_active_file "],
    anonymous: [["total_inactive_anon ", "total_active_anon "], ["total_rss ", "total_shmem "]],
};
const VERSION_2: Names = Names {
    // Above `memory.high`, the kernel throttles the process until it barely runs.
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    files: &["inactive_file ", "active_file ", "slab_reclaimable "],
    anonymous: [["inactive_anon ", "active_anon "], ["anon ", "shmem "]],
};

/// The cgroups that limit this process. Systems other than Linux have none.
pub(super) fn own_groups() -> Vec<MemoryUsage> {
    let own = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    groups(Path::new("/sys/fs/cgroup"), &own)
}

/// Returns the cgroups that limit a process: the one listed in `/proc/self/cgroup` and its ancestors. In a
/// container, the process's own cgroup is the root, regardless of its name on the host.
fn groups(root: &Path, own: &str) -> Vec<MemoryUsage> {
    let mut found = Vec::new();
    for line in own.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        let (names, root): (Names, PathBuf) = match controllers {
            "" => (VERSION_2, root.to_owned()),
            of if of.split(',').any(|name| name == "memory") => (VERSION_1, root.join("memory")),
            _ => continue,
        };
        let own = root.join(path.trim_start_matches('/'));
        let around = own.ancestors().take_while(|directory| directory.starts_with(&root));
        found.extend(around.filter_map(|directory| group(directory, &names)));
    }
    found
}

/// Returns `None` for a cgroup without a limit, whose files contain `max` or are missing.
fn group(directory: &Path, names: &Names) -> Option<MemoryUsage> {
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).ok();
    let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
    let limit = names.limits.iter().filter_map(|name| number(name)).min()?;
    let stat = read("memory.stat").unwrap_or_default();
    let of = |name: &&str| stat.lines().find_map(|line| line.strip_prefix(*name)?.trim().parse::<u64>().ok());
    let sum = |names: &[&str]| names.iter().filter_map(of).sum::<u64>();
    // The freed parts of huge pages stay charged until the kernel needs them.
    let [charged, in_use] = names.anonymous.map(|names| sum(&names));
    let reclaimable = sum(names.files) + charged.saturating_sub(in_use);
    Some(MemoryUsage { limit, used: number(names.used).unwrap_or(0).saturating_sub(reclaimable) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `look` on a temporary directory that contains these files.
    fn with_files(name: &str, files: &[(&str, &str)], look: impl FnOnce(&Path)) {
        let root = std::env::temp_dir().join(format!("mnemon-{name}-{}", std::process::id()));
        for (path, text) in files {
            let file = root.join(path);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        look(&root);
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn every_ancestor_cgroup_limits_a_service() {
        let files = [
            ("memory.max", "max\n"),
            ("system.slice/memory.max", "3000\n"),
            ("system.slice/memory.current", "2500\n"),
            ("system.slice/mnemon.service/memory.max", "2000\n"),
            ("system.slice/mnemon.service/memory.current", "900\n"),
            (
                "system.slice/mnemon.service/memory.stat",
                "anon 500\nfile 380\ninactive_file 300\nactive_file 80\nslab_reclaimable 20\n",
            ),
            ("other/memory.max", "1\n"),
        ];
        with_files("groups-2", &files, |root| {
            let own = "1:name=systemd:/other\n0::/system.slice/mnemon.service\n";
            let expected = [MemoryUsage { limit: 2000, used: 500 }, MemoryUsage { limit: 3000, used: 2500 }];
            assert_eq!(groups(root, own), expected);
            assert_eq!(groups(root, "0::/\n"), []);
        });
    }

    #[test]
    fn a_container_finds_its_limit_in_groups_of_version_1() {
        let files = [
            ("memory/memory.limit_in_bytes", "4096\n"),
            ("memory/memory.usage_in_bytes", "4000\n"),
            ("memory/memory.stat", "inactive_file 1\ntotal_inactive_file 96\ntotal_active_file 4\n"),
        ];
        with_files("groups-1", &files, |root| {
            let own = "5:cpu,cpuacct:/docker/abc\n4:hugetlb,memory:/docker/abc\n0::/docker/abc\n";
            assert_eq!(groups(root, own), [MemoryUsage { limit: 4096, used: 3900 }]);
        });
    }

    #[test]
    fn the_freed_parts_of_huge_pages_are_not_in_use() {
        let stat = "anon 500\nshmem 100\ninactive_anon 700\nactive_anon 100\n";
        let files = [("memory.max", "1000"), ("memory.current", "850"), ("memory.stat", stat)];
        with_files("groups-huge", &files, |root| {
            assert_eq!(groups(root, "0::/\n"), [MemoryUsage { limit: 1000, used: 650 }]);
        });
    }

    #[test]
    fn the_lower_of_memory_high_and_memory_max_is_the_limit() {
        for (high, max, limit) in [("1000", "max", 1000), ("1000", "2000", 1000), ("max", "2000", 2000)] {
            let files = [("memory.high", high), ("memory.max", max), ("memory.current", "700")];
            with_files("groups-high", &files, |root| {
                assert_eq!(
                    groups(
                        root, "0::/
"
                    ),
                    [MemoryUsage { limit, used: 700 }]
                );
            });
        }
    }
}
