//! Private Redis and Postgres servers for a test. If one is not installed, its constructor prints a notice
//! and returns `None`, or fails if `MNEMON_REQUIRE_PEERS` is set.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mnemon_testkit::free_address;

/// The user that Postgres runs as, because it refuses to run as root.
const NOBODY: u32 = 65_534;

fn is_missing(what: &str) {
    let is_required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
    assert!(!is_required, "{what} is not installed and MNEMON_REQUIRE_PEERS is set");
    #[expect(clippy::print_stderr, reason = "a test that is skipped says so")]
    {
        eprintln!("skipped: {what} is not installed");
    }
}

/// A child process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) struct Redis {
    port: u16,
    process: Option<Process>,
}

impl Redis {
    pub(crate) fn start() -> Option<Self> {
        let mut redis = Self { port: free_address().port(), process: None };
        redis.restart().then_some(redis)
    }

    pub(crate) fn restart(&mut self) -> bool {
        self.process = None;
        let port = self.port.to_string();
        let arguments = ["--port", &port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
        let started = Command::new("redis-server").args(arguments).stdout(Stdio::null()).spawn();
        self.process = started.ok().map(Process);
        if self.process.is_none() {
            is_missing("redis-server");
        }
        self.process.is_some()
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Publishes a message and returns the number of subscribers that received it.
    pub(crate) fn publish(&self, channel: &str, message: &str) -> usize {
        let client = redis::Client::open(self.url()).unwrap();
        let mut connection = client.get_connection().unwrap();
        redis::cmd("PUBLISH").arg(channel).arg(message).query(&mut connection).unwrap()
    }
}

pub(crate) struct Postgres {
    port: u16,
    place: PathBuf,
    process: Option<Process>,
}

/// Finds a Postgres program. Debian installs them in a versioned directory.
fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let versions = versions.map(|version| version.path().join("bin"));
    std::env::split_paths(&path).chain(versions).map(|place| place.join(name)).find(|file| file.is_file())
}

/// Builds a command that runs the program as a non-root user.
fn unprivileged(program: &Path, place: &Path) -> Command {
    let mut command = Command::new(program);
    // That user may be unable to read the test directory.
    command.current_dir(place).stdout(Stdio::null()).stderr(Stdio::null());
    if std::fs::metadata("/proc/self").is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0) {
        command.uid(NOBODY).gid(NOBODY);
        chown(place, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    command
}

impl Postgres {
    pub(crate) async fn start() -> Option<Self> {
        let Some((initdb, postgres)) = program("initdb").zip(program("postgres")) else {
            is_missing("postgres");
            return None;
        };
        let (port, place) = (free_address().port(), std::env::temp_dir());
        let place = place.join(format!("mnemon-postgres-{}-{port}", std::process::id()));
        std::fs::create_dir(&place).unwrap();
        let data = place.join("data");
        let mut made = unprivileged(&initdb, &place);
        made.args([
            "--username=postgres",
            "--auth=trust",
            "--encoding=UTF8",
            "--locale=C",
            "--no-sync",
            "-D",
        ]);
        assert!(made.arg(&data).status().unwrap().success(), "initdb fails");
        let mut server = unprivileged(&postgres, &place);
        server.arg("-D").arg(&data).args(["-F", "-h", "127.0.0.1", "-k", "", "-p", &port.to_string()]);
        let log = place.join("log");
        server.stderr(std::fs::File::create(&log).unwrap());
        let process = Some(Process(server.spawn().unwrap()));
        let server = Self { port, place, process };
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        let mut again = tokio::time::interval(Duration::from_millis(20));
        while server.connect().await.is_err() {
            assert!(
                tokio::time::Instant::now() < deadline,
                "Postgres does not start: {:?}",
                std::fs::read_to_string(&log)
            );
            again.tick().await;
        }
        Some(server)
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    async fn connect(&self) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
        let (client, connection) = tokio_postgres::connect(&self.url(), tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    pub(crate) async fn run(&self, statements: &str) {
        self.connect().await.unwrap().batch_execute(statements).await.unwrap();
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if let Some(process) = &self.process {
            // Postgres stops its child processes only if it receives a shutdown signal.
            let id = process.0.id().to_string();
            drop(Command::new("kill").args(["-QUIT", &id]).status());
        }
        if let Some(mut process) = self.process.take() {
            drop(process.0.wait());
        }
        drop(std::fs::remove_dir_all(&self.place));
    }
}
