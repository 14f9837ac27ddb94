//! Users, their passwords, and the tables they may read and write.
//!
//! A client that has not given a user name is `default`. That user may do everything, and if it has no
//! password, every client is authenticated as it. Named users come from the settings, which can be reloaded.
//! Each may read or write the tables whose names match its patterns (`db0`…`db15` count as tables), and use its
//! [`channels`].
//! Administrative commands are restricted to `default` and, over HTTP, to users whose role allows them.
//!
//! Invariant: a password is stored only as its SHA-256 digest and is compared in constant time.

mod channels;
mod grant;

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

pub(crate) use grant::Rights;
pub use grant::{Grant, UserSpec};

/// The name of the default user.
const DEFAULT: &str = "default";

/// A user.
#[derive(Debug, Clone)]
pub(crate) struct User {
    name: Arc<str>,
    /// The SHA-256 digest of the password. With `None`, any password is accepted.
    secret: Option<[u8; 32]>,
    /// The user's permissions. With `None`, everything is allowed. A reload replaces them in place,
    /// so that they also apply to connected clients.
    rights: Option<Arc<ArcSwap<Rights>>>,
}

impl User {
    fn default_with(password: Option<&str>) -> Self {
        let secret = password.filter(|password| !password.is_empty()).map(|text| digest(text.as_bytes()));
        Self { name: DEFAULT.into(), secret, rights: None }
    }

    /// A restricted user that another node has authenticated.
    pub(crate) fn of_other_node(rights: Rights) -> Self {
        Self {
            name: "another node".into(),
            secret: None,
            rights: Some(Arc::new(ArcSwap::from_pointee(rights))),
        }
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Whether the user has unrestricted access.
    pub(crate) fn may_do_everything(&self) -> bool {
        self.rights.is_none()
    }

    pub(crate) fn may_read(&self, table: &[u8]) -> bool {
        self.has(|rights| rights.may_read(table))
    }

    pub(crate) fn may_write(&self, table: &[u8]) -> bool {
        self.has(|rights| rights.grants.iter().any(|grant| grant.allows_write(table)))
    }

    /// Whether lists of tables show this one to the user.
    pub(crate) fn may_list(&self, table: &str) -> bool {
        self.may_read(table.as_bytes()) || self.may_write(table.as_bytes())
    }

    pub(crate) fn may_read_all(&self) -> bool {
        self.has(|rights| rights.on_all_tables().any(|grant| grant.read))
    }

    pub(crate) fn may_write_all(&self) -> bool {
        self.has(|rights| rights.on_all_tables().any(|grant| grant.write))
    }

    pub(crate) fn may_receive(&self, channel: &[u8]) -> bool {
        self.has(|rights| rights.may_receive(channel))
    }

    fn has(&self, is_allowed: impl FnOnce(&Rights) -> bool) -> bool {
        self.rights.as_ref().is_none_or(|rights| is_allowed(&rights.load()))
    }

    /// The user's permissions; `None` if everything is allowed.
    pub(crate) fn rights(&self) -> Option<Arc<Rights>> {
        self.rights.as_ref().map(|rights| rights.load_full())
    }

    /// The password's SHA-256 in hexadecimal; `None`: there is no password.
    pub(crate) fn password_hash_hex(&self) -> Option<String> {
        self.secret.as_ref().map(hex)
    }

    /// Checks a password. The time taken depends only on its length.
    fn accepts(&self, password: &[u8]) -> bool {
        let Some(secret) = &self.secret else { return true };
        let given = digest(password);
        secret.iter().zip(given).fold(0, |difference, (one, other)| difference | (one ^ other)) == 0
    }
}

fn digest(text: &[u8]) -> [u8; 32] {
    Sha256::digest(text).into()
}

fn hex(hash: &[u8; 32]) -> String {
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The access that a reload has revoked from a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Revocation {
    /// The user was removed.
    User,
    /// Some of the user's permissions were removed.
    Rights,
}

/// The users of a server.
#[derive(Debug)]
pub(crate) struct Users {
    default: ArcSwap<User>,
    named: ArcSwap<Vec<Arc<User>>>,
    /// The digest of the last password from the settings, which `CONFIG SET` does not change.
    configured: Mutex<Option<[u8; 32]>>,
    /// Serializes reloads.
    reloading: Mutex<()>,
}

impl Users {
    pub(crate) fn new(password: Option<&str>, named: &[UserSpec]) -> Self {
        let default = User::default_with(password);
        let users = Self {
            configured: Mutex::new(default.secret),
            default: ArcSwap::from_pointee(default),
            named: ArcSwap::from_pointee(Vec::new()),
            reloading: Mutex::new(()),
        };
        users.replace_named(named);
        users
    }

    /// Replaces the named users, and returns those whose access was reduced. Clients of a removed user are
    /// left without permissions.
    pub(crate) fn replace_named(&self, specs: &[UserSpec]) -> Vec<(Arc<str>, Revocation)> {
        let _reloading = self.reloading.lock();
        let previous = self.named.load_full();
        let mut revoked = Vec::new();
        for user in previous.as_slice() {
            let Some(rights) = &user.rights else { continue };
            let spec = specs.iter().find(|spec| spec.name.as_bytes() == user.name.as_bytes());
            let old = rights.swap(Arc::new(spec.map(Rights::of).unwrap_or_default()));
            match spec {
                None => revoked.push((user.name.clone(), Revocation::User)),
                Some(spec) if old.is_included_in(spec) => {}
                Some(_) => revoked.push((user.name.clone(), Revocation::Rights)),
            }
        }
        let named = specs.iter().map(|spec| {
            let known = previous.iter().find(|user| user.name.as_bytes() == spec.name.as_bytes());
            let rights = match known {
                Some(user) => user.rights.clone(),
                None => Some(Arc::new(ArcSwap::from_pointee(Rights::of(spec)))),
            };
            let secret = Some(digest(spec.password.as_bytes()));
            Arc::new(User { name: spec.name.as_str().into(), secret, rights })
        });
        self.named.store(Arc::new(named.collect()));
        revoked
    }

    /// A SHA-256 digest of `lines` and of all names, password hashes and grants, regardless of their order.
    /// Empty if there are no lines, no password and no named users.
    pub(crate) fn digest_with(&self, mut lines: Vec<String>) -> String {
        for user in self.all() {
            lines.extend(user.password_hash_hex().map(|hash| format!("{} #{hash}", user.name)));
            let rights = user.rights().unwrap_or_default();
            lines.extend(rights.grants.iter().map(|grant| format!("{} {grant}", user.name)));
            lines.extend(rights.channels.iter().map(|pattern| format!("{} &{pattern}", user.name)));
        }
        if lines.is_empty() {
            return String::new();
        }
        lines.sort_unstable();
        hex(&digest(lines.join("\n").as_bytes()))
    }

    /// The user of a client that has not authenticated as another.
    pub(crate) fn default_user(&self) -> Arc<User> {
        self.default.load_full()
    }

    /// Whether a client must authenticate before it may do anything.
    pub(crate) fn need_password(&self) -> bool {
        self.default.load().secret.is_some()
    }

    /// Whether a password is required and the settings had one.
    pub(crate) fn has_configured_password(&self) -> bool {
        self.need_password() && self.configured.lock().is_some()
    }

    /// Sets the password of `default`; an empty string removes it. Connected clients stay authenticated.
    pub(crate) fn set_password(&self, password: &str) {
        self.default.store(Arc::new(User::default_with(Some(password))));
    }

    /// Applies the password from reloaded settings, unless it is empty. If the settings still have the same
    /// password, one that has replaced it at run time remains, because the configured one may have been exposed.
    pub(crate) fn reload_password(&self, password: &str) {
        let secret = User::default_with(Some(password)).secret;
        let mut configured = self.configured.lock();
        if secret.is_some() && (*configured != secret || !self.need_password()) {
            *configured = secret;
            self.set_password(password);
        }
    }

    /// The user with this name, if the password is correct.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        match self.find(name) {
            Some(user) => user.accepts(password).then_some(user),
            None => {
                // Check the password anyway, so that timing does not reveal whether the user exists.
                let _ = self.default_user().accepts(password);
                None
            }
        }
    }

