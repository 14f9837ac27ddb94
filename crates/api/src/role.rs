//! Roles, which control a user's HTTP access to the node in addition to the user's table permissions.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A user's access level over HTTP. Each role includes the preceding ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Read-only access.
    Viewer,
    /// Can also take and verify backups, and cancel long-running work.
    Operator,
    /// Full access.
    Admin,
}

impl Role {
    /// All roles in ascending order.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Admin];

    /// The name used in settings.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The role of one user, in settings `NAME=viewer`, `NAME=operator` or `NAME=admin`.
///
/// ```
/// use mnemon_api::{Role, RoleSpec};
///
/// let ada: RoleSpec = "ada=operator".parse()?;
/// assert_eq!((ada.user.as_str(), ada.role), ("ada", Role::Operator));
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleSpec {
    /// The user's name.
    pub user: String,
    /// The user's role.
    pub role: Role,
}

impl fmt::Display for RoleSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.user, self.role)
    }
}

impl FromStr for RoleSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = text.split_once('=').filter(|(user, _)| !user.is_empty());
        let found = named.and_then(|(user, name)| {
            let role = Role::ALL.into_iter().find(|role| role.as_str().eq_ignore_ascii_case(name))?;
            Some(Self { user: user.to_owned(), role })
        });
        found.ok_or_else(|| {
            "expected NAME=viewer, NAME=operator or NAME=admin, for example ada=viewer".to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_read_as_it_is_written_and_nothing_else_is() {
        for role in Role::ALL {
            let spec = RoleSpec { user: "ada".to_owned(), role };
            assert_eq!(spec.to_string().parse(), Ok(spec));
        }
        assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
        for text in ["", "ada", "=admin", "ada=", "ada=root", "ada=viewer=admin"] {
            assert!(text.parse::<RoleSpec>().is_err(), "{text}");
        }
    }
}
