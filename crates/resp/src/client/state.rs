//! Accessors and small updates for a client's client state.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use mnemon_table::{DATABASES, Table};

use crate::answer::Answer;
use crate::client::{Client, ReplyMode, TrackedCall, context};
use crate::client_handle::ClientHandle;
use crate::command;
use crate::host::Host;
use crate::protocol::Version;
use crate::routing::Caller;
use crate::users::User;

/// The kind of Redis server as which a port answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Standalone,
    Cluster,
    Sentinel,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Cluster => "cluster",
            Self::Sentinel => "sentinel",
        }
    }
}

impl Client {
    /// A client without a client connection, for commands that have already been authorized.
    pub(crate) fn forwarded(host: &Arc<Host>, database: usize, version: Version) -> Self {
        let mut client = Self::new(host.clone(), "another node");
        (client.authenticated, client.may_wait) = (true, false);
        client.set_version(version);
        client.select(database.min(DATABASES - 1));
        client
    }

    /// A client that runs the commands of routed calls.
    pub(crate) fn serving(host: &Arc<Host>) -> Self {
        let mut client = Self::forwarded(host, 0, Version::default());
        client.serves_node = true;
        client
    }

    /// Prepares for a call of `caller`. `partition` replaces the selected database.
    pub(crate) fn begin_call(
        &mut self,
        caller: &Caller,
        partition: Option<Arc<Table>>,
        tracked: Option<TrackedCall>,
    ) {
        if self.version != caller.version {
            self.set_version(caller.version);
        }
        self.select(caller.database.min(DATABASES - 1));
        self.script_user = Some(caller.user.clone());
        if let Some(partition) = partition {
            self.commits_asynchronously = !partition.answers_at_once();
            self.database = partition;
        }
        (self.speaks_cluster, self.tracked) = (caller.speaks_cluster, tracked);
        self.commits_asynchronously |= tracked.is_some();
    }

    pub(crate) fn set_mode(&mut self, mode: Mode) {
        (self.speaks_cluster, self.is_sentinel) = (mode == Mode::Cluster, mode == Mode::Sentinel);
        self.refresh_state();
    }

    pub(crate) fn mode(&self) -> Mode {
        match (self.speaks_cluster, self.is_sentinel) {
            (true, _) => Mode::Cluster,
            (_, true) => Mode::Sentinel,
            _ => Mode::Standalone,
        }
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// The client ID.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.client_handle.id
    }

    /// The client state that is shared with other threads.
    pub(crate) fn client_handle(&self) -> &Arc<ClientHandle> {
        &self.client_handle
    }

    /// Registers the waker for this client. Does nothing if the waker is unchanged.
    #[inline]
    pub(crate) fn register_waker(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.client_handle.set_waker(waker);
            self.waker = Some(waker.clone());
        }
    }

    /// Publishes the client's activity to its shared handle. Costs a few relaxed stores.
    #[inline]
    pub(crate) fn show(&self) {
        let (place, subcommand) = self.last;
        self.client_handle.command.store(command::command_code(place, subcommand), Relaxed);
        self.client_handle.active_ms.store(self.host.heartbeat_ms(), Relaxed);
        let queued = self.queued().map_or(-1, |queued| i64::try_from(queued).unwrap_or(i64::MAX));
        self.client_handle.queued.store(queued, Relaxed);
        self.client_handle.watched.store(u32::try_from(self.watched()).unwrap_or(u32::MAX), Relaxed);
    }

    /// The indexes of the last command and its subcommand in the command table. Out of range for an unknown
    /// command.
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
        self.refresh_state();
    }

    pub(crate) fn name(&self) -> Arc<[u8]> {
        self.client_handle.name()
    }

    /// Selects a database; `number` is less than the number of databases.
    pub(crate) fn select(&mut self, number: usize) {
        self.number = number;
        self.client_handle.database.store(u8::try_from(number).unwrap_or(u8::MAX), Relaxed);
        self.database = self.host.catalog.database(number).clone();
        self.commits_asynchronously = !self.database.answers_at_once();
    }

    pub(crate) fn table(&self, name: &[u8]) -> Result<Arc<Table>, Answer> {
        command::named_table(&context(&self.host, &self.database), name)
    }

    /// Looks up a table to subscribe to, wherever its rows are.
    pub(crate) fn subscribable_table(&self, name: &[u8]) -> Result<Arc<Table>, Answer> {
        let whole = std::str::from_utf8(name).ok().and_then(|name| self.host.catalog.get(name).ok());
        whole.filter(|table| table.is_remote()).map_or_else(|| self.table(name), Ok)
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

    /// Checks the credentials and, if they are valid, switches the client to that user.
    pub(crate) fn authenticate(&mut self, user: &[u8], password: &[u8]) -> bool {
        let Some(user) = self.host.users.authenticate(user, password) else { return false };
        self.client_handle.set_user(user.clone());
        self.user = user;
        self.authenticated = true;
        self.refresh_state();
        true
    }

    /// Whether the connection should close once all replies are written.
    #[inline]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    pub(crate) fn close(&mut self) {
        self.closing = true;
    }

    /// Switches to the named user. With `administers`, the user may also run commands that affect the server
    /// or other clients. Returns `false` if the user does not exist.
    pub(crate) fn act_for(&mut self, user: &[u8], administers: bool) -> bool {
        let Some(user) = self.host.users.find(user) else { return false };
        self.client_handle.set_user(user.clone());
        (self.user, self.administers) = (user, administers);
        self.refresh_state();
        true
    }

    /// Resets the client to that of a new client, keeping its ID and address.
    pub(crate) fn reset(&mut self) {
        self.discard();
        self.follows.clear();
        self.unsubscribe_all();
        self.select(0);
        self.client_handle.set_name(b"");
        self.version = Version::Resp2;
        self.reply_mode = ReplyMode::default();
        self.allows_stale_reads = false;
        self.user = self.host.users.default_user();
        self.client_handle.set_user(self.user.clone());
        self.authenticated = !self.host.users.need_password();
        self.client_handle.no_evict.store(false, Relaxed);
        self.client_handle.no_touch.store(false, Relaxed);
        self.refresh_state();
    }

    /// Recomputes whether commands need extra checks, and publishes the state to the shared handle.
    pub(super) fn refresh_state(&mut self) {
        self.needs_extra_checks = !self.authenticated
            || self.is_sentinel
            || self.queue.is_some()
            || self.return_to.is_some()
            || self.is_subscriber()
            || self.listening.tracking.is_some()
            || !self.user.may_do_everything();
        self.client_handle.resp3.store(self.version == Version::Resp3, Relaxed);
        self.publish_subscription_counts();
    }
}