    /// The user of this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<Arc<User>> {
        if name == DEFAULT.as_bytes() {
            return Some(self.default_user());
        }
        self.named.load().iter().find(|user| user.name.as_bytes() == name).cloned()
    }

    /// All users, sorted by name.
    pub(crate) fn all(&self) -> Vec<Arc<User>> {
        let mut all: Vec<Arc<User>> =
            self.named.load().iter().cloned().chain([self.default_user()]).collect();
        all.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_needs_its_own_password() {
        let ada: UserSpec = "ada:pw:rw:users".parse().unwrap();
        let users = Users::new(Some("secret"), &[ada]);
        assert!(users.need_password());
        assert!(users.authenticate(b"ada", b"pw").is_some());
        for (name, password) in
            [("ada", "secret"), ("ada", ""), ("ada", "pw1"), ("bob", "pw"), ("default", "pw"), ("ADA", "pw")]
        {
            assert!(users.authenticate(name.as_bytes(), password.as_bytes()).is_none(), "{name} {password}");
        }
        let default = users.authenticate(b"default", b"secret").unwrap();
        assert!(default.may_do_everything() && default.may_write(b"anything"));
    }

    #[test]
    fn the_digest_covers_passwords_and_rights_but_not_their_order() {
        let digest_of = |password: &str, specs: &[&str]| {
            let specs: Vec<UserSpec> = specs.iter().map(|spec| spec.parse().unwrap()).collect();
            Users::new(Some(password), &specs).digest_with(Vec::new())
        };
        let (ada, bob) = ("ada:pw:rw:users", "bob:pw:r:*");
        let original = digest_of("first", &[ada, bob]);
        assert_eq!(digest_of("first", &[bob, ada]), original);
        assert_ne!(digest_of("second", &[ada, bob]), original);
        assert_ne!(digest_of("first", &["ada:new:rw:users", bob]), original);
        assert_ne!(digest_of("first", &["ada:pw:r:users", bob]), original);
        assert_eq!(digest_of("", &[]), "");
    }

    #[test]
    fn a_reload_neither_restores_a_replaced_password_nor_removes_one() {
        let users = Users::new(Some("exposed"), &[]);
        let admits = |password: &str| users.authenticate(b"default", password.as_bytes()).is_some();
        users.set_password("replacement");
        for configured in ["exposed", "", "exposed"] {
            users.reload_password(configured);
            assert!(admits("replacement") && !admits("exposed"), "{configured}");
        }
        users.reload_password("edited");
        assert!(admits("edited") && !admits("replacement"));
    }

    #[test]
    fn an_empty_password_is_none() {
        let users = Users::new(None, &[]);
        assert!(!users.need_password() && users.authenticate(b"default", b"whatever").is_some());
        users.set_password("new");
        assert!(users.need_password() && users.authenticate(b"default", b"whatever").is_none());
        users.set_password("");
        assert!(!users.need_password());
    }

    #[test]
    fn the_password_itself_is_not_kept() {
        let users = Users::new(Some("secret"), &[]);
        let secret = users.default_user().password_hash_hex().unwrap();
        assert_eq!(secret, "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b");
        assert!(!format!("{users:?}").contains("secret\""));
    }
}
