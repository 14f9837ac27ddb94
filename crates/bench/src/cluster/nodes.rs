//! A Mnemon cluster that is started node by node.

use super::trio::{JOIN_TIMEOUT, with};
use crate::clock::Deadline;
use crate::command::CommandLine;
use crate::error::Error;
use crate::server::{Launch, Server, free_port};

pub(super) struct Nodes<'l> {
    launch: &'l Launch,
    founder: String,
    pub(super) servers: Vec<Server>,
    pub(super) http_ports: Vec<u16>,
}

impl<'l> Nodes<'l> {
    /// Starts `count` nodes and waits until they are ready. `flags` is called once per node for additional arguments.
    pub(super) fn start(
        launch: &'l Launch,
        count: usize,
        mut flags: impl FnMut() -> Result<Vec<String>, Error>,
    ) -> Result<Self, Error> {
        let founder = format!("127.0.0.1:{}", free_port()?);
        let mut nodes = Self { launch, founder, servers: Vec::new(), http_ports: Vec::new() };
        for _ in 0..count {
            nodes.add(flags()?)?;
        }
        nodes.await_ready()?;
        Ok(nodes)
    }

    /// Starts one more node. The first founds the cluster, and the others join it.
    pub(super) fn add(&mut self, flags: Vec<String>) -> Result<(), Error> {
        let http_port = free_port()?;
        let (name, http) = (format!("n{}", self.servers.len() + 1), format!("127.0.0.1:{http_port}"));
        let mut arguments =
            vec!["--data", "data", "--http", &http, "--log", "warn", "--name", &name, "--cluster"];
        if self.servers.is_empty() {
            arguments.push(&self.founder);
        } else {
            arguments.extend(["127.0.0.1:0", "--join", &self.founder]);
        }
        let mut launch = with(self.launch, &arguments);
        launch.arguments.extend(flags);
        self.servers.push(Server::start(&launch)?);
        self.http_ports.push(http_port);
        Ok(())
    }

    fn await_ready(&self) -> Result<(), Error> {
        for port in &self.http_ports {
            let target = format!("http://127.0.0.1:{port}");
            let check = CommandLine::new(&self.launch.program, ["check", "ready", "--connect", &target]);
            let ready = Deadline::after(JOIN_TIMEOUT)
                .wait_for(|| Ok::<_, Error>(check.run(JOIN_TIMEOUT).ok().map(drop)))?;
            ready.ok_or_else(|| Error::Embedded(format!("the node at {target} was not ready in time")))?;
        }
        Ok(())
    }
}
