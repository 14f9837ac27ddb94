//! The model of a table: where it may be stored, and when its contents were or may have been reset.
//!
//! A *reset* is a drop, a clear, a restore, or a loss that the documentation allows. Each reset starts a new
//! *era*, and clients put the era into their keys. Most invariants can therefore ignore resets.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::calm::Calm;
use crate::node::Exit;
use crate::scenario::{Copies, Placement, Storage, TableSpec};
use crate::timeline::{self, Moment, note};

/// How long an eventual write may exist on only one node of a calm cluster.
pub(crate) const REPLICATED_WITHIN_MS: u64 = 1_000;

pub(crate) struct Table {
    pub(crate) name: String,
    /// The placements that the table may have. There are several after a change with an unknown outcome.
    pub(crate) placements: RefCell<Vec<Placement>>,
    /// False if the table may not exist, or may have lost a replica that it cannot do without.
    pub(crate) is_in_service: Cell<bool>,
    /// The era in which the table has certainly lost its only replica.
    lost_in_era: Cell<Option<usize>>,
    /// Machines that were lost with a replica. A node that replaces one by name may get that replica again.
    former_holders: RefCell<Vec<usize>>,
    /// Whether the table is being dropped or created.
    pub(crate) is_replaced: Cell<bool>,
    /// The number of requests so far that may have dropped the table.
    pub(crate) drops: Cell<usize>,
    /// Whether the table has ever had partitions or been eventual, and so had no single order of commits.
    pub(crate) was_unordered: Cell<bool>,
    /// Held during an operation on the table.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) resets: RefCell<Vec<Reset>>,
    pub(crate) eras: RefCell<Vec<Era>>,
    /// The ends of the operations that may have begun another history. `NEVER` if the outcome is unknown.
    pub(crate) history_ends: RefCell<Vec<Moment>>,
}

/// A reset that took effect at some time between two moments.
#[derive(Clone, Debug)]
pub(crate) struct Reset {
    pub(crate) start: Moment,
    /// `NEVER` while the reset may still take effect.
    pub(crate) end: Moment,
    pub(crate) effect: Effect,
    /// The keys of the rows that a loss must not affect, because another replica had them.
    pub(crate) spared: Rc<BTreeSet<String>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    /// All rows were removed.
    Removed,
    /// Writes that ended after this moment may have been undone.
    Lost(Moment),
    /// The rows were replaced with those of a backup that was taken between these moments.
    Restored(Moment, Moment),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Era {
    /// Calls that end after this moment prove nothing.
    pub(crate) until: Moment,
    pub(crate) is_eventual: bool,
}

/// How many of these machines a placement names as voters.
fn named_among(placement: &Placement, machines: &[usize]) -> usize {
    placement.copies.named_voters().iter().filter(|node| machines.contains(node)).count()
}

impl Table {
    pub(crate) fn new(spec: &TableSpec, members: &[usize]) -> Self {
        let placement = spec.placement.resolve(members);
        Self {
            name: spec.name.clone(),
            is_in_service: Cell::new(true),
            lost_in_era: Cell::new(None),
            former_holders: RefCell::default(),
            is_replaced: Cell::new(false),
            drops: Cell::new(0),
            was_unordered: Cell::new(placement.is_eventual || placement.partitions.is_some()),
            turn: tokio::sync::Mutex::default(),
            resets: RefCell::default(),
            history_ends: RefCell::default(),
            eras: RefCell::new(vec![Era { until: Moment::NEVER, is_eventual: placement.is_eventual }]),
            placements: RefCell::new(vec![placement]),
        }
    }

    /// The number of the database, unless this is a table of records.
    pub(crate) fn database(&self) -> Option<&str> {
        self.name.strip_prefix("db")
    }

    /// The most recently requested placement.
    pub(crate) fn placement(&self) -> Placement {
        self.placements.borrow().last().expect("there is always one").clone()
    }

    /// The table, if a program can create it before its node knows the other nodes.
    pub(crate) fn created_at_start(&self) -> Option<TableSpec> {
        let placement = self.placement();
        (self.database().is_none() && placement.copies == Copies::All)
            .then(|| TableSpec { name: self.name.clone(), placement })
    }

    /// Adds a placement that the table is about to get.
    pub(crate) fn expect_placement(&self, placement: Placement) {
        self.was_unordered.update(|was| was || placement.is_eventual || placement.partitions.is_some());
        self.placements.borrow_mut().push(placement);
    }

    /// The only machine through which the table is certain to be usable, if it may be local.
    pub(crate) fn home(&self) -> Option<usize> {
        let home = |of: &Placement| if let Copies::Local(home) = of.copies { Some(home) } else { None };
        self.placements.borrow().iter().find_map(home)
    }

