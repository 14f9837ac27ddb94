//! The memory limit of this process and the amount still free, taken from the machine or from a stricter
//! cgroup.
//!
//! Both values come from Linux. The limits of a systemd service (`MemoryMax`), a container or a pod are
//! cgroup limits (v1 or v2), and every ancestor cgroup also limits the process. The functions return `None`
//! if the system does not provide this information.

use std::path::{Path, PathBuf};

/// The memory of this process at a moment, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessMemory {
    /// The memory limit.
    pub limit: u64,
    /// Memory that is still available. The page cache counts as available.
    pub free: u64,
    /// The resident set size.
    pub held: u64,
}

impl ProcessMemory {
    /// Reads a few small system files, which takes some tens of microseconds.
    #[must_use]
    pub fn read() -> Option<Self> {
        let total = kilobytes_in("/proc/meminfo", "MemTotal:")?;
        let free = kilobytes_in("/proc/meminfo", "MemAvailable:")?;
        let held = held()?;
        let groups = own_groups();
        let bounds = groups.iter().map(|group| (group.limit, group.limit.saturating_sub(group.used)));
        let (limit, free) =
            bounds.fold((total, free), |least, group| (least.0.min(group.0), least.1.min(group.1)));
        Some(Self { limit, free, held })
    }
}

/// Returns the memory limit of this process.
#[must_use]
pub fn limit() -> Option<u64> {
    let total = kilobytes_in("/proc/meminfo", "MemTotal:");
    total.into_iter().chain(own_groups().into_iter().map(|group| group.limit)).min()
}

/// Returns the resident set size of this process.
#[must_use]
pub fn held() -> Option<u64> {
    kilobytes_in("/proc/self/status", "VmRSS:")
}

/// Reads the field `name`, given in kilobytes, from a Linux `/proc` file and returns it in bytes.
#[must_use]
pub fn kilobytes_in(file: &str, name: &str) -> Option<u64> {
    let text = read_system_file(file)?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// Reads a system file. Returns `None` in a simulation, which must not depend on the real machine.
fn read_system_file(file: &str) -> Option<String> {
    if mnemon_platform::is_simulated() { None } else { std::fs::read_to_string(file).ok() }
}

/// A control group with a limit.
#[derive(Debug, PartialEq)]
struct Group {
    limit: u64,
    /// Usage excluding the page cache.
    used: u64,
}

/// The file and field names of one cgroup version.
struct Names {
    limit: &'static str,
    used: &'static str,
    /// The page cache fields in `memory.stat`.
    files: [&'static str; 2],
}

const VERSION_1: Names = Names {
    limit: "memory.limit_in_bytes",
    used: "memory.usage_in_bytes",
    files: ["total_inactive_file ", "total_active_file "],
};
const VERSION_2: Names =
    Names { limit: "memory.max", used: "memory.current", files: ["inactive_file ", "active_file "] };

fn own_groups() -> Vec<Group> {
    let own = read_system_file("/proc/self/cgroup").unwrap_or_default();
    groups(Path::new("/sys/fs/cgroup"), &own)
}

/// Returns the cgroups that limit a process: the one listed in `/proc/self/cgroup` and its ancestors. In a
/// container, the process's own cgroup is the root, regardless of its name on the host.
fn groups(root: &Path, own: &str) -> Vec<Group> {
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

/// Returns `None` for a cgroup without a limit, whose file contains `max` or is missing.
fn group(directory: &Path, names: &Names) -> Option<Group> {
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).ok();
    let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
    let limit = number(names.limit)?;
    let stat = read("memory.stat").unwrap_or_default();
    let of = |name: &&str| stat.lines().find_map(|line| line.strip_prefix(*name)?.trim().parse::<u64>().ok());
    let files: u64 = names.files.iter().filter_map(of).sum();
    Some(Group { limit, used: number(names.used).unwrap_or(0).saturating_sub(files) })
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
                "anon 500\nfile 400\ninactive_file 300\nactive_file 100\n",
            ),
            ("other/memory.max", "1\n"),
        ];
        with_files("groups-2", &files, |root| {
            let own = "1:name=systemd:/other\n0::/system.slice/mnemon.service\n";
            let expected = [Group { limit: 2000, used: 500 }, Group { limit: 3000, used: 2500 }];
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
            assert_eq!(groups(root, own), [Group { limit: 4096, used: 3900 }]);
        });
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn process_memory_is_readable_on_linux() {
        let memory = ProcessMemory::read().unwrap();
        assert!(memory.held > 100_000 && memory.held < memory.limit, "{memory:?}");
        assert!(memory.free < memory.limit && Some(memory.limit) == limit(), "{memory:?}");
    }
}
