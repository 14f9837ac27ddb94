//! A node of the lab: its process and the requests sent to it.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use mnemon_http::api::{CutOff, Node, Nodes, Placement};
use mnemon_platform::net::ReservedPort;
use mnemon_resp::protocol::Reply;

use crate::client::{Client, Server};
use crate::error::CliError;
use crate::operator::Target;
use crate::shell::as_text;

/// The database that is partitioned.
pub(super) const PARTITIONED: &str = "db1";

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Running,
    Killed,
    Stopped,
    Frozen,
    /// The process has ended by itself, as after its removal from the cluster.
    Exited,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Killed => "killed",
            Self::Stopped => "stopped",
            Self::Frozen => "frozen",
            Self::Exited => "exited",
        })
    }
}

/// A node, and its process while it is running.
pub(super) struct Machine {
    pub(super) number: usize,
    pub(super) state: State,
    /// The nodes that this node is cut off from.
    pub(super) cut_off: Vec<String>,
    pub(super) resp: ReservedPort,
    pub(super) cluster: ReservedPort,
    /// Whether the lab has switched to the partitioned database.
    pub(super) is_partitioned: bool,
    http: ReservedPort,
    data: PathBuf,
    process: Option<Child>,
}

/// The client address of a running node.
pub(super) struct NodeAddress {
    pub(super) number: usize,
    resp: SocketAddr,
    is_partitioned: bool,
}

impl NodeAddress {
    /// Opens a RESP connection.
    pub(super) fn client(&self) -> Result<Client, CliError> {
        let mut client = Client::connect(&Server::at(self.resp.to_string()))?;
        if self.is_partitioned {
            request(&mut client, self.number, &["SELECT", &PARTITIONED[2..]])?;
        }
        Ok(client)
    }
}

/// Sends a command to node `number` and waits for its reply.
fn request(client: &mut Client, number: usize, words: &[&str]) -> Result<Reply, CliError> {
    let reply = client.ask(words);
    reply
        .map_err(|cause| request_failed(client, number, words.first().copied().unwrap_or("a command"), cause))
}

/// The error for a connection that failed during a command.
pub(super) fn request_failed(client: &Client, number: usize, command: &str, cause: io::Error) -> CliError {
    CliError::Io { action: format!("get a reply to {command} from n{number} at {}", client.address()), cause }
}

impl Machine {
    pub(super) fn new(number: usize, place: &Path) -> Result<Self, CliError> {
        let data = place.join(format!("n{number}"));
        let action = format!("create the directory {} (set TMPDIR to use another location)", data.display());
        std::fs::create_dir_all(&data).map_err(CliError::io(action))?;
        let port = || ReservedPort::new().map_err(CliError::io(format!("find a free port for n{number}")));
        Ok(Self {
            number,
            state: State::Stopped,
            cut_off: Vec::new(),
            resp: port()?,
            cluster: port()?,
            is_partitioned: false,
            http: port()?,
            data,
            process: None,
        })
    }

    /// Starts the process and waits until it is listening.
    pub(super) fn start(&mut self, join: &[String]) -> Result<(), CliError> {
        if self.process.is_some() {
            return Err(CliError::Refused(format!(
                "cannot start n{}: it is already {}",
                self.number, self.state
            )));
        }
        let number = self.number;
        let program =
            std::env::current_exe().map_err(CliError::io("find the path of the mnemon executable"))?;
        let mut command = Command::new(&program);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("MNEMON_"))
        {
            command.env_remove(name);
        }
        command.args(["serve", "--lab", "--replace-after", "5"]);
        command.arg("--name").arg(format!("n{}", self.number)).arg("--data").arg(self.data.join("data"));
        for (flag, port) in [("--resp", &self.resp), ("--http", &self.http), ("--cluster", &self.cluster)] {
            command.arg(flag).arg(port.address().to_string());
        }
        if !join.is_empty() {
            command.arg("--join").arg(join.join(","));
        }
        let log_path = self.data.join("log");
        let log = File::options().create(true).append(true).open(&log_path);
        let log = log.map_err(CliError::io(format!("open the log file {}", log_path.display())))?;
        let process = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn();
        let mut process =
            process.map_err(CliError::io(format!("run {} to start n{number}", program.display())))?;
        let banner = process.stdout.take().map(BufReader::new).into_iter().flat_map(BufRead::lines);
        for line in banner {
            let line = line.map_err(CliError::io(format!("read the output of n{number}")))?;
            // The last line of the banner says how to stop the node.
            if line.trim().starts_with("stop ") {
                self.process = Some(process);
                self.state = State::Running;
                return if self.cut_off.is_empty() { Ok(()) } else { self.send_cut_list() };
            }
        }
        let log = std::fs::read_to_string(log_path).unwrap_or_default();
        let last = log.lines().last().unwrap_or("its log is empty").to_owned();
        Err(CliError::Refused(format!("n{} failed to start: {last}", self.number)))
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    fn process(&mut self) -> Result<&mut Child, CliError> {
        let (number, state) = (self.number, self.state);
        self.process
            .as_mut()
            .ok_or_else(|| CliError::Refused(format!("n{number} is not running; it was {state}")))
    }

    pub(super) fn kill(&mut self) -> Result<(), CliError> {
        let action = format!("kill n{}", self.number);
        self.process()?.kill().map_err(CliError::io(action))?;
        self.wait_for_exit()?;
        self.state = State::Killed;
        Ok(())
    }

    pub(super) fn stop(&mut self) -> Result<(), CliError> {
        self.signal("TERM")?;
        if self.state == State::Frozen {
            self.signal("CONT")?;
        }
        self.wait_for_exit()?;
        self.state = State::Stopped;
        Ok(())
    }

