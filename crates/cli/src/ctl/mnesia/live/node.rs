//! Remote calls to the Erlang node whose Mnesia is copied.

use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use mnemon_erlang::{Client, Cookie, Encoded, ErlangError, NodeName};
use mnemon_mnesia::Definition;
use mnemon_term::Term;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::spool::Producer;
use crate::error::CliError;

/// The timeout of calls that should return immediately.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection with the node.
pub(super) struct ErlangNode {
    client: Client,
    runtime: Handle,
    name: NodeName,
    label: String,
    /// Dropping this stops the thread that serves the connection.
    _serving: oneshot::Sender<Infallible>,
}

/// Whether the reply is `ok` or a tuple that begins with `ok`.
pub(super) fn is_ok(answer: &Encoded) -> bool {
    answer.is_atom("ok")
        || answer.elements().is_some_and(|parts| parts.first().is_some_and(|part| part.is_atom("ok")))
}

impl ErlangNode {
    /// Connects to the Erlang node. Messages that it sends to this program are added to the queue `events`.
    ///
    /// # Errors
    /// `ErlangNode`, `System`; `Refused` when Mnesia is not running.
    pub(super) fn connect(
        name: &NodeName,
        cookie: Cookie,
        epmd_port: u16,
        events: Producer,
    ) -> Result<Self, CliError> {
        let unreachable = |cause: ErlangError| CliError::ErlangNode {
            node: name.to_string(),
            cause: match cause {
                ErlangError::Unreachable { cause, .. } => cause.to_string(),
                cause => cause.to_string(),
            },
        };
        // A process ID is not unique enough, because containers often have the same one.
        let label = format!("mnemon-import-{:016x}", RandomState::new().hash_one(std::process::id()));
        let own: NodeName = format!("{label}@{}", name.host()).parse().map_err(unreachable)?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (serving, ended) = oneshot::channel::<Infallible>();
        let thread = std::thread::Builder::new().name("erlang".to_owned());
        thread.spawn(move || drop(runtime.block_on(ended)))?;
        let connecting =
            Client::connect(own, cookie, name, epmd_port, move |message| events.add(message.as_bytes()));
        let client = handle.block_on(connecting).map_err(unreachable)?;
        let node = Self { client, runtime: handle, name: name.clone(), label, _serving: serving };
        if !node.call("mnesia", "system_info", [Encoded::atom("is_running")])?.is_atom("yes") {
            return Err(CliError::Refused(format!(
                "Mnesia is not running on {name}; start it with mnesia:start()"
            )));
        }
        Ok(node)
    }

    pub(super) fn name(&self) -> &NodeName {
        &self.name
    }

    /// The unique name of this import on the Erlang node.
    pub(super) fn label(&self) -> &str {
        &self.label
    }

    /// Calls a function with the default timeout.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn call(
        &self,
        module: &str,
        function: &str,
        arguments: impl IntoIterator<Item = Encoded>,
    ) -> Result<Encoded, CliError> {
        self.call_with_timeout(module, function, arguments, REPLY_TIMEOUT)
    }

    /// Calls a function and waits up to `within` for its result.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn call_with_timeout(
        &self,
        module: &str,
        function: &str,
        arguments: impl IntoIterator<Item = Encoded>,
        within: Duration,
    ) -> Result<Encoded, CliError> {
        let called = self.runtime.block_on(self.client.call(module, function, arguments, within));
        called.map_err(|cause| self.failed(&cause))
    }

    /// Sends a request to a registered process and waits for the reply.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn ask(&self, name: &str, request: Encoded) -> Result<Encoded, CliError> {
        let asked = self.runtime.block_on(self.client.ask(name, request, REPLY_TIMEOUT));
        asked.map_err(|cause| self.failed(&cause))
    }

    /// The Erlang PID that represents this program on the node.
    pub(super) fn process(&self) -> &Encoded {
        self.client.process()
    }

    fn failed(&self, cause: &ErlangError) -> CliError {
        match cause {
            ErlangError::Disconnected(cause) => self.lost(cause),
            cause => CliError::Refused(format!("{}: {cause}", self.name)),
        }
    }

    fn lost(&self, cause: &str) -> CliError {
        CliError::Refused(format!(
            "lost the connection to {}: {cause}; later changes were missed; restart the import with --replace",
            self.name
        ))
    }

    /// The error that closed the connection.
    pub(super) fn end(&self) -> CliError {
        self.lost(&self.client.end().unwrap_or_default())
    }

    pub(super) fn unexpected(&self, question: &str, answer: &Encoded) -> CliError {
        CliError::Refused(format!("{} returned an unexpected reply for {question}: {answer:?}", self.name))
    }

    /// All Mnesia tables, including those stored only on other nodes.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn tables(&self) -> Result<Vec<Definition>, CliError> {
        let answer = self.call("mnesia", "system_info", [Encoded::atom("tables")])?;
        let Some(Term::List(names)) = answer.term() else {
            return Err(self.unexpected("the names of the tables", &answer));
        };
        let mut names: Vec<&str> = names.iter().filter_map(|name| name.view().as_atom()).collect();
        names.retain(|name| *name != "schema");
        names.sort_unstable();
        let define = |name| {
            let properties = self.call("mnesia_schema", "get_create_list", [Encoded::atom(name)])?;
            Definition::decode(name, properties.as_bytes())
                .map_err(|cause| CliError::Refused(format!("{}: {cause}", self.name)))
        };
        names.into_iter().map(define).collect()
    }

    fn info(&self, table: &str, item: &str) -> Result<Encoded, CliError> {
        self.call("mnesia", "table_info", [Encoded::atom(table), Encoded::atom(item)])
    }

    /// Makes a round trip to the node. All earlier changes have been received when this returns.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn round_trip(&self) -> Result<(), CliError> {
        self.call("erlang", "node", []).map(drop)
    }

    /// How many records a table has.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn size(&self, table: &str) -> Result<u64, CliError> {
        let size = self.info(table, "size")?;
        let count = size.term().and_then(|term| u64::try_from(term.as_int()?).ok());
        count.ok_or_else(|| self.unexpected(&format!("the size of table {table}"), &size))
    }

    /// The running nodes that store the table, or `None` if the connected node stores it.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn remote_holders(&self, table: &str) -> Result<Option<Vec<String>>, CliError> {
        if self.info(table, "where_to_read")?.is_atom(self.name.as_str()) {
            return Ok(None);
        }
        let nodes = match self.info(table, "active_replicas")?.term() {
            Some(Term::List(nodes)) => nodes,
            _ => Vec::new(),
        };
        Ok(Some(nodes.iter().filter_map(|node| node.view().as_atom()).map(str::to_owned).collect()))
    }

    /// Subscribes to all future changes of a table.
    ///
    /// # Errors
    /// `Refused`.
    pub(super) fn subscribe(&self, table: &str) -> Result<(), CliError> {
        let what = ["table", table, "simple"].map(Encoded::atom);
        let arguments = [self.client.process().clone(), Encoded::tuple(what)];
        let answer = self.call("mnesia_subscr", "subscribe", arguments)?;
        if is_ok(&answer) {
            Ok(())
        } else {
            Err(self.unexpected(&format!("subscribing to {table}"), &answer))
        }
    }
}
