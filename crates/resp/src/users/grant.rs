//! Table permissions and their configuration syntax.

use mnemon_channels::glob;

use std::str::FromStr;

/// The longest name of a user, in bytes.
const NAME_MAX: usize = 64;

/// Permissions on the tables that match some patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// Whether the user may read the rows of the matching tables.
    pub read: bool,
    /// Whether the user may write, create and drop the matching tables.
    pub write: bool,
    /// Name patterns. `*`, `?` and `[…]` work as in `KEYS`.
    pub tables: Vec<String>,
}

impl Grant {
    fn is_for(&self, table: &[u8]) -> bool {
        self.tables.iter().any(|pattern| glob::matches_case_sensitive(pattern.as_bytes(), table))
    }

    pub(crate) fn allows_read(&self, table: &[u8]) -> bool {
        self.read && self.is_for(table)
    }

    pub(crate) fn allows_write(&self, table: &[u8]) -> bool {
        self.write && self.is_for(table)
    }

    /// Whether `others` give at least these rights for each pattern. Patterns are compared as text.
    pub(crate) fn is_included_in(&self, others: &[Self]) -> bool {
        self.tables.iter().all(|pattern| {
            let matching = || others.iter().filter(|other| other.tables.contains(pattern));
            (!self.read || matching().any(|other| other.read))
                && (!self.write || matching().any(|other| other.write))
        })
    }
}

impl std::fmt::Display for Grant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rights = match (self.read, self.write) {
            (true, true) => "rw",
            (true, false) => "r",
            (false, true) => "w",
            (false, false) => "-",
        };
        write!(f, "{rights}:{}", self.tables.join(","))
    }
}

/// The permissions of a named user.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    pub(crate) grants: Vec<Grant>,
    /// The patterns of the user's channels.
    pub(crate) channels: Vec<String>,
}

impl Rights {
    pub(crate) fn of(spec: &UserSpec) -> Self {
        Self { grants: spec.grants.clone(), channels: spec.channels.clone() }
    }

    pub(crate) fn may_read(&self, table: &[u8]) -> bool {
        self.grants.iter().any(|grant| grant.allows_read(table))
    }

    /// The grants that apply to every table, whatever its name.
    pub(crate) fn on_all_tables(&self) -> impl Iterator<Item = &Grant> {
        self.grants.iter().filter(|grant| grant.tables.iter().any(|pattern| pattern == "*"))
    }

    /// Whether `spec` gives at least these rights. Patterns are compared as text.
    pub(crate) fn is_included_in(&self, spec: &UserSpec) -> bool {
        self.grants.iter().all(|grant| grant.is_included_in(&spec.grants))
            && self.channels.iter().all(|own| spec.channels.iter().any(|other| other == own || other == "*"))
    }
}

/// The configuration of a named user: `name:password:rights:tables`, optionally followed by more
/// `rights:tables` pairs, and then by channel patterns that each begin with `&`.
///
/// ```
/// use mnemon_resp::UserSpec;
///
/// let user: UserSpec = "ada:open sesame:rw:users,orders*:r:db0:&news:*,&jobs".parse()?;
/// assert_eq!(user.grants[0].tables, ["users", "orders*"]);
/// assert!(user.grants[1].read && !user.grants[1].write);
/// assert_eq!(user.channels, ["news:*", "jobs"]);
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct UserSpec {
    /// The user name. It must not be `default`.
    pub name: String,
    /// The password. It must not be empty, and in the text form it must not contain a colon.
    pub password: String,
    /// The user's permissions on tables. Everything else is denied.
    pub grants: Vec<Grant>,
    /// The patterns of the channels on which the user may publish and subscribe.
    pub channels: Vec<String>,
}

impl std::fmt::Debug for UserSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserSpec")
            .field("name", &self.name)
            .field("grants", &self.grants)
            .field("channels", &self.channels)
            .finish_non_exhaustive()
    }
}

impl FromStr for UserSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const FORM: &str =
            "the format is NAME:PASSWORD:RIGHTS:TABLES, for example ada:secret:rw:users,orders*";
        let mut parts = text.split(':').peekable();
        let (name, password) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let fits = |c: char| c.is_ascii_alphanumeric() || "_-.@".contains(c);
        if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(fits) {
            return Err(format!(
                "a user name must be 1 to {NAME_MAX} characters from a-z A-Z 0-9 _ - . @; {FORM}"
            ));
        }
        if name == "default" {
            return Err(
                "the user name 'default' is reserved; to give that user a password, use the password setting"
                    .to_owned(),
            );
        }
        if password.is_empty() {
            return Err(format!("the user {name} needs a password; {FORM}"));
        }
        let mut grants = Vec::new();
        while let Some(rights) = parts.next_if(|part| !part.starts_with('&')) {
            let (read, write) = match rights.to_ascii_lowercase().as_str() {
                "r" => (true, false),
                "w" => (false, true),
                "rw" => (true, true),
                _ => return Err(format!("the rights of the user {name} must be r, w or rw; {FORM}")),
            };
            let tables: Vec<String> =
                parts.next().unwrap_or_default().split(',').map(str::to_owned).collect();
            if tables.iter().any(|table| table.is_empty() || table.starts_with('&')) {
                return Err(format!("a table name is missing in the definition of the user {name}; {FORM}"));
            }
            grants.push(Grant { read, write, tables });
        }
        let channels = parse_channels(&Vec::from_iter(parts).join(":")).ok_or_else(|| {
            format!("each channel of the user {name} must begin with &, and follow the tables; {FORM}:&news*,&jobs")
        })?;
        if grants.is_empty() && channels.is_empty() {
            return Err(format!("the definition of the user {name} lacks rights and tables; {FORM}"));
        }
        Ok(Self { name: name.to_owned(), password: password.to_owned(), grants, channels })
    }
}

/// Parses `&PATTERN,&PATTERN`. A pattern may contain colons.
fn parse_channels(text: &str) -> Option<Vec<String>> {
    let pattern =
        |word: &str| word.strip_prefix('&').filter(|pattern| !pattern.is_empty()).map(str::to_owned);
    if text.is_empty() { Some(Vec::new()) } else { text.split(',').map(pattern).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_by_name() {
        let user: UserSpec = "ada:pw:rw:users,orders*:r:db[0-2]".parse().unwrap();
        let (first, second) = (&user.grants[0], &user.grants[1]);
        assert!(
            first.allows_write(b"orders2026") && first.allows_read(b"users") && !first.allows_read(b"users2")
        );
        assert!(second.allows_read(b"db2") && !second.allows_write(b"db2") && !second.allows_read(b"db3"));
        assert_eq!(format!("{first} {second}"), "rw:users,orders* r:db[0-2]");
    }

    #[test]
    fn invalid_specs_are_rejected_without_revealing_the_password() {
        for text in [
            "",
            "ada",
            "ada:",
            "ada:pw",
            "ada:pw:x:t",
            "ada:pw:rw",
            "ada:pw:rw:",
            "ada:pw:rw:a,,b",
            "a b:pw:r:t",
            "ada:pw:r:t:&",
            "ada:pw:r:t:&news,jobs",
            "ada:pw:r:&news",
        ] {
            let refusal = text.parse::<UserSpec>().unwrap_err();
            assert!(refusal.contains("NAME:PASSWORD") && !refusal.contains("pw"), "{text}: {refusal}");
        }
        assert!("default:pw:rw:*".parse::<UserSpec>().is_err());
        assert!(!format!("{:?}", "ada:pw:r:t".parse::<UserSpec>()).contains("pw"));
    }
}
