//! The registered names of this node: one per table, `mnemon` for all tables, and two standard Erlang
//! processes that other nodes rely on. `net_kernel` answers pings, and `rex` executes remote calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mnemon_etf::{Error, Limits, Reader};
use mnemon_term::Term;
use tokio::sync::Semaphore;

use crate::answer::{Answer, ErrorReply};
use crate::encoding;
use crate::functions::Functions;
use crate::observation::Request;
use crate::permits::Permits;
use crate::reason::Reason;
use crate::reply::Reply;
use crate::signal::Name;
use crate::tables::{Tables, split_request};

/// The registered name for requests that concern no single table, and the module name of the table functions.
pub(crate) const MNEMON: &str = "mnemon";
const NET_KERNEL: &str = "net_kernel";
const REX: &str = "rex";

/// The maximum number of concurrent long-running requests, such as `select`, from all nodes. Each uses a
/// thread and may produce a large reply.
const LONG_REQUESTS: usize = 32;
/// The first pid number for spawned processes. Lower numbers are reserved for registered names.
const FIRST_PROCESS: u32 = 1_000;

/// State shared by all connections.
pub(crate) struct Service {
    /// The node name and creation number in the pids of this node.
    origin: (String, u32),
    pub(crate) tables: Tables,
    pub(crate) functions: Functions,
    pub(crate) limits: Limits,
    /// Limits the number of threads that execute long-running requests.
    pub(crate) long_requests: Arc<Semaphore>,
    pub(crate) permits: Permits,
    /// The pid that represents the registered names wherever the protocol requires a pid.
    pub(crate) own: Vec<u8>,
    processes: AtomicU32,
}

/// The outcome of a function call: an encoded value or an encoded error reason.
pub(crate) enum CallResult {
    Returned(Reply),
    Raised(Vec<u8>),
}

impl Service {
    pub(crate) fn new(
        (name, creation): (&str, u32),
        tables: Tables,
        functions: Functions,
        limits: Limits,
    ) -> Self {
        let own = encoding::pid(name, 1, creation);
        let (long_requests, processes) =
            (Arc::new(Semaphore::new(LONG_REQUESTS)), AtomicU32::new(FIRST_PROCESS));
        let permits = Permits::default();
        Self {
            origin: (name.to_owned(), creation),
            tables,
            functions,
            limits,
            long_requests,
            permits,
            own,
            processes,
        }
    }

    /// Allocates a pid for a function call.
    pub(crate) fn new_process(&self) -> Vec<u8> {
        let number = self.processes.fetch_add(1, Relaxed).max(FIRST_PROCESS);
        encoding::pid(&self.origin.0, number, self.origin.1)
    }

    /// Whether a process of this name can be called.
    pub(crate) fn exists(&self, name: &str) -> bool {
        matches!(name, MNEMON | NET_KERNEL | REX) || self.tables.exists(name)
    }

    /// Answers a request to a registered name.
    pub(crate) async fn answer(&self, process: &[u8], name: &Name, request: &[u8]) -> Reply {
        if name.as_str() == REX {
            return self.handle_rex_call(process, request).await;
        }
        let request = match Reader::new(request, self.limits).term() {
            Ok(request) => request,
            Err(cause) => return decode_error(&cause).into(),
        };
        let answered = match (name.as_str(), split_request(&request)) {
            (NET_KERNEL, Ok(("is_auth", [_]))) => return Answer::atom("yes").into(),
            (NET_KERNEL, _) => Err(ErrorReply::request("net_kernel on this node supports only is_auth")),
            (_, Err(refusal)) => Err(refusal),
            (name, Ok((verb, args))) => {
                let table = (name != MNEMON).then(|| Term::from(name));
                Request { process, table: table.as_ref(), verb, args }.answer(&self.tables).await
            }
        };
        answered.into()
    }

    /// Handles `{call, Module, Function, Arguments, GroupLeader}`, as sent by `rpc:block_call`.
    async fn handle_rex_call(&self, process: &[u8], request: &[u8]) -> Reply {
        let mut reader = Reader::new(request, self.limits);
        let mut opened = || {
            let arity = reader.tuple()?;
            let kind = reader.atom()?;
            if arity != 5 || !matches!(kind.as_str(), "call" | "block_call") {
                return Err(Error::Malformed { offset: 0, reason: "rex supports only call and block_call" });
            }
            Ok((reader.atom()?, reader.atom()?, reader.skip()?))
        };
        let (module, function, arguments) = match opened() {
            Ok(opened) => opened,
            Err(cause) => return decode_error(&cause).into(),
        };
        match self.call(process, &module, &function, arguments).await {
            CallResult::Returned(value) => value,
            CallResult::Raised(reason) => {
                let mut exit = Vec::with_capacity(32 + reason.len());
                encoding::tuple(2, &mut exit);
                encoding::atom("badrpc", &mut exit);
                encoding::tuple(2, &mut exit);
                encoding::atom("EXIT", &mut exit);
                encoding::tuple(2, &mut exit);
                exit.extend(reason);
                stack(&module, &function, arguments, &mut exit);
                Answer::from_encoded(exit).into()
            }
        }
    }

    /// Calls a function with an encoded list of arguments.
    pub(crate) async fn call(
        &self,
        process: &[u8],
        module: &Name,
        function: &Name,
        arguments: &[u8],
    ) -> CallResult {
        let raised = |reason: &Term| CallResult::Raised(Answer::bare(reason).as_bytes().to_vec());
        let read = Reader::new(arguments, self.limits).term();
        if module.as_str() == MNEMON {
            return CallResult::Returned(match read {
                Ok(Term::List(arguments)) => {
                    let request = Request { process, table: None, verb: function.as_str(), args: &arguments };
                    request.answer(&self.tables).await.into()
                }
                Ok(_) => ErrorReply::request("the arguments must be a list").into(),
                Err(cause) => decode_error(&cause).into(),
            });
        }
        let body = self.functions.find(module.as_str(), function.as_str());
        let Some(body) = body.filter(|_| self.tables.rights.may_call()) else {
            return raised(&Term::atom("undef"));
        };
        match read {
            Ok(Term::List(arguments)) => match body(arguments).await {
                Ok(value) => match Answer::from_function_result(&value) {
                    Ok(value) => CallResult::Returned(value.into()),
                    Err(cause) => raised(&Term::from(cause.to_string().as_str())),
                },
                Err(reason) => raised(&reason),
            },
            Ok(_) => raised(&Term::atom("badarg")),
            Err(cause) => {
                let refusal = decode_error(&cause);
                raised(&Term::tuple([Term::atom(refusal.reason.atom()), Term::from(refusal.text.as_str())]))
            }
        }
    }
}

/// Encodes the stack trace `[{Module, Function, Arguments, []}]`.
pub(crate) fn stack(module: &Name, function: &Name, arguments: &[u8], out: &mut Vec<u8>) {
    encoding::list(1, out);
    encoding::tuple(4, out);
    encoding::atom(module.as_str(), out);
    encoding::atom(function.as_str(), out);
    out.extend(arguments);
    encoding::end_of_list(out);
    encoding::end_of_list(out);
}

fn decode_error(cause: &Error) -> ErrorReply {
    let reason =
        if matches!(cause, Error::Foreign { .. }) { Reason::UnsupportedTerm } else { Reason::BadRequest };
    ErrorReply::new(reason, cause.to_string())
}
