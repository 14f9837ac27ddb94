//! The processes of one type of server on one node.
//!
//! ```text
//! NAME.servers        supervisor
//! ├─ NAME.processes   dynamic supervisor of the keys' processes and the running effects
//! ├─ alarms
//! ├─ messages, timers, effects: the schedulers
//! └─ dispatcher       receives other nodes' calls, and starts the keys' processes
//! ```
//!
//! The dispatcher represents the node in one of the servers' process groups. It stops first, so other nodes take over at once.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use mnemon::otp::{
    self, CallOutcome, ChildSpec, DynamicSpec, DynamicSupervisor, ExitReason, GenServer, Info, Init, Message,
    Next, ReplyTo, Restart, SpawnOptions, Strategy, Supervisor, SupervisorSpec,
};
use mnemon::{Alarm, RaisedAlarm, Table};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::behaviour::Behaviour;
use crate::host::{Activation, Call, Host, Responder};
use crate::inbox::Entry;
use crate::service::Service;
use crate::wire::{Request, Response};
use crate::{Error, effects, process, scheduler};

const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
const READINESS_INTERVAL: Duration = Duration::from_secs(1);
const ALARM_INTERVAL: Duration = Duration::from_secs(1);
/// How long the alarm for a stuck message lasts. While the message waits, it is tried more often than that.
const STUCK_ALARM_TIME: Duration = Duration::from_secs(10);

fn root_name(service: &Service) -> String {
    format!("{}.servers", service.name)
}

fn processes_name(service: &Service) -> String {
    format!("{}.processes", service.name)
}

pub(crate) async fn start(service: &Arc<Service>, behaviour: Box<dyn Behaviour>) -> Result<(), Error> {
    let host = Arc::new(Host::new(service.clone(), behaviour));
    let scheduler = |id, table: &Table<Entry>, due_ms: RangeInclusive<u64>| {
        let (host, table) = (host.clone(), table.clone());
        ChildSpec::process(id, "servers::Scheduler", move |_| {
            scheduler::run(host.clone(), table.clone(), due_ms.clone())
        })
    };
    let for_alarms = host.clone();
    let children = [
        ChildSpec::dynamic("processes", DynamicSpec::new().name(processes_name(service))),
        ChildSpec::process("alarms", "servers::Alarms", move |_| keep_alarms(for_alarms.clone())),
        // Separate, so that a backlog of timers does not delay new messages.
        scheduler("messages", &service.tables.inbox, 0..=0),
        scheduler("timers", &service.tables.inbox, 1..=u64::MAX),
        scheduler("effects", &service.tables.outbox, 0..=u64::MAX),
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
    if let Ok(supervisor) = DynamicSupervisor::named(service.node.system(), &processes_name(service))
        && let Err(error) = supervisor.start_child(child.restart(Restart::Temporary)).await
    {
        tracing::debug!(servers = service.name, %error, "cannot start a process");
    }
}

pub(crate) async fn start_effect(host: &Arc<Host>, entry: Entry, permit: OwnedSemaphorePermit) {
    let own = host.clone();
    let body = |context: otp::Context| async move {
        // A shutdown lets the effect finish, so that it is not repeated.
        context.trap_exit(true);
        let reason = Box::pin(effects::run(&own, entry)).await;
        drop(permit);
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
        let mut dispatcher = Self { host, group: None };
        match dispatcher.follow_readiness(context) {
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
        self.host.enqueue_call(Call { request, responder: Some(Responder::Remote(from.clone())) });
        CallOutcome::no_reply()
    }

    async fn handle_info(&mut self, info: Info, context: &mut otp::Context) -> Next<Self> {
        match info {
            Info::Message(Message::User(payload)) => {
                if let Ok(activation) = payload.downcast::<Activation>() {
                    start_process(&self.host.service, "servers::Server", |_| process::run(activation)).await;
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

async fn keep_alarms(host: Arc<Host>) {
    let (service, name) = (&host.service, &host.service.name);
    let (mut ticks, mut _raised) = (tokio::time::interval(ALARM_INTERVAL), Vec::<RaisedAlarm>::new());
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let dead_letters =
            Some(service.tables.dead_letters.size()).filter(|count| *count > 0).map(|count| Alarm {
                name: "dead_letters".to_owned(),
                text: format!("messages or effects of the servers {name} have failed too often: {count}"),
                cure: format!(
                    "Find the causes in table {name}_dead_letters. Then retry or delete each letter."
                ),
                subject: name.clone(),
                is_critical: false,
            });
        let stuck = host.stuck.lock().clone().filter(|(at, _)| at.elapsed() < STUCK_ALARM_TIME);
        let stuck = stuck.map(|(_, cause)| Alarm {
            name: "stuck_messages".to_owned(),
            text: format!("messages or effects of the servers {name} are waiting: {cause}"),
            cure: format!("Finish the rollout, or repair the table. Otherwise delete the row from {name}_inbox or {name}_outbox."),
            subject: name.clone(),
            is_critical: false,
        });
        _raised =
            dead_letters.into_iter().chain(stuck).map(|alarm| service.node.raise_alarm(alarm)).collect();
    }
}