    fn wait_for_exit(&mut self) -> Result<(), CliError> {
        let action = format!("wait for n{} to exit", self.number);
        self.process()?.wait().map_err(CliError::io(action))?;
        self.process = None;
        Ok(())
    }

    pub(super) fn freeze(&mut self) -> Result<(), CliError> {
        self.signal("STOP")?;
        self.state = State::Frozen;
        Ok(())
    }

    pub(super) fn thaw(&mut self) -> Result<(), CliError> {
        self.signal("CONT")?;
        self.state = State::Running;
        // The network may have been cut or healed meanwhile.
        self.send_cut_list()
    }

    /// Notices if the process has ended by itself.
    pub(super) fn reap(&mut self) {
        if self.process.take_if(|process| matches!(process.try_wait(), Ok(Some(_)))).is_some() {
            self.state = State::Exited;
        }
    }

    fn signal(&mut self, name: &str) -> Result<(), CliError> {
        let process = self.process()?.id().to_string();
        let sent = Command::new("kill").args([&format!("-{name}"), &process]).status();
        let sent = sent.map_err(CliError::io(format!("run kill -{name} {process} for n{}", self.number)))?;
        if sent.success() { Ok(()) } else { Err(CliError::Refused(format!("kill -{name} {process} failed"))) }
    }

    /// Sends the node the current list of nodes that it is cut off from.
    pub(super) fn send_cut_list(&self) -> Result<(), CliError> {
        let Some(target) = self.target() else { return Ok(()) };
        let nodes = CutOff { nodes: self.cut_off.clone(), one_way: false };
        let body = serde_json::to_vec(&nodes).unwrap_or_default();
        target.decode_response::<CutOff>(&target.post("/api/v1/cut-off", &body)?).map(drop)
    }

    fn target(&self) -> Option<Target> {
        (self.state == State::Running).then(|| Target::at(&format!("http://{}", self.http_address())))
    }

    pub(super) fn is_ready(&self) -> bool {
        self.target().is_some_and(|target| target.get("/readyz").is_ok_and(|said| said.status == 200))
    }

    /// The nodes of the cluster, as this one sees them.
    pub(super) fn nodes(&self) -> Result<Vec<Node>, CliError> {
        let Some(target) = self.target() else { return Ok(Vec::new()) };
        Ok(target.read::<Nodes>("/api/v1/nodes")?.nodes)
    }

    /// The node's client address, while it is running.
    pub(super) fn listen_address(&self) -> Option<NodeAddress> {
        let resp = (self.state == State::Running).then(|| self.resp.address())?;
        Some(NodeAddress { number: self.number, resp, is_partitioned: self.is_partitioned })
    }

    /// The node's HTTP address.
    pub(super) fn http_address(&self) -> SocketAddr {
        self.http.address()
    }

    /// Opens a RESP connection.
    pub(super) fn client(&self) -> Result<Client, CliError> {
        match self.listen_address() {
            Some(listen_address) => listen_address.client(),
            None => {
                Err(CliError::Refused(format!("cannot connect to n{}: it is {}", self.number, self.state)))
            }
        }
    }

    /// The number of keys in this node's replica.
    pub(super) fn keys(&self) -> Result<i64, CliError> {
        let mut client = self.client()?;
        if self.is_partitioned {
            // For a partitioned database, `INFO` counts only the keys on this node.
            let info = as_text(&request(&mut client, self.number, &["INFO", "keyspace"])?);
            let begin = format!("{PARTITIONED}:keys=");
            let keys = info.lines().find_map(|line| line.strip_prefix(&begin)?.split(',').next());
            return Ok(keys.and_then(|keys| keys.parse().ok()).unwrap_or(0));
        }
        request(&mut client, self.number, &["READONLY"])?;
        match request(&mut client, self.number, &["DBSIZE"])? {
            Reply::Int(keys) => Ok(keys),
            other => Err(CliError::Refused(as_text(&other))),
        }
    }

    /// The number of keys across all nodes.
    pub(super) fn size(&self) -> Option<i64> {
        match self.client().ok()?.ask(&["DBSIZE"]).ok()? {
            Reply::Int(keys) => Some(keys),
            _ => None,
        }
    }

    /// The number of partitions assigned to this node.
    pub(super) fn partitions(&self) -> Result<u64, CliError> {
        let Some(target) = self.target() else { return Ok(0) };
        let own = format!("n{}", self.number);
        let begin = format!("{PARTITIONED}:");
        let groups = target.read::<Placement>("/api/v1/placement")?.groups;
        let own =
            groups.iter().filter(|group| group.holders().contains(&own)).flat_map(|group| &group.tables);
        Ok(own.filter(|table| table.starts_with(&begin)).count() as u64)
    }

    /// Runs a command whose arguments may be binary.
    pub(super) fn reply_to(&self, words: &[Vec<u8>]) -> Result<Reply, CliError> {
        let mut client = self.client()?;
        let name = words.first().map(|name| String::from_utf8_lossy(name)).unwrap_or_default();
        let reply = client.ask(words);
        reply.map_err(|cause| request_failed(&client, self.number, &name, cause))
    }

    /// Runs a command and returns the reply as text.
    pub(super) fn ask(&self, words: &[&str]) -> Result<String, CliError> {
        Ok(as_text(&request(&mut self.client()?, self.number, words)?))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // Both calls fail only if the process has already exited.
            drop(process.kill());
            drop(process.wait());
        }
    }
}
