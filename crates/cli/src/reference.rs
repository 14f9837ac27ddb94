//! Generates the manual page and shell completions from the command-line grammar.
//!
//! Both are derived entirely from the grammar, so new flags appear in them automatically.

#[cfg(test)]
mod settings;

use std::io;

use clap::{Arg, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

/// The exit statuses of the program.
const STATUSES: [(&str, &str); 4] = [
    ("0", "Success, or a check passed."),
    ("1", "A running node rejected the request, or a check failed."),
    ("2", "The command line or a setting is invalid, an address cannot be bound, or a node is unreachable."),
    (
        "3",
        "Only for `mnemon check alarms`: the node is unreachable. For this command, 1 is a warning and 2 is critical.",
    ),
];

/// The completion script for `program`. The fish script covers only two levels of subcommands, such as `ctl backup`.
pub(crate) fn completions(program: Command, shell: Shell) -> String {
    // `serve` is optional, so its flags can also follow the program name directly.
    let settings: Vec<Arg> =
        program.find_subcommand("serve").into_iter().flat_map(Command::get_arguments).cloned().collect();
    let name = program.get_name().to_owned();
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut program.args(settings), name, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// One page for `man`, with a section for each command.
pub(crate) fn page(program: Command) -> String {
    // `flatten_help` makes the synopsis list every subcommand.
    let mut program = without_help_flag(program).disable_help_flag(false).flatten_help(true);
    program.build();
    let mut text = Vec::new();
    write_page(&program, &mut text).expect("writing to a Vec cannot fail");
    String::from_utf8_lossy(&text).into_owned()
}

/// The command without `--help`, which would be repeated in each section.
fn without_help_flag(command: Command) -> Command {
    command.disable_help_flag(true).mut_subcommands(without_help_flag)
}

fn write_page(program: &Command, out: &mut Vec<u8>) -> io::Result<()> {
    let page = Man::new(with_usage(program)).title(program.get_name().to_uppercase());
    page.render_title(out)?;
    page.render_name_section(out)?;
    page.render_synopsis_section(out)?;
    page.render_options_section(out)?;
    write_commands(program, out)?;
    let mut statuses = Roff::default();
    statuses.control("SH", ["EXIT STATUS"]);
    for (status, meaning) in STATUSES {
        statuses.control("TP", []).text([roman(status)]).text([roman(meaning)]);
    }
    statuses.to_writer(out)
}

/// Writes a section for each leaf command below this one.
fn write_commands(above: &Command, out: &mut Vec<u8>) -> io::Result<()> {
    for command in above.get_subcommands() {
        if command.has_subcommands() {
            write_commands(command, out)?;
            continue;
        }
        let name = command.get_bin_name().unwrap_or_else(|| command.get_name());
        Roff::default().control("SH", [name]).to_writer(out)?;
        let mut section = Vec::new();
        let page = Man::new(with_usage(command));
        page.render_synopsis_section(&mut section)?;
        page.render_description_section(&mut section)?;
        if command.get_arguments().next().is_some() {
            page.render_options_section(&mut section)?;
        }
        // Demote the headings to subsections. Body text is unaffected, because roff output escapes a leading
        // full stop.
        let section = String::from_utf8_lossy(&section).replace("\n.SH ", "\n.SS ");
        out.extend_from_slice(section.as_bytes());
    }
    Ok(())
}

/// Gives the command the short usage line of `--help`, instead of one that lists every flag.
fn with_usage(command: &Command) -> Command {
    let usage = command.clone().render_usage().to_string();
    let usage = usage.strip_prefix("Usage:").unwrap_or(&usage).trim().to_owned();
    command.clone().override_usage(usage)
}
