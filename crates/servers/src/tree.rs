//! The processes of one type of server on one node.
//!
//! ```text
//! NAME.servers        supervisor
//! ├─ NAME.processes   dynamic supervisor of the keys' processes and the running effects
//! ├─ alarms
//! ├─ archive          moves old replies to disk
//! ├─ messages, timers, effects: the schedulers
//! └─ dispatcher       receives other nodes' calls, and starts the keys' processes
//! ```
//!
//! The dispatcher represents the node in one of the servers' process groups. It stops first, so other nodes take over at once.

use std::sync::Arc;
use std::time::Duration;

use mnemon::Table;
use mnemon::otp::{
    self, CallOutcome, ChildSpec, DynamicSpec, DynamicSupervisor, ExitReason, GenServer, Info, Init, Message,
    Next, ReplyTo, Restart, Shutdown, SpawnOptions, Strategy, Supervisor, SupervisorSpec,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::behaviour::Behaviour;
use crate::entry::{Entry, EntryId};
use crate::host::{Activation, Call, Host, Responder};
use crate::scheduler::Lane;
use crate::service::Service;
use crate::wire::{Origin, Request, Response};
use crate::{Error, alarms, archive, effects, process, routing, scheduler};

const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
const READINESS_INTERVAL: Duration = Duration::from_secs(1);

fn root_name(service: &Service) -> String {
    format!("{}.servers", service.name)
}

fn processes_name(service: &Service) -> String {
    format!("{}.processes", service.name)
}

pub(crate) async fn start(service: &Arc<Service>, behaviour: Box<dyn Behaviour>) -> Result<(), Error> {
    let host = Arc::new(Host::new(service.clone(), behaviour));
    let scheduler = |id, table: &Table<Entry>, due_ms, permits: &Arc<Semaphore>| {
        let (host, lane) = (host.clone(), Lane { table: table.clone(), due_ms, permits: permits.clone() });
        ChildSpec::process(id, "servers::Scheduler", move |_| scheduler::run(host.clone(), lane.clone()))
    };
    let (for_alarms, for_archive) = (host.clone(), host.clone());
    let effect_permits = Arc::new(Semaphore::new(service.settings.effect_concurrency));
    let children = [
        ChildSpec::dynamic("processes", DynamicSpec::new().name(processes_name(service))),
        ChildSpec::process("alarms", "servers::Alarms", move |_| alarms::run(for_alarms.clone())),
        ChildSpec::process("archive", "servers::Archive", move |_| archive::run(for_archive.clone())),
        // Separate, so that a backlog of timers does not delay new messages.
        scheduler("messages", &service.tables.inbox, 0..=0, &host.permits[0]),
        scheduler("timers", &service.tables.inbox, 1..=u64::MAX, &host.permits[1]),
        scheduler("effects", &service.tables.outbox, 0..=u64::MAX, &effect_permits),
        ChildSpec::server::<Dispatcher>("dispatcher", host.clone()),
    ];
    let root = SupervisorSpec::new(Strategy::OneForOne).name(root_name(service));
    let root = children
        .into_iter()
        .fold(root, |root, child| root.child(child.backoff(RESTART_BACKOFF.0, RESTART_BACKOFF.1)));
    root.start(service.node.system()).await.map_err(|cause| Error::NotStarted {
        servers: service.name.clone(),
        cause: match cause {
            otp::Error::AlreadyStarted { .. } => "this node already runs them".to_owned(),
            other => other.to_string(),
        },
    })?;
    *service.host.lock() = Arc::downgrade(&host);
    Ok(())
}

pub(crate) async fn stop(service: &Service) {
    let system = service.node.system();
    if let Some(root) = system.whereis(&root_name(service)).and_then(|pid| Supervisor::of(system, pid).ok()) {
        // After the timeout, the shutdown continues in the background.
        drop(root.stop(STOP_TIMEOUT).await);
    }
}

/// Starts a process under the dynamic supervisor. If that fails, `body` is dropped.
async fn start_process<F>(
    service: &Service,
    module: &'static str,
    body: impl FnOnce(otp::Context) -> F + Send + 'static,
) where
    F: Future<Output = ExitReason> + Send + 'static,
{
    let body = Mutex::new(Some(body));
    let child = ChildSpec::new(module, move |me| {
        let spawn =
            |body| me.spawn_with(SpawnOptions::new().module(module).link(), body).map(|spawned| spawned.pid);
        std::future::ready(body.lock().take().map_or(Err(otp::Error::NoProcess), spawn))
    });
    let shutdown = Shutdown::Timeout(effects::SHUTDOWN_GRACE + effects::RECORDING_TIME);
    if let Ok(supervisor) = DynamicSupervisor::named(service.node.system(), &processes_name(service))
        && let Err(error) = supervisor.start_child(child.restart(Restart::Temporary).shutdown(shutdown)).await
    {
        tracing::debug!(servers = service.name, %error, "cannot start a process");
    }
}

/// Completes when a process is asked to exit, which it then has to do by itself.
fn shutdown(mut context: otp::Context) -> impl Future<Output = ()> {
    context.trap_exit(true);
    async move {
        let parent = context.parent();
        context
            .receive_where(|message| matches!(message, Message::Exit { from, .. } if Some(*from) == parent))
            .await;
    }
}

/// An entry of [`Host::effects`], which is removed on drop.
struct RunningEffect {
    host: Arc<Host>,
    id: EntryId,
    _permit: OwnedSemaphorePermit,
}

impl Drop for RunningEffect {
    fn drop(&mut self) {
        self.host.effects.lock().remove(&self.id);
    }
}

pub(crate) async fn start_effect(host: &Arc<Host>, entry: Entry, permit: OwnedSemaphorePermit) {
    if !host.effects.lock().insert(entry.id.clone()) {
        return;
    }
    let running = RunningEffect { host: host.clone(), id: entry.id.clone(), _permit: permit };
    let body = |context| async move {
        let reason = Box::pin(effects::run(&running.host, entry, shutdown(context))).await;
        drop(running);
        reason
    };
    start_process(&host.service, "servers::Effect", body).await;
}

pub(crate) struct Dispatcher {
    host: Arc<Host>,
    /// The process group that it is in.
    group: Option<String>,
}

impl Dispatcher {
    /// Moves to the group that suits the node's readiness, and sets the timer for the next check.
    fn follow_readiness(&mut self, context: &otp::Context) -> Result<(), otp::Error> {
        let Service { node, groups: [ready, unready], .. } = &*self.host.service;
        let group = if node.ready().is_ok() { ready } else { unready };
        if self.group.as_ref() != Some(group) {
            node.cluster().join::<Self>(group, context.pid())?;
            if let Some(previous) = self.group.replace(group.clone()) {
                node.cluster().leave(&previous, context.pid());
            }
        }
        context.send_after(READINESS_INTERVAL, ()).map(drop)
    }
}

impl GenServer for Dispatcher {
    type Args = Arc<Host>;
    type Call = Request;
    type Reply = Response;
    type Cast = ();
    type Continue = ();

    async fn init(host: Arc<Host>, context: &mut otp::Context) -> Init<Self> {
        *host.dispatcher.lock() = Some(context.pid());
        let session = routing::session_group(&host.service, &host.service.session);
        let joined = host.service.node.cluster().join::<Self>(&session, context.pid());
        let mut dispatcher = Self { host, group: None };
        match joined.and_then(|()| dispatcher.follow_readiness(context)) {
            Ok(()) => Init::Ready(dispatcher),
            Err(error) => Init::Stop(error.into()),
        }
    }

    async fn handle_call(
        &mut self,
        request: Request,
        from: &ReplyTo<Response>,
        _: &mut otp::Context,
    ) -> CallOutcome<Self> {
        if let Origin::Inquiry = request.origin {
            let respond =
                if self.host.is_working_on(&request.key) { Response::Blocked } else { Response::Refused };
            return CallOutcome::reply(respond(String::new()));
        }
        self.host.enqueue_call(Call { request, responder: Some(Responder::Remote(from.clone())) });
        CallOutcome::no_reply()
    }

    async fn handle_info(&mut self, info: Info, context: &mut otp::Context) -> Next<Self> {
        match info {
            Info::Message(Message::User(payload)) => {
                if let Ok(activation) = payload.downcast::<Activation>() {
                    let body = |context| process::run(activation, shutdown(context));
                    start_process(&self.host.service, "servers::Server", body).await;
                }
            }
            Info::Message(Message::Timer { .. }) => {
                if let Err(error) = self.follow_readiness(context) {
                    return Next::Stop(error.into());
                }
            }
            _ => {}
        }
        Next::Wait
    }
}
