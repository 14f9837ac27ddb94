//! The work that waits for each key's process on this node.
//!
//! Invariant: a key has a slot exactly while one [`Activation`] for it exists. The activation travels to the supervisor
//! and is then owned by the key's process, so a slot is never left without a process, however that exits.

use std::collections::hash_map::{Entry as MapEntry, HashMap};
use std::sync::Arc;

use mnemon::Term;
use mnemon::otp::{Pid, ReplyTo};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use crate::behaviour::Behaviour;
use crate::inbox::{Entry, EntryId};
use crate::service::Service;
use crate::wire::{Request, Response};

/// One type of server, as it runs on this node.
pub(crate) struct Host {
    pub(crate) service: Arc<Service>,
    pub(crate) behaviour: Box<dyn Behaviour>,
    /// The process that receives activations.
    pub(crate) dispatcher: Mutex<Option<Pid>>,
    /// When a stored message or effect last had to wait for new code or an operator, and why.
    pub(crate) stuck: Mutex<Option<(Instant, String)>>,
    slots: Mutex<HashMap<Term, Slot>>,
}

#[derive(Default)]
struct Slot {
    work: Work,
    arrival: Arc<Notify>,
}

/// The reasons for a key's process to run.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) calls: Vec<Call>,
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
        let (dispatcher, stuck, slots) = Default::default();
        Self { service, behaviour, dispatcher, stuck, slots }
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
    pub(crate) fn wake(self: &Arc<Self>, entry: Entry, permit: OwnedSemaphorePermit) {
        self.add_work(entry.id.key().clone(), |work| {
            work.permit = Some(permit);
            // The scheduler offers any further timers again.
            if entry.id.is_timer() && work.timers.len() < self.service.settings.mailbox_limit {
                work.timers.push(entry.id);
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

    pub(crate) fn report_stuck(&self, cause: &str) {
        *self.stuck.lock() = Some((Instant::now(), cause.to_owned()));
    }
}

/// The right to do the work of one key on this node.
pub(crate) struct Activation {
    pub(crate) host: Arc<Host>,
    pub(crate) key: Term,
    has_run: bool,
}

impl Activation {
    /// Takes all waiting work. Returns `None` if none arrives within the idle timeout.
    pub(crate) async fn next(&mut self) -> Option<Work> {
        self.has_run = true;
        loop {
            let take = |slot: &mut Slot| (std::mem::take(&mut slot.work), slot.arrival.clone());
            let (work, arrival) = self.host.slots.lock().get_mut(&self.key).map(take)?;
            if !work.is_empty() {
                return Some(work);
            }
            tokio::time::timeout(self.host.service.settings.idle_timeout, arrival.notified()).await.ok()?;
        }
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
