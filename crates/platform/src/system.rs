//! The resources of this process, as the operating system reports them.
//!
//! Each function returns `None` if its value is unavailable. A simulated node has no values, because it shares its
//! process with other nodes, and its run must not depend on the real machine.

mod cgroup;
mod run_queue;

use std::sync::LazyLock;
use std::time::Duration;

use nix::sys::resource::{RLIM_INFINITY, Resource, UsageWho, getrlimit, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};
use parking_lot::{Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};
use sysinfo::{MemoryRefreshKind, Pid, Process, ProcessRefreshKind, ProcessesToUpdate, System};

/// The memory of the machine or of a cgroup, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The amount that can be used.
    pub limit: u64,
    /// The amount in use, excluding the page cache.
    pub used: u64,
}

/// The memory of this process at a moment, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessMemory {
    /// The [memory limit](memory_limit).
    pub limit: u64,
    /// Memory that is still available. The page cache counts as available.
    pub free: u64,
    /// The resident set size.
    pub held: u64,
}

impl ProcessMemory {
    /// Reads the current values, which takes a few system calls.
    #[must_use]
    pub fn read() -> Option<Self> {
        let bounds = memory_bounds()?;
        Some(Self {
            limit: bounds.iter().map(|bound| bound.limit).min()?,
            free: bounds.iter().map(|bound| bound.limit.saturating_sub(bound.used)).min()?,
            held: resident_bytes()?,
        })
    }
}

/// The memory of the whole machine.
#[must_use]
pub fn machine_memory() -> Option<MemoryUsage> {
    let mut system = memory_reader()?;
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    // `available_memory` would not do, because on macOS it includes the pages that programs are using.
    Some(MemoryUsage { limit: system.total_memory(), used: system.used_memory() }).filter(|of| of.limit > 0)
}

/// The machine's memory, or the lowest cgroup limit if that is less.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    memory_bounds()?.iter().map(|bound| bound.limit).min()
}

/// The resident set size.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    own_process(&mut *memory_reader()?).map(Process::memory)
}

/// The CPU time that a process has used.
#[derive(Clone, Copy, Debug)]
pub struct CpuTime {
    /// In user mode.
    pub user_seconds: f64,
    /// In the kernel.
    pub system_seconds: f64,
}

/// The CPU time of all threads.
#[must_use]
pub fn cpu_time() -> Option<CpuTime> {
    let usage = unless_simulated(|| getrusage(UsageWho::RUSAGE_SELF).ok())?;
    let seconds = |time: TimeVal| time.num_microseconds() as f64 / 1e6;
    Some(CpuTime { user_seconds: seconds(usage.user_time()), system_seconds: seconds(usage.system_time()) })
}

/// The CPU time in user mode and in the kernel together.
#[must_use]
pub fn cpu_seconds() -> Option<f64> {
    cpu_time().map(|time| time.user_seconds + time.system_seconds)
}

/// The CPU time of the calling thread.
#[must_use]
pub fn thread_cpu_time() -> Option<Duration> {
    unless_simulated(|| clock_gettime(ClockId::ThreadCPUTime).try_into().ok())
}

/// The time that threads were ready to run but had no CPU, including throttling by a cgroup. Only Linux reports it.
/// O(threads).
#[must_use]
pub fn cpu_wait_seconds() -> Option<f64> {
    unless_simulated(run_queue::waited_seconds)
}

/// The number of file descriptors in use. O(descriptors).
#[must_use]
pub fn open_files() -> Option<usize> {
    // Counting can take milliseconds, so it must not hold the lock of `memory_reader`.
    unless_simulated(|| own_process(&mut System::new().ok()?)?.open_files())
}

/// The limit on open file descriptors.
#[must_use]
pub fn max_files() -> Option<u64> {
    let (soft, _) = unless_simulated(|| getrlimit(Resource::RLIMIT_NOFILE).ok())?;
    (soft != RLIM_INFINITY).then_some(soft)
}

fn unless_simulated<T>(read: impl FnOnce() -> Option<T>) -> Option<T> {
    if crate::is_simulated() { None } else { read() }
}

fn memory_bounds() -> Option<Vec<MemoryUsage>> {
    unless_simulated(|| Some(machine_memory().into_iter().chain(cgroup::own_groups()).collect()))
}

/// Memory is read many times per second, and creating a `System` costs more than refreshing one.
fn memory_reader() -> Option<MutexGuard<'static, System>> {
    static SYSTEM: LazyLock<Option<Mutex<System>>> = LazyLock::new(|| System::new().ok().map(Mutex::new));
    unless_simulated(|| SYSTEM.as_ref().map(Mutex::lock))
}

fn own_process(system: &mut System) -> Option<&Process> {
    let pid = Pid::from_u32(std::process::id());
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, wanted);
    system.process(pid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_system_reports_every_value() {
        let (memory, machine) = (ProcessMemory::read().unwrap(), machine_memory().unwrap());
        assert!(memory.held < memory.limit && memory.free < memory.limit, "{memory:?}");
        assert!(Some(memory.limit) == memory_limit() && memory.limit <= machine.limit, "{memory:?}");
        assert!(cpu_seconds().unwrap() > 0.0);
        let open = open_files().unwrap();
        assert!(open >= 3 && max_files().is_none_or(|most| open as u64 <= most), "{open}");
    }

    #[test]
    fn the_resident_size_follows_an_allocation() {
        let before = resident_bytes().unwrap();
        let block = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(resident_bytes().unwrap() > before + block.len() as u64 / 2);
    }
}
