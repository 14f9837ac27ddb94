//! External programs: locating them, building their command lines, and running them with a deadline.

use std::env;
use std::ffi::OsStr;
use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::clock::Deadline;
use crate::error::{Error, tail};
use crate::scratch::Scratch;

/// A program and its arguments. It is displayed in shell syntax, so that a reader can repeat a measurement.
#[derive(Clone, Debug)]
pub(crate) struct CommandLine {
    program: PathBuf,
    arguments: Vec<String>,
}

impl CommandLine {
    /// Creates the command line that runs `program` with `arguments`.
    pub(crate) fn new(
        program: impl Into<PathBuf>,
        arguments: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self { program: program.into(), arguments: arguments.into_iter().map(Into::into).collect() }
    }

    /// Starts the program in `directory`, with stdout and stderr redirected to the file `log`.
    ///
    /// # Errors
    /// Fails if the log cannot be created or the program cannot be started.
    pub(crate) fn spawn(&self, directory: &Path, log: &Path) -> Result<Child, Error> {
        let failed = |source| Error::File { what: "cannot create", path: log.to_owned(), source };
        let output = File::create(log).map_err(failed)?;
        let errors = output.try_clone().map_err(failed)?;
        Command::new(&self.program)
            .args(&self.arguments)
            .current_dir(directory)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .spawn()
            .map_err(|source| Error::Spawn { command: self.to_string(), source })
    }

    /// Runs the program to completion in a scratch directory and returns its combined stdout and stderr.
    /// Kills it after `limit`.
    ///
    /// # Errors
    /// Fails if the program cannot be started, fails, or times out.
    pub(crate) fn run(&self, limit: Duration) -> Result<String, Error> {
        self.run_in(&Scratch::new("run")?, limit)
    }

    /// Like [`run`](Self::run), but in `scratch`.
    ///
    /// # Errors
    /// Fails if the program cannot be started, fails, or times out.
    pub(crate) fn run_in(&self, scratch: &Scratch, limit: Duration) -> Result<String, Error> {
        let log = scratch.path().join("output");
        let mut child = Running(self.spawn(scratch.path(), &log)?);
        let waiting = |source| Error::Spawn { command: self.to_string(), source };
        let deadline = Deadline::after(limit);
        let ended = deadline.wait_for(|| child.0.try_wait().map_err(waiting))?;
        let output = fs::read(&log).unwrap_or_default();
        match ended {
            Some(status) if status.success() => Ok(String::from_utf8_lossy(&output).into_owned()),
            Some(status) => Err(Error::Failed { command: self.to_string(), status, output: tail(&output) }),
            None => Err(Error::Timeout {
                command: self.to_string(),
                awaited: "done",
                limit_ms: deadline.limit().as_millis(),
                output: tail(&output),
            }),
        }
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", quoted(&self.program.to_string_lossy()))?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {}", quoted(argument)))
    }
}

/// Quotes `word` for a POSIX shell.
fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=+,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// A child process that is killed on drop.
#[derive(Debug)]
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The executable file called `name` in `PATH`.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    find_in(env::var_os("PATH")?.as_os_str(), name)
}

fn find_in(search_path: &OsStr, name: &str) -> Option<PathBuf> {
    env::split_paths(search_path).map(|directory| directory.join(name)).find(|path| {
        fs::metadata(path).is_ok_and(|data| data.is_file() && data.permissions().mode() & 0o111 != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_displayed_with_shell_quoting() {
        let command = CommandLine::new("redis-server", ["--save", "", "--x", "it's"]);
        assert_eq!(command.to_string(), r"redis-server --save '' --x 'it'\''s'");
    }

    #[test]
    fn stdout_and_stderr_are_returned() {
        let text =
            CommandLine::new("sh", ["-c", "echo one; echo two >&2"]).run(Duration::from_secs(10)).unwrap();
        assert_eq!(text, "one\ntwo\n");
    }

    #[test]
    fn the_error_of_a_failing_program_includes_its_output() {
        let error =
            CommandLine::new("sh", ["-c", "echo broken; exit 3"]).run(Duration::from_secs(10)).unwrap_err();
        assert!(error.to_string().contains("broken"), "{error}");
        assert!(matches!(error, Error::Failed { status, .. } if status.code() == Some(3)));
    }

    #[test]
    fn a_program_that_times_out_is_killed() {
        let error = CommandLine::new("tail", ["-f", "/dev/null"]).run(Duration::from_millis(50)).unwrap_err();
        assert!(matches!(error, Error::Timeout { awaited: "done", .. }), "{error}");
    }

    #[test]
    fn only_executable_files_are_programs() {
        let scratch = Scratch::new("path").unwrap();
        let file = scratch.write("tool", "#!/bin/sh\n").unwrap();
        assert_eq!(find_in(scratch.path().as_os_str(), "tool"), None);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(find_in(scratch.path().as_os_str(), "tool"), Some(file));
    }
}
