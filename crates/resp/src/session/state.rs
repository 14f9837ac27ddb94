//! What a session knows of its client, and the small changes that commands make to it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use mnemon_table::{DATABASES, Table};

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::command;
use crate::host::Host;
use crate::protocol::Version;
use crate::session::{ReplyMode, Session, context};
use crate::users::User;

impl Session {
    /// The session of one command that a client of another node has sent, and may run.
    pub(crate) fn forwarded(host: &Arc<Host>, database: usize, version: Version) -> Self {
        let mut session = Self::new(host.clone(), "another node");
        (session.authenticated, session.may_wait) = (true, false);
        session.set_version(version);
        match host.catalog.partition_of_number(database) {
            Some((name, table)) => {
                (session.database, session.partition) = (table, Some(name.into()));
                session.is_late = !session.database.answers_at_once();
            }
            None => session.select(database.min(DATABASES - 1)),
        }
        session
    }

    /// Whether the commands were sent to one partition of a database.
    pub(crate) fn is_on_partition(&self) -> bool {
        self.partition.is_some()
    }

    /// The commands are those of another node, or of this one to itself.
    pub(crate) fn serve_node(&mut self) {
        self.serves_node = true;
    }

    /// The client takes this node for one of Redis Cluster: there is one database, and keys of other nodes are asked for there.
    pub(crate) fn speak_cluster(&mut self) {
        self.speaks_cluster = true;
    }

    pub(crate) fn speaks_cluster(&self) -> bool {
        self.speaks_cluster
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// The client's number.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.client_handle.id
    }

    /// What others may know of the client.
    pub(crate) fn client_handle(&self) -> &Arc<ClientHandle> {
        &self.client_handle
    }

    /// Notes who is to be woken when there is something for this client to do. Cheap when it is who it was.
    #[inline]
    pub(crate) fn attend(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.client_handle.set_waker(waker);
            self.waker = Some(waker.clone());
        }
    }

    /// Shows others what the client does: a few plain stores.
    #[inline]
    pub(crate) fn show(&self) {
        let (place, subcommand) = self.last;
        self.client_handle.command.store(command::command_code(place, subcommand), Relaxed);
        self.client_handle.active_ms.store(self.host.heartbeat_ms(), Relaxed);
        let queued = self.queued().map_or(-1, |queued| i64::try_from(queued).unwrap_or(i64::MAX));
        self.client_handle.queued.store(queued, Relaxed);
        self.client_handle.watched.store(u32::try_from(self.watched()).unwrap_or(u32::MAX), Relaxed);
    }

    /// The place of the last command in the command table and that of its subcommand; past the end: it is unknown.
    #[inline]
    pub(crate) fn last_command(&self) -> (usize, Option<usize>) {
        self.last
    }

    /// Whether the last command was refused before it ran.
    pub(crate) fn was_refused(&self) -> bool {
        self.refused
    }

    /// The protocol version that answers are to be written in.
    #[inline]
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }

    pub(crate) fn set_version(&mut self, version: Version) {
        self.version = version;
        self.look_again();
    }

    pub(crate) fn name(&self) -> Arc<[u8]> {
        self.client_handle.name()
    }

    pub(crate) fn set_name(&mut self, name: &[u8]) {
        self.client_handle.set_name(name);
    }

    /// Selects a database; `number` is less than the number of databases.
    pub(crate) fn select(&mut self, number: usize) {
        self.number = number;
        self.client_handle.database.store(u8::try_from(number).unwrap_or(u8::MAX), Relaxed);
        self.database = self.host.catalog.database(number).clone();
        self.is_late = !self.database.answers_at_once();
    }

    pub(crate) fn table(&self, name: &[u8]) -> Result<Arc<Table>, Answer> {
        command::named_table(&context(&self.host, &self.database), name)
    }

    /// The same for who follows it: a partitioned one is followed from every node.
    pub(crate) fn followable(&self, name: &[u8]) -> Result<Arc<Table>, Answer> {
        let whole =
            std::str::from_utf8(name).ok().and_then(|name| self.host.catalog.table_as_whole(name).ok());
        whole.filter(|table| table.partitions().is_some()).map_or_else(|| self.table(name), Ok)
    }

    /// Whether the client may run commands.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// The user the client has authenticated as.
    pub(crate) fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// Whether the credentials are right; if so, the client is that user from now on.
    pub(crate) fn authenticate(&mut self, user: &[u8], password: &[u8]) -> bool {
        let Some(user) = self.host.users.authenticate(user, password) else { return false };
        self.client_handle.set_user(user.name().clone());
        self.user = user;
        self.authenticated = true;
        self.look_again();
        true
    }

    /// Whether the connection is to be closed once all that was answered is written.
    #[inline]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    pub(crate) fn close(&mut self) {
        self.closing = true;
    }

    /// Acts for the user of this name, who may also run commands that concern the server or others if it `administers`. `false`: there is no such user.
    pub(crate) fn act_for(&mut self, user: &[u8], administers: bool) -> bool {
        let Some(user) = self.host.users.find(user) else { return false };
        self.client_handle.set_user(user.name().clone());
        (self.user, self.administers) = (user, administers);
        self.look_again();
        true
    }

    /// Back to the state of a client that has just connected; number and address stay.
    pub(crate) fn reset(&mut self) {
        self.discard();
        self.follows.clear();
        self.ignore_all();
        self.select(0);
        self.client_handle.set_name(b"");
        self.version = Version::Resp2;
        self.reply_mode = ReplyMode::default();
        self.reads_here = false;
        self.user = self.host.users.default_user();
        self.client_handle.set_user(self.user.name().clone());
        self.authenticated = !self.host.users.need_password();
        self.client_handle.no_evict.store(false, Relaxed);
        self.look_again();
    }

    /// Notes whether commands must be looked at before they run, and tells others what has changed.
    pub(super) fn look_again(&mut self) {
        self.special = !self.authenticated
            || self.queue.is_some()
            || self.return_to.is_some()
            || self.is_subscriber()
            || !self.user.may_do_everything();
        self.client_handle.resp3.store(self.version == Version::Resp3, Relaxed);
        self.show_subscriptions();
    }
}
