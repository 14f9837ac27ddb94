//! Finds `MNEMON_` variables that name no setting, which are usually misspelt.

use std::collections::BTreeSet;

use clap::Command;

use crate::arguments::program;

const PREFIX: &str = "MNEMON_";
/// Variables that are read without a flag.
const OTHERS: [&str; 1] = ["MNEMON_HISTORY"];

/// A warning for each unknown variable of this process.
pub(crate) fn warnings() -> Vec<String> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    warnings_for(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
}

/// The warnings leave out the values, which may be secrets.
fn warnings_for(variables: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let mut known = BTreeSet::from(OTHERS.map(str::to_owned));
    collect(&program(), &mut known);
    let unknown = variables.filter(|(name, value)| {
        name.to_ascii_uppercase().starts_with(PREFIX)
            && !known.contains(name)
            && !is_service_link(name, value)
    });
    let warning = |(name, _): (String, String)| {
        let distance = |other: &&String| strsim::damerau_levenshtein(&name.to_ascii_uppercase(), other);
        let nearest = known.iter().min_by_key(distance)?;
        Some(format!("the variable {name} is not a setting and has no effect; the nearest name is {nearest}"))
    };
    unknown.filter_map(warning).collect()
}

fn collect(command: &Command, known: &mut BTreeSet<String>) {
    known.extend(command.get_arguments().filter_map(|arg| Some(arg.get_env()?.to_str()?.to_owned())));
    command.get_subcommands().for_each(|below| collect(below, known));
}

/// Whether Kubernetes has set the variable for a service whose name begins with `mnemon`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number =
        |(_, rest): (&str, &str)| rest.split('_').next().is_some_and(|port| port.parse::<u16>().is_ok());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT") && value.contains("://")
        || name.split_once("_PORT_").is_some_and(has_port_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_build_script_sets_no_variable_that_looks_like_a_setting() {
        assert!(!include_str!("../build.rs").contains(&format!("rustc-env={PREFIX}")));
    }

    #[test]
    fn only_misspelt_variables_get_a_warning() {
        let variables = [
            ("MNEMON_BACKUP_KEYFILE", "secret"),
            ("MNEMON_DATA", "data"),
            ("MNEMON_PORT", "tcp://10.0.0.1:7070"),
            ("MNEMON_PORT_7070_TCP_ADDR", "10.0.0.1"),
            ("MNEMON_PEERS_SERVICE_HOST", "10.0.0.1"),
            ("MNEMON_SERVICE_PORT_RESP", "7070"),
            ("HOME", "/"),
        ];
        let found = warnings_for(variables.iter().map(|(name, value)| (name.to_string(), value.to_string())));
        let [warning] = &found[..] else { panic!("{found:?}") };
        assert!(warning.ends_with("MNEMON_BACKUP_KEY_FILE") && !warning.contains("secret"), "{warning}");
    }
}