    /// Whether clients of a machine can use the table.
    pub(crate) fn is_served_by(&self, machine: usize) -> bool {
        self.is_in_service.get() && !self.is_replaced.get() && self.home().is_none_or(|home| home == machine)
    }

    /// The number of the current era.
    pub(crate) fn era(&self) -> usize {
        self.eras.borrow().len() - 1
    }

    pub(crate) fn is_eventual(&self) -> bool {
        self.placement().is_eventual
    }

    /// Whether a cursor from this moment may have become invalid. A clear is not enough for that.
    pub(crate) fn may_lose_history_since(&self, since: Moment) -> bool {
        let is_loss = |reset: &Reset| !matches!(reset.effect, Effect::Removed);
        self.history_ends.borrow().iter().any(|end| *end >= since) || self.resets.borrow().iter().any(is_loss)
    }

    /// Records a reset, and starts a new era.
    pub(crate) fn reset(&self, start: Moment, end: Moment, effect: Effect) {
        let (mut resets, mut eras) = (self.resets.borrow_mut(), self.eras.borrow_mut());
        resets.push(Reset { start, end, effect, spared: Rc::default() });
        eras.iter_mut().for_each(|era| era.until = era.until.min(start));
        let is_pending = resets.iter().any(|reset| reset.end == Moment::NEVER);
        let until = if is_pending { Moment::default() } else { Moment::NEVER };
        note(
            "model",
            format_args!("{}: {effect:?} from {start} to {end}; era {} begins", self.name, eras.len()),
        );
        eras.push(Era { until, is_eventual: self.is_eventual() });
    }

    /// Records that any earlier write may be lost, and so may any later one until [`settle`](Self::settle).
    pub(crate) fn distrust(&self, start: Moment) {
        self.reset(start, Moment::NEVER, Effect::Lost(Moment::default()));
    }

    /// Records that no pending reset can take effect any more.
    pub(crate) fn settle(&self) {
        let (now, mut resets) = (timeline::now(), self.resets.borrow_mut());
        let pending = resets.iter_mut().filter(|reset| reset.end == Moment::NEVER);
        let count = pending.map(|reset| reset.end = now).count();
        drop(resets);
        if count > 0 {
            self.reset(now, now, Effect::Lost(now));
        }
    }

    /// The fewest voting replicas that a placement may have, if one of them may be on `machine`.
    fn replicas_including(&self, machine: usize, of: &Placement, members: usize) -> Option<usize> {
        let may_have_returned = self.former_holders.borrow().contains(&machine);
        match of.copies {
            _ if of.may_use(machine) => Some(of.replicas(members)),
            Copies::Named(_) | Copies::Mixed(_) if may_have_returned => Some(of.replicas(members) + 1),
            _ => None,
        }
    }

    /// The fewest replicas that the table may have in RAM, if one of them may be on `machine`.
    fn replicas_in_ram(&self, machine: usize, members: usize, leaving: &[usize]) -> Option<usize> {
        let placements = self.placements.borrow();
        let in_ram = placements.iter().filter(|of| of.storage == Storage::Ram);
        let remaining = |of: &Placement| {
            let replicas = self.replicas_including(machine, of, members + leaving.len())?;
            Some(replicas.saturating_sub(named_among(of, leaving)).min(members))
        };
        in_ram.filter_map(remaining).min()
    }

    /// Whether a change to a single copy in RAM may have been committed, although the nodes still have the old rows.
    pub(crate) fn may_become_single_copy(&self, members: usize) -> bool {
        let placements = self.placements.borrow();
        placements.iter().skip(1).any(|of| of.storage == Storage::Ram && of.replicas(members) == 1)
    }

    /// The moment after which writes to a RAM table may be lost when a process ends, if any. See `docs/reference/guarantees.md`.
    /// `members` excludes the nodes in `leaving`, which may still run after their removal.
    pub(crate) fn exposed_since(
        &self,
        machine: usize,
        exit: &Exit,
        calm: &Calm,
        members: usize,
        leaving: &[usize],
    ) -> Option<Moment> {
        let replicas = self.replicas_in_ram(machine, members, leaving)?;
        let (now, is_graceful) = (timeline::now(), *exit == Exit::Stopped);
        let is_partitioned = self.placements.borrow().iter().all(|of| of.partitions.is_some());
        match (self.is_eventual(), replicas) {
            (true, 2..) if calm.is_calm() && is_graceful => None,
            (true, 2..) if calm.is_calm() => Some(Moment::at(now.ms.saturating_sub(REPLICATED_WITHIN_MS))),
            (false, 3..) if calm.is_connected() => None,
            (false, 2) if calm.is_calm() => None,
            (false, 1) if calm.is_calm() && is_graceful && is_partitioned && members > 1 => None,
            _ => Some(Moment::default()),
        }
    }

