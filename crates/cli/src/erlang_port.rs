//! `mnemon erlang-port DIR`: the node that the Erlang module starts for its own VM.
//!
//! The node has no listener, and stops when its standard input ends. Its first frame on standard output is empty once
//! the tables are loaded. Otherwise it is the text of the error.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use mnemon_node::{LogBuffer, Node, SystemMemory};
use tokio::net::unix::pipe;

use crate::arguments::LogFormat;
use crate::error::CliError;
use crate::logging;
use crate::signals::Signals;

/// People do not run this command, so the help does not list it.
pub(crate) const COMMAND: &str = "erlang-port";
/// The application's directory may also have Mnesia's files, so the node uses this one inside it.
const DATA: &str = "mnemon";
/// How long the node of a VM that has just ended may take to stop.
const PREDECESSOR_STOPS_WITHIN: Duration = Duration::from_secs(10);

/// Runs a node until the VM closes the port.
pub(crate) fn run(directory: &Path) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        // A service manager signals all processes of a service. The node must outlast the application's shutdown.
        let _ignored = Signals::new()?;
        let started = start(directory).await;
        report(&started.as_ref().err().map(ToString::to_string).unwrap_or_default())?;
        let (node, _lock) = started?;
        let result = serve(&node).await;
        node.shutdown().await;
        result
    });
    // Dropping the runtime would wait for the threads that a stalled disk blocks.
    std::mem::forget(runtime);
    result
}

async fn start(directory: &Path) -> Result<(Node, File), CliError> {
    logging::start(Some("warn"), LogFormat::Human, &LogBuffer::new())?;
    let lock = lock(directory).map_err(CliError::io(format!("use {}", directory.display())))?;
    let node = Node::builder().data(directory.join(DATA));
    let node = node.memory_gauge(SystemMemory(mnemon_allocator::release_freed_memory));
    Ok((node.start().await?, lock))
}

/// Waits until no other node uses the directory.
fn lock(directory: &Path) -> io::Result<File> {
    fs::create_dir_all(directory)?;
    let (file, (sender, locked)) = (File::open(directory)?, mpsc::channel());
    thread::spawn(move || sender.send(file.lock().map(|()| file)));
    let in_use =
        |_| io::Error::other("another Erlang VM is using it; stop that VM, or change the setting dir");
    locked.recv_timeout(PREDECESSOR_STOPS_WITHIN).map_err(in_use)?
}

fn report(error: &str) -> io::Result<()> {
    let length = u32::try_from(error.len()).map_err(io::Error::other)?;
    let mut output = io::stdout().lock();
    output.write_all(&[&length.to_be_bytes(), error.as_bytes()].concat())?;
    output.flush()
}

async fn serve(node: &Node) -> Result<(), CliError> {
    let input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let output = pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)?;
    tokio::select! {
        served = mnemon_erlang::serve_port(node.catalog().clone(), input, output) => Ok(served?),
        cause = node.failed() => Err(CliError::Failed(cause)),
    }
}
