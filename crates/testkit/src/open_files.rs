//! The limit on open files of a test process.

/// Raises the limit on open files of this process and its children to 16,384 or the hard limit, and returns it.
///
/// Parallel tests share one limit, and macOS allows only 256 files by default. Call it where tests start nodes or
/// servers without a [`scratch_directory`](crate::scratch_directory).
pub fn raise_file_limit() -> u64 {
    rlimit::increase_nofile_limit(16_384).expect("a process may raise its limit to the hard limit")
}
