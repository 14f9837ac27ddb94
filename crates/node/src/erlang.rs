//! The listener for Erlang nodes, which act with the permissions of a configured user.

use std::sync::Arc;

use mnemon_erlang::{ErlangServer, Rights};
use mnemon_resp::Host;
use mnemon_table::Catalog;

use crate::config::ErlangSettings;
use crate::error::NodeError;

/// The permissions of Erlang nodes: those of `user`, or none if it is not set.
struct UserRights {
    accounts: Arc<Host>,
    user: Option<String>,
}

impl Rights for UserRights {
    fn may_read(&self, table: &str) -> bool {
        self.user.as_ref().is_some_and(|user| self.accounts.may_read(user, table))
    }

    fn may_write(&self, table: &str) -> bool {
        self.user.as_ref().is_some_and(|user| self.accounts.may_write(user, table))
    }

    fn user(&self) -> &str {
        self.user.as_deref().unwrap_or_default()
    }

    fn may_call(&self) -> bool {
        self.user.as_ref().is_some_and(|user| self.accounts.has_user(user))
    }
}

/// The listener for Erlang nodes, if configured.
pub(crate) fn server(
    settings: ErlangSettings,
    catalog: &Arc<Catalog>,
    accounts: &Arc<Host>,
) -> Result<Option<ErlangServer>, NodeError> {
    let ErlangSettings { config, user } = settings;
    let Some(config) = config else { return Ok(None) };
    let rights = UserRights { accounts: accounts.clone(), user };
    Ok(Some(ErlangServer::bind(config, catalog.clone(), Arc::new(rights))?))
}

#[cfg(test)]
mod tests {
    use mnemon_resp::{Settings, UserSpec};
    use mnemon_store::SystemClock;

    use super::*;

    #[test]
    fn erlang_nodes_have_the_permissions_of_their_user() {
        let users: Vec<UserSpec> = vec!["ada:pw:rw:users:r:orders*".parse().unwrap()];
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let settings = Settings { password: Some("s3cret".to_owned()), users, ..Settings::default() };
        let accounts = Arc::new(Host::new(catalog, settings));
        let rights =
            |user: Option<&str>| UserRights { accounts: accounts.clone(), user: user.map(str::to_owned) };
        let ada = rights(Some("ada"));
        assert!(ada.may_write("users") && ada.may_read("orders1") && ada.may_call());
        assert!(!ada.may_write("orders1") && !ada.may_read("secrets"));
        let nobody = rights(None);
        assert!(!nobody.may_read("users") && !nobody.may_write("users") && !nobody.may_call());
        assert!(rights(Some("default")).may_write("secrets"));
        accounts.reload_users(None, &[]);
        assert!(!ada.may_read("users") && !ada.may_call());
    }
}
