//! Queries for the code that embeds a server: connected clients and access checks.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_table::Catalog;

use crate::client_handle::CloseReason;
use crate::command::command_name;
use crate::host::Host;
use crate::users::{Revocation, UserSpec};

/// A connected client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientInfo {
    /// The client ID, which is unique within this server.
    pub id: u64,
    /// The client's address.
    pub address: String,
    /// The name that the client set; may be empty.
    pub name: String,
    /// The authenticated user.
    pub user: String,
    /// The selected database.
    pub database: u8,
    /// Whether the client uses RESP3.
    pub is_resp3: bool,
    /// Milliseconds since the client connected.
    pub age_ms: u64,
    /// Milliseconds since the client's last activity.
    pub idle_ms: u64,
    /// The client's last command and subcommand; `NULL` if it has sent none.
    pub command: String,
}

impl Host {
    /// The tables that are served.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// The first `limit` connected clients with IDs greater than `after`, in ID order. O(limit · log
    /// clients).
    #[must_use]
    pub fn clients(&self, after: u64, limit: usize) -> Vec<ClientInfo> {
        let now_ms = self.monotonic_ms();
        let clients = self.client_registry.iter_after(after).take(limit).map(|client| ClientInfo {
            id: client.id,
            address: client.peer.clone(),
            name: String::from_utf8_lossy(&client.name()).into_owned(),
            user: client.user().to_string(),
            database: client.database.load(Relaxed),
            is_resp3: client.resp3.load(Relaxed),
            age_ms: now_ms.saturating_sub(client.connected_at_ms),
            idle_ms: now_ms.saturating_sub(client.active_ms.load(Relaxed)),
            command: command_name(client.command.load(Relaxed)),
        });
        clients.collect()
    }

