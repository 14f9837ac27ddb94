//! Generates the meaning and default columns of the settings tables in `docs/reference/settings.md` from the flags.
//! Test code only.
//!
//! The row order and the last column are maintained in the page. `tests/it/manual.rs` checks that each
//! setting has a row.

use std::path::Path;

use clap::{Arg, Command};

use crate::arguments::program;

/// The cells with the meaning and the default of a setting.
fn cells(flag: &Arg) -> String {
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default().replace('|', "\\|");
    let (meaning, described) = help.split_once(" [default: ").unwrap_or((&help, "none"));
    if !flag.get_action().takes_values() {
        return format!("{meaning} | `false`");
    }
    let values: Vec<_> =
        flag.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    let values = if values.is_empty() { String::new() } else { format!(" ({})", values.join(", ")) };
    match flag.get_default_values().first() {
        Some(default) => format!("{meaning}{values} | `{}`", default.to_string_lossy()),
        None => format!("{meaning}{values} | {}", described.trim_end_matches(']')),
    }
}

/// Regenerates a row of the settings table from the setting's flag, keeping the advice in its last column.
/// Returns `None` if `line` is not such a row.
fn row(serve: &Command, line: &str) -> Option<String> {
    let (name, rest) = line.strip_prefix("| `")?.split_once('`')?;
    let flag = serve.get_arguments().find(|flag| flag.get_id() == name)?;
    let advice = rest.rsplit('|').nth(1)?;
    Some(format!("| `{name}` | {} |{advice}|\n", cells(flag)))
}

#[test]
fn the_tables_of_settings_are_made_from_the_flags() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let program = program();
    let serve = program.find_subcommand("serve").unwrap();
    let made: String =
        page.split_inclusive('\n').map(|line| row(serve, line).unwrap_or_else(|| line.to_owned())).collect();
    if std::env::var_os("MNEMON_BLESS").is_some() {
        return std::fs::write(&path, made).unwrap();
    }
    for (found, made) in page.lines().zip(made.lines()) {
        assert_eq!(found, made, "write it with `MNEMON_BLESS=1 cargo test -p mnemon-cli tables_of_settings`");
    }
}
