//! The work that waits for each key's process on this node.
//!
//! Invariant: a key has a slot exactly while one [`Activation`] for it exists. The activation travels to the supervisor
//! and is then owned by the key's process, so a slot is never left without a process, however that exits.

use std::collections::HashSet;
use std::collections::hash_map::{Entry as MapEntry, HashMap};
use std::sync::Arc;
use std::time::Duration;

use mnemon::Term;
use mnemon::otp::{Pid, ReplyTo};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

use crate::behaviour::Behaviour;
use crate::entry::EntryId;
use crate::routing::Owners;
use crate::service::Service;
use crate::waits::Waits;
use crate::wire::{Request, Response};

/// The number of keys that a node keeps busy with sent messages, and separately with timers.
const BUSY_KEYS_MAX: usize = 512;
/// How long other nodes may take over a key after its process has had to leave some work.
const GIVEN_UP_TIME: Duration = Duration::from_secs(10);

/// One type of server, as it runs on this node.
pub(crate) struct Host {
    pub(crate) service: Arc<Service>,
    pub(crate) behaviour: Box<dyn Behaviour>,
    /// The process that receives activations.
    pub(crate) dispatcher: Mutex<Option<Pid>>,
    pub(crate) owners: Owners,
    pub(crate) waits: Waits,
    /// The permits for keys with sent messages, and for keys with timers.
    pub(crate) permits: [Arc<Semaphore>; 2],
    /// The effects that have a process.
    pub(crate) effects: Mutex<HashSet<EntryId>>,
    slots: Mutex<HashMap<Term, Slot>>,
}

#[derive(Default)]
struct Slot {
    work: Work,
    arrival: Arc<Notify>,
    is_in_round: bool,
    given_up_at: Option<Instant>,
}

/// The reasons for a key's process to run.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) calls: Vec<Call>,
    /// A message that is probably the only one in the mailbox.
    pub(crate) message: Option<EntryId>,
    /// Due timers, earliest first.
    pub(crate) timers: Vec<EntryId>,
    /// Set if the inbox has something due. The scheduler's permits limit the number of such keys.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

impl Work {
    fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.permit.is_none()
    }
}

pub(crate) struct Call {
    pub(crate) request: Request,
    pub(crate) responder: Option<Responder>,
}

pub(crate) enum Responder {
    Local(oneshot::Sender<Response>),
    Remote(ReplyTo<Response>),
}

impl Call {
    pub(crate) fn is_awaited(&self) -> bool {
        match &self.responder {
            Some(Responder::Local(sender)) => !sender.is_closed(),
            Some(Responder::Remote(reply_to)) => reply_to.is_awaited(),
            None => false,
        }
    }

    pub(crate) fn respond(&mut self, response: Response) {
        match self.responder.take() {
            Some(Responder::Local(sender)) => drop(sender.send(response)),
            Some(Responder::Remote(reply_to)) => drop(reply_to.reply(response)),
            None => {}
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.responder.is_some() {
            self.respond(Response::Unknown("the server's process has exited".to_owned()));
        }
    }
}

impl Host {
    pub(crate) fn new(service: Arc<Service>, behaviour: Box<dyn Behaviour>) -> Self {
        let (dispatcher, owners, waits, effects, slots) = Default::default();
        let permits = std::array::from_fn(|_| Arc::new(Semaphore::new(BUSY_KEYS_MAX)));
        Self { service, behaviour, dispatcher, owners, waits, permits, effects, slots }
    }

    /// Whether this node is handling the key's messages, or will when it has finished those of other keys.
    pub(crate) fn is_working_on(&self, key: &Term) -> bool {
        let has_backlog =
            || self.permits.iter().any(|permits| permits.available_permits() < BUSY_KEYS_MAX / 2);
        match self.slots.lock().get(key) {
            Some(slot) if slot.given_up_at.is_some_and(|at| at.elapsed() < GIVEN_UP_TIME) => false,
            Some(slot) if slot.is_in_round || !slot.work.is_empty() => true,
            _ => has_backlog() && self.owners.owns(&self.service, key),
        }
    }

