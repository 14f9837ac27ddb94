//! Texts made from the command line's grammar: the manual page, and what shells complete commands and flags by.
//!
//! Both hold all of the grammar and nothing else, so that a new flag is in them without another line.

#[cfg(test)]
mod settings;

use std::io;

use clap::{Arg, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

/// The statuses that the program ends with.
const STATUSES: [(&str, &str); 4] = [
    ("0", "An orderly end; yes, of a question."),
    ("1", "A running node refuses, or answers no."),
    (
        "2",
        "The command line or a setting cannot be, an address cannot be listened on, or a node cannot be asked.",
    ),
    ("3", "Of `mnemon check alarms` alone: the node cannot be asked. There, 1 is a warning and 2 critical."),
];

/// The script by which a shell completes the words of `program`. That of fish ends at `ctl backup` and knows nothing behind it.
pub(crate) fn completions(program: Command, shell: Shell) -> String {
    // `serve` may be left out, so its flags stand behind the program's name, too.
    let settings: Vec<Arg> =
        program.find_subcommand("serve").into_iter().flat_map(Command::get_arguments).cloned().collect();
    let name = program.get_name().to_owned();
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut program.args(settings), name, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// One page for `man`, with a section for each command.
pub(crate) fn page(program: Command) -> String {
    let mut program = terse(program).disable_help_flag(false);
    program.build();
    let mut text = Vec::new();
    write_page(&program, &mut text).expect("memory can be written to");
    String::from_utf8_lossy(&text).into_owned()
}

/// The command without `--help`, which would be repeated in each section.
fn terse(command: Command) -> Command {
    command.disable_help_flag(true).mut_subcommands(terse)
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

/// A section for each command below this one that can be run.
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
        // They are parts of this section. A line of text never begins with a full stop: it would be escaped.
        let section = String::from_utf8_lossy(&section).replace("\n.SH ", "\n.SS ");
        out.extend_from_slice(section.as_bytes());
    }
    Ok(())
}

/// The command with the usage that `--help` shows, which does not list every flag.
fn with_usage(command: &Command) -> Command {
    let usage = command.clone().render_usage().to_string();
    let usage = usage.strip_prefix("Usage:").unwrap_or(&usage).trim().to_owned();
    command.clone().override_usage(usage)
}