    /// Records that the writes after `since` may be lost, except for the rows that other replicas hold.
    pub(crate) fn note_lost_memory(&self, since: Moment, held: BTreeSet<String>) {
        let now = timeline::now();
        self.reset(now, now, Effect::Lost(since));
        self.resets.borrow_mut().last_mut().expect("it was just added").spared = Rc::new(held);
    }

    /// Records that machines may be unreachable for longer than `--replace-after`, after which eventual partitions
    /// and RAM partitions with one copy may be recreated empty.
    pub(crate) fn note_long_absence(&self, members: usize) {
        let is_exposed = |of: &Placement| {
            of.storage == Storage::Ram
                && of.partitions.is_some()
                && (of.is_eventual || of.replicas(members) <= 1)
        };
        if self.placements.borrow().iter().any(is_exposed) {
            self.distrust(timeline::now());
        }
    }

    /// Records that a node has left gracefully, and that `members` remain.
    pub(crate) fn note_departure(&self, machine: usize, members: usize) {
        if self.home() == Some(machine) {
            self.abandon(timeline::now());
        }
        for placement in self.placements.borrow_mut().iter_mut() {
            match &mut placement.copies {
                Copies::Named(machines) => machines.retain(|named| *named != machine),
                Copies::Mixed(replicas) => replicas.retain(|named, _| *named != machine),
                Copies::Count(count) => *count = members.min(*count),
                Copies::Local(_) | Copies::All => {}
            }
        }
    }

    /// Whether a machine that is not among the `members` may have had the last replica.
    fn is_last(&self, machine: usize, of: &Placement, members: usize, leaving: &[usize]) -> bool {
        // A node that is leaving may have given up its replica already.
        self.replicas_including(machine, of, members + 1)
            .is_some_and(|count| count <= 1 + named_among(of, leaving))
    }

    /// Like [`note_lost_disk`](Self::note_lost_disk), but the disk returns if it has the last replica of a disk table.
    pub(crate) fn note_unmounted_disk(&self, machine: usize, members: usize, leaving: &[usize]) {
        let is_protected = |of: &Placement| {
            of.storage.is_on_disc() && self.home().is_none() && self.is_last(machine, of, members, leaving)
        };
        if !self.placements.borrow().iter().all(is_protected) {
            self.note_lost_disk(machine, members, leaving);
            self.lost_in_era.set(None);
        }
    }

    /// Like [`note_lost_disk`](Self::note_lost_disk), but any replica may have survived.
    pub(crate) fn note_damaged_disk(&self, machine: usize, members: usize, leaving: &[usize]) {
        let was_lost = self.lost_in_era.get();
        self.note_lost_disk(machine, members, leaving);
        self.lost_in_era.set(was_lost);
    }

    /// Whether a machine may have the only disk replica beside replicas in RAM. If that is damaged, the table waits for an
    /// operator's recovery.
    pub(crate) fn has_lone_disk_on(&self, machine: usize) -> bool {
        self.placements.borrow().iter().any(|of| {
            let Copies::Mixed(replicas) = &of.copies else { return false };
            replicas.iter().all(|(node, storage)| (*node == machine) == (*storage != Storage::Ram))
        })
    }

    /// Records that a machine is lost with its disk, and that `members` remain.
    pub(crate) fn note_lost_disk(&self, machine: usize, members: usize, leaving: &[usize]) {
        let is_last = |of: &Placement| self.is_last(machine, of, members, leaving);
        let is_only_there = |of: &Placement| {
            of.copies == Copies::Named(vec![machine])
                && of.storage == Storage::Disc
                && of.partitions.is_none()
        };
        let is_certain = self.is_in_service.get() && self.placements.borrow().iter().all(is_only_there);
        if self.placements.borrow().iter().any(is_last) {
            self.abandon(timeline::now());
            self.lost_in_era.set(is_certain.then(|| self.era()));
        }
        if self.placements.borrow().iter().any(|of| of.may_use(machine)) {
            self.former_holders.borrow_mut().push(machine);
        }
        self.note_departure(machine, members + 1);
        // Nothing reports when the lost replica has been replaced.
        for placement in self.placements.borrow_mut().iter_mut() {
            if let Copies::Count(count @ 2..) = &mut placement.copies {
                *count -= 1;
            }
        }
    }

    /// Whether the table certainly exists and has no replica.
    pub(crate) fn is_lost(&self) -> bool {
        self.lost_in_era.get() == Some(self.era()) && !self.is_replaced.get()
    }

    /// Expects nothing more of the table until it has been dropped and created again.
    pub(crate) fn abandon(&self, since: Moment) {
        self.is_in_service.set(false);
        self.distrust(since);
    }
}