    /// Whether clients must authenticate.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.users.need_password()
    }

    /// Whether clients must authenticate, and not only because of `CONFIG SET requirepass`.
    #[must_use]
    pub fn has_configured_password(&self) -> bool {
        self.users.has_configured_password()
    }

    /// Replaces the named users and, if the settings have a new one, the password of `default`. As with
    /// Redis's `ACL LOAD`, clients of a removed user are disconnected, and other clients stay authenticated
    /// and get their new permissions immediately.
    pub fn reload_users(&self, password: Option<&str>, users: &[UserSpec]) {
        if let Some(password) = password {
            self.users.reload_password(password);
        }
        let revoked = self.users.replace_named(users);
        for client in self.client_registry.iter() {
            let user = client.user();
            let Some((_, revocation)) = revoked.iter().find(|(name, _)| *name == user) else { continue };
            // Subscriptions, queued commands and blocked commands were authorized with the old permissions.
            let uses_old_rights =
                client.subscribed.any() || client.queued.load(Relaxed) >= 0 || client.blocked.load(Relaxed);
            if *revocation == Revocation::User || uses_old_rights {
                client.order(CloseReason::Kill);
            }
        }
    }

    /// A digest of the users, their passwords, their permissions and `roles`, for comparison with other
    /// nodes. Empty if there are none. Do not show it to clients, who could test guesses of passwords.
    #[must_use]
    pub fn users_digest(&self, roles: Vec<String>) -> String {
        self.users.digest_with(roles)
    }

    /// Whether a user of this name exists.
    #[must_use]
    pub fn has_user(&self, user: &str) -> bool {
        self.users.find(user.as_bytes()).is_some()
    }

    /// Checks a user's password. If no password is set, any password is accepted for `default`.
    #[must_use]
    pub fn admits(&self, user: &str, password: &str) -> bool {
        self.users.authenticate(user.as_bytes(), password.as_bytes()).is_some()
    }

    /// Whether a user may read the records of a table.
    #[must_use]
    pub fn may_read(&self, user: &str, table: &str) -> bool {
        self.users.find(user.as_bytes()).is_some_and(|user| user.may_read(table.as_bytes()))
    }

    /// Whether a user may read every table, whatever its name.
    #[must_use]
    pub fn may_read_all(&self, user: &str) -> bool {
        self.users.find(user.as_bytes()).is_some_and(|user| user.may_read_all())
    }

    /// Whether a user may write every table, whatever its name.
    #[must_use]
    pub fn may_write_all(&self, user: &str) -> bool {
        self.users.find(user.as_bytes()).is_some_and(|user| user.may_write_all())
    }

    /// Whether a user may write the records of a table.
    #[must_use]
    pub fn may_write(&self, user: &str, table: &str) -> bool {
        self.users.find(user.as_bytes()).is_some_and(|user| user.may_write(table.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::ManualClock;
    use mnemon_table::Catalog;

    use crate::protocol::ArgsBuf;
    use crate::{Client, Host, Settings, UserSpec};

    fn host(settings: Settings) -> Arc<Host> {
        Arc::new(Host::new(Arc::new(Catalog::local(Box::new(ManualClock::at(1_000)))), settings))
    }

    #[test]
    fn clients_come_in_pages() {
        let host = host(Settings::default());
        let clients: Vec<Client> = (0..3).map(|n| Client::new(host.clone(), format!("peer{n}"))).collect();
        let first = host.clients(0, 2);
        let ids: Vec<u64> = first.iter().map(|client| client.id).collect();
        let rest = host.clients(ids[1], 10);
        assert_eq!((first.len(), rest.len(), rest[0].address.as_str()), (2, 1, "peer2"));
        drop(clients);
        assert_eq!(host.clients(0, 10), []);
    }

    #[test]
    fn users_are_known_by_their_passwords_and_have_their_rights() {
        let users = vec!["ada:pw:r:orders".parse().unwrap()];
        let open = host(Settings { users: users.clone(), ..Settings::default() });
        assert!(!open.is_protected() && open.admits("default", "whatever"));
        let closed = host(Settings { password: Some("s3cret".to_owned()), users, ..Settings::default() });
        assert!(closed.is_protected() && closed.admits("default", "s3cret") && closed.admits("ada", "pw"));
        for (user, password) in [("default", "wrong"), ("ada", "s3cret"), ("ada", "wrong"), ("bob", "s3cret")]
        {
            assert!(!closed.admits(user, password), "{user}");
        }
        assert!(closed.may_read("ada", "orders") && !closed.may_write("ada", "orders"));
        assert!(closed.may_write("default", "stock") && !closed.may_read("ada", "stock"));
        assert!(!closed.may_read("bob", "orders"));
        let mut client = Client::new(closed.clone(), "peer");
        let auth: ArgsBuf = ["AUTH", "ada", "pw"].iter().collect();
        drop(client.execute(auth.as_args()));
        assert_eq!(closed.clients(0, 1)[0].user, "ada");
    }

    #[test]
    fn a_reload_disconnects_only_clients_that_would_retain_lost_rights() {
        let specs =
            |texts: &[&str]| -> Vec<UserSpec> { texts.iter().map(|text| text.parse().unwrap()).collect() };
        let users = specs(&["ada:pw:rw:db0", "bob:pw:r:db0", "eve:pw:r:db0"]);
        let host = host(Settings { password: Some("s3cret".to_owned()), users, ..Settings::default() });
        let connect = |user: &str, in_multi: bool| {
            let mut client = Client::new(host.clone(), "peer");
            assert!(client.authenticate(user.as_bytes(), b"pw"));
            if in_multi {
                let multi: ArgsBuf = ["MULTI"].iter().collect();
                drop(client.execute(multi.as_args()));
                client.show();
            }
            client
        };
        let clients =
            [connect("ada", false), connect("ada", true), connect("bob", true), connect("eve", false)];
        host.reload_users(None, &specs(&["ada:new:r:db0", "bob:pw:rw:db0,db1"]));
        let closed = clients.each_ref().map(|client| client.handle.ordered().is_some());
        assert_eq!(closed, [false, true, false, true]);
        let [ada, _, bob, eve] = clients.each_ref().map(|client| &client.executor.user);
        assert!(ada.may_read(b"db0") && !ada.may_write(b"db0"));
        assert!(bob.may_write(b"db1") && !eve.may_read(b"db0"));
        assert!(host.admits("ada", "new") && !host.admits("ada", "pw") && host.is_protected());
    }
}
