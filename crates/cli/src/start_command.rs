//! The command that starts this node, shown to operators when it is down. Other nodes display it, so secrets
//! are removed.

use std::path::Path;

/// The placeholder for a secret.
const HIDDEN: &str = "...";
/// Files that Docker and Podman put into each container.
const CONTAINER_MARKERS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// The flags and environment variables whose values are secret, as marked by clap's `hide_env_values`.
struct Secrets {
    flags: Vec<String>,
    variables: Vec<String>,
}

impl Secrets {
    fn of(program: &clap::Command) -> Self {
        let mut secrets = Self { flags: Vec::new(), variables: Vec::new() };
        secrets.add(program);
        secrets
    }

    fn add(&mut self, command: &clap::Command) {
        for arg in command.get_arguments().filter(|arg| arg.is_hide_env_values_set()) {
            self.flags.extend(arg.get_long().map(|long| format!("--{long}")));
            self.variables.extend(arg.get_env().map(|name| name.to_string_lossy().into_owned()));
        }
        command.get_subcommands().for_each(|below| self.add(below));
    }
}

/// The command that restarts this process: through its systemd unit, or directly.
pub(crate) fn start_command() -> String {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    if let Some(unit) = unit(&groups) {
        return format!("systemctl start {unit}");
    }
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        && let Ok(pod) = std::env::var("HOSTNAME")
    {
        // Kubernetes restarts pods automatically, so suggest the command that shows why this one is still down.
        return format!("kubectl describe pod {pod}");
    }
    // Suggest restarting the container only if the node is its main process.
    let is_main = std::process::id() == 1 || std::os::unix::process::parent_id() == 1;
    if is_main && CONTAINER_MARKERS.iter().any(|file| Path::new(file).exists()) {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        return format!("start its container again: {}", host.trim());
    }
    let text = |word: std::ffi::OsString| word.to_string_lossy().into_owned();
    let words: Vec<String> = std::env::args_os().map(text).collect();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    let secrets = Secrets::of(&crate::arguments::program());
    command(std::env::current_dir().ok().as_deref(), variables, &words, &secrets)
}

/// Finds the systemd unit in `/proc/self/cgroup`, which has lines like `0::/system.slice/mnemon.service`.
fn unit(groups: &str) -> Option<&str> {
    let mut paths = groups.lines().filter_map(|line| line.rsplit_once(":/system.slice/"));
    paths.find_map(|(_, path)| {
        path.split('/').next().filter(|unit| unit.ends_with(".service") && unit.starts_with("mnemon"))
    })
}

fn command(
    directory: Option<&Path>,
    variables: impl Iterator<Item = (String, String)>,
    words: &[String],
    secrets: &Secrets,
) -> String {
    let mut command_line: Vec<String> = Vec::new();
    if let Some(directory) = directory {
        command_line.extend(["cd".to_owned(), quoted(&directory.to_string_lossy()), "&&".to_owned()]);
    }
    let mut settings: Vec<(String, String)> =
        variables.filter(|(name, value)| name.starts_with("MNEMON_") && !value.is_empty()).collect();
    settings.sort();
    command_line.extend(settings.iter().map(|(name, value)| {
        let is_secret = secrets.variables.contains(name);
        format!("{name}={}", if is_secret { HIDDEN.to_owned() } else { quoted(value) })
    }));
    let mut is_secret = false;
    for word in words {
        let flag = word.split('=').next().unwrap_or_default();
        let has_secret = secrets.flags.iter().any(|secret| secret == flag);
        command_line.push(if is_secret {
            HIDDEN.to_owned()
        } else if has_secret && word.contains('=') {
            format!("{flag}={HIDDEN}")
        } else {
            quoted(word)
        });
        is_secret = has_secret && !word.contains('=');
    }
    command_line.join(" ")
}

/// Quotes a word for the shell.
fn quoted(word: &str) -> String {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-_./:=,@%+".contains(sign);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_command_is_quoted_and_hides_secrets() {
        let words =
            ["mnemon", "serve", "--data", "my data", "--secret", "s1", "--password=s2", "--name", "n2"];
        let words = words.map(str::to_owned);
        let variables =
            [("MNEMON_USER", "ada:s3"), ("MNEMON_ZONE", "a b"), ("HOME", "/root"), ("MNEMON_LOG", "")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let secrets = Secrets::of(&crate::arguments::program());
        assert_eq!(
            command(Some(Path::new("/srv")), variables.into_iter(), &words, &secrets),
            "cd /srv && MNEMON_USER=... MNEMON_ZONE='a b' mnemon serve --data 'my data' --secret ... --password=... --name n2"
        );
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }

    #[test]
    fn addresses_with_passwords_are_secrets_too() {
        let secrets = Secrets::of(&crate::arguments::program());
        let words = ["mnemon", "serve", "--fetch-follow", "redis://:s1@n1", "--alarm-webhook=https://a/s2"];
        let variables = [("MNEMON_FETCH_FOLLOW", "redis://:s3@n1"), ("MNEMON_SECRET", "s4")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(
            command(None, variables.into_iter(), &words.map(str::to_owned), &secrets),
            "MNEMON_FETCH_FOLLOW=... MNEMON_SECRET=... mnemon serve --fetch-follow ... --alarm-webhook=..."
        );
    }

    #[test]
    fn a_unit_is_started_by_its_name() {
        assert_eq!(unit("0::/system.slice/mnemon.service\n"), Some("mnemon.service"));
        assert_eq!(unit("0::/system.slice/mnemon@n2.service/payload\n"), Some("mnemon@n2.service"));
        for other in ["0::/user.slice/user-0.slice/session-1.scope", "0::/system.slice/ssh.service", ""] {
            assert_eq!(unit(other), None, "{other}");
        }
    }
}
