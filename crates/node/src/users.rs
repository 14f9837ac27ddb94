//! Validates the user, role and password settings against each other.

#[cfg(feature = "http")]
use mnemon_http::{Role, RoleSpec};
use mnemon_resp::UserSpec;

/// Whether there is a user of this name.
pub(crate) fn is_known(name: &str, users: &[UserSpec]) -> bool {
    name == "default" || users.iter().any(|user| user.name == name)
}

/// Checks the settings `password` and `user`.
///
/// # Errors
/// The name of the invalid setting and the reason.
pub(crate) fn check(password: Option<&str>, users: &[UserSpec]) -> Result<(), (&'static str, String)> {
    if !users.is_empty() && password.is_none_or(str::is_empty) {
        let cause = "a password is required when users are defined; otherwise any client has full access as the \
         default user";
        return Err(("password", cause.to_owned()));
    }
    for (place, user) in users.iter().enumerate() {
        if users.iter().take(place).any(|other| other.name == user.name) {
            return Err(("user", format!("{} is defined twice", user.name)));
        }
    }
    Ok(())
}

/// Checks the setting `role`.
///
/// # Errors
/// The name of the invalid setting and the reason.
#[cfg(feature = "http")]
pub(crate) fn check_roles(users: &[UserSpec], roles: &[RoleSpec]) -> Result<(), (&'static str, String)> {
    for (place, RoleSpec { user, .. }) in roles.iter().enumerate() {
        if !is_known(user, users) {
            return Err(("role", format!("there is no user {user}; define it with the `user` setting")));
        }
        if roles.iter().take(place).any(|other| other.user == *user) {
            let cause = format!("{user} has two roles; assign only the higher one, which includes the other");
            return Err(("role", cause));
        }
    }
    Ok(())
}

/// Checks that reloaded roles do not make `default` an admin by omitting its role.
///
/// # Errors
/// The name of the invalid setting and the reason.
#[cfg(feature = "http")]
pub(crate) fn check_reloaded_roles(
    current: &[RoleSpec],
    reloaded: &[RoleSpec],
) -> Result<(), (&'static str, String)> {
    let of_default =
        |roles: &[RoleSpec]| roles.iter().find(|spec| spec.user == "default").map(|spec| spec.role);
    match (of_default(current), of_default(reloaded)) {
        (Some(role), None) if role < Role::Admin => {
            let cause = format!(
                "the settings no longer have default={role}, which would make the default user an admin; \
                 restore it, or set default=admin"
            );
            Err(("role", cause))
        }
        _ => Ok(()),
    }
}

#[cfg(all(test, feature = "http"))]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_conflicting_setting() {
        let refused = |password, users: &[&str], roles: &[&str]| {
            let users: Vec<UserSpec> = users.iter().map(|user| user.parse().unwrap()).collect();
            let roles: Vec<RoleSpec> = roles.iter().map(|role| role.parse().unwrap()).collect();
            check(password, &users)
                .and_then(|()| check_roles(&users, &roles))
                .err()
                .map(|(setting, _)| setting)
        };
        let ada = "ada:pw:rw:*";
        assert_eq!(refused(Some("s3cret"), &[ada], &["ada=viewer", "default=operator"]), None);
        assert_eq!(refused(None, &[], &["default=viewer"]), None);
        assert_eq!(refused(Some(""), &[ada], &[]), Some("password"));
        assert_eq!(refused(Some("s3cret"), &[ada, ada], &[]), Some("user"));
        assert_eq!(refused(Some("s3cret"), &[ada], &["bob=viewer"]), Some("role"));
        assert!(!is_known("bob", &["ada:pw:rw:*".parse().unwrap()]));
        assert_eq!(refused(Some("s3cret"), &[ada], &["ada=viewer", "ada=admin"]), Some("role"));
    }
}