    pub(crate) fn enqueue_call(self: &Arc<Self>, mut call: Call) {
        self.add_work(call.request.key.clone(), |work| {
            if work.calls.len() >= self.service.settings.mailbox_limit {
                work.calls.retain(Call::is_awaited);
            }
            if work.calls.len() < self.service.settings.mailbox_limit {
                work.calls.push(call);
            } else {
                call.respond(Response::MailboxFull);
            }
        });
    }

    /// Makes a key's process look at its mailbox, and at `entry` if that is a timer.
    pub(crate) fn wake(self: &Arc<Self>, entry: EntryId, permit: OwnedSemaphorePermit) {
        self.add_work(entry.key().clone(), |work| {
            work.permit = Some(permit);
            // The scheduler offers any further timers again.
            if !entry.is_timer() {
                work.message.get_or_insert(entry);
            } else if work.timers.len() < self.service.settings.mailbox_limit {
                work.timers.push(entry);
            }
        });
    }

    fn add_work(self: &Arc<Self>, key: Term, add: impl FnOnce(&mut Work)) {
        let mut slots = self.slots.lock();
        match slots.entry(key) {
            MapEntry::Occupied(mut slot) => {
                add(&mut slot.get_mut().work);
                slot.get().arrival.notify_one();
            }
            MapEntry::Vacant(vacant) => {
                let key = vacant.key().clone();
                add(&mut vacant.insert(Slot::default()).work);
                drop(slots);
                self.activate(key);
            }
        }
    }

    fn activate(self: &Arc<Self>, key: Term) {
        let activation = Activation { host: self.clone(), key, has_run: false };
        let dispatcher = *self.dispatcher.lock();
        if let Some(dispatcher) = dispatcher {
            // If this fails, dropping the activation refuses its calls.
            drop(self.service.node.system().send(dispatcher, activation));
        }
    }
}

/// The right to do the work of one key on this node.
pub(crate) struct Activation {
    pub(crate) host: Arc<Host>,
    pub(crate) key: Term,
    has_run: bool,
}

impl Activation {
    /// Takes all waiting work. Returns `None` if none arrives within the idle timeout. With a `retry`, it instead returns
    /// after that pause at the latest, and adds those timers.
    pub(crate) async fn next(&mut self, retry: Option<(Duration, Vec<EntryId>)>) -> Option<Work> {
        self.has_run = true;
        let limit = retry.as_ref().map_or(self.host.service.settings.idle_timeout, |(pause, _)| *pause);
        let mut is_forced = false;
        loop {
            let take = |slot: &mut Slot| {
                slot.is_in_round = is_forced || !slot.work.is_empty();
                (slot.is_in_round.then(|| std::mem::take(&mut slot.work)), slot.arrival.clone())
            };
            let (work, arrival) = self.host.slots.lock().get_mut(&self.key).map(take)?;
            if let Some(mut work) = work {
                work.timers.extend(retry.into_iter().flat_map(|(_, timers)| timers));
                // A timer that is offered again while it waits would otherwise be tried once more in each round.
                let mut seen = HashSet::new();
                work.timers.retain(|timer| seen.insert(timer.clone()));
                return Some(work);
            }
            is_forced = tokio::time::timeout(limit, arrival.notified()).await.is_err();
            if is_forced && retry.is_none() {
                return None;
            }
        }
    }

    /// Lets other nodes take over the key.
    pub(crate) fn give_up(&self) {
        self.host
            .slots
            .lock()
            .get_mut(&self.key)
            .into_iter()
            .for_each(|slot| slot.given_up_at = Some(Instant::now()));
    }
}

impl Drop for Activation {
    fn drop(&mut self) {
        let mut slots = self.host.slots.lock();
        // A process that could not start is not requested again, which would loop.
        if self.has_run && slots.get(&self.key).is_some_and(|slot| !slot.work.is_empty()) {
            drop(slots);
            return self.host.activate(self.key.clone());
        }
        let slot = slots.remove(&self.key);
        drop(slots);
        for mut call in slot.into_iter().flat_map(|slot| slot.work.calls) {
            call.respond(Response::Refused("the server's process cannot be started".to_owned()));
        }
    }
}
