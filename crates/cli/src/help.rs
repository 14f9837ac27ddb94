//! The examples at the end of each command's help.

use clap::Command;

/// The last line of the top-level help. It points to the options and examples, which that help omits.
const FOOTER: &str =
    "Run 'mnemon <COMMAND> --help' for options and examples; 'mnemon serve --help' lists the settings.";

/// Example command lines, without the program name. A command's help shows all its examples. The help of a
/// command group shows the first example of each subcommand, up to [`GROUP_EXAMPLES`].
const EXAMPLES: &[&str] = &[
    "serve --data mnemon-data --resp 127.0.0.1:7070",
    "serve --name n1 --secret-file secret --cluster 10.0.0.1:7101 --expect 3 --discover dns:nodes:7101",
    "serve --name n4 --secret-file secret --cluster 10.0.0.4:7101 --join 10.0.0.1:7101",
    "ctl status",
    "ctl status --connect http://10.0.0.1:7072 -o json",
    "ctl nodes",
    "ctl placement -o json",
    "ctl default-copies all",
    "ctl leave --connect http://10.0.0.3:7072",
    "ctl forget n3",
    "ctl recover --keep n1 --connect http://10.0.0.1:7072",
    "ctl alarms",
    "ctl alarms --history --limit 200",
    "ctl alarm acknowledge node_down n2 --comment planned",
    "ctl alarm clear node_down n2",
    "ctl splits -o json",
    "ctl audit -o json",
    "ctl logs --level warn --follow",
    "ctl log-level debug",
    "ctl trace --table db0 --slower-than 10",
    "ctl tables -o json",
    "ctl table users",
    "ctl changes -o json",
    "ctl cancel users",
    "ctl clients -o json",
    "ctl backup create before-upgrade",
    "ctl backup create carts --tables carts,users",
    "ctl backup verify before-upgrade",
    "ctl backup verify --file /mnt/copy.backup",
    "ctl backup list",
    "ctl backup download before-upgrade /mnt/copy.backup",
    "ctl backup upload /mnt/copy.backup",
    "ctl backup delete before-upgrade",
    "ctl restore before-upgrade",
    "ctl restore --file /mnt/copy.backup --dry-run",
    "ctl restore before-upgrade --tables carts --mode keep",
    "ctl restore --at 2027-01-09T14:05:00Z --tables orders,payments",
    "ctl feed orders --after now --follow",
    "ctl versions orders 17",
    "ctl export users users.csv",
    "ctl export users users.csv --plain --no-expiry",
    "ctl export --rdb dump.rdb",
    "ctl import users users.csv",
    "ctl import --from redis://127.0.0.1:6379 --once",
    "ctl import --mnesia-backup mnesia.backup --dry-run",
    "ctl tree --limit 5",
    "check ready",
    "check quorum --connect http://10.0.0.1:7072",
    "check alarms",
    "config check --config /etc/mnemon.toml",
    "config effective --config /etc/mnemon.toml",
    "shell --connect 127.0.0.1:7070",
    "shell -c T.LIST -o json",
    "repair mnemon-data --dry-run",
    "bench -c 50 -n 100000 -t set,get",
    "fetch https://example.com/a.json https://example.com/b.json",
    "lab 3 --console",
    "secret > secret",
    "completions bash > /usr/share/bash-completion/completions/mnemon",
    "man > /usr/local/share/man/man1/mnemon.1",
];

/// The maximum number of examples for a group of commands, such as `ctl`.
const GROUP_EXAMPLES: usize = 3;

/// Adds the footer to the program's help, and examples to the help of every command.
pub(crate) fn with_examples(program: Command) -> Command {
    program.after_help(FOOTER).mut_subcommands(|command| add_examples(command, ""))
}

/// Adds examples to a command and its subcommands. `parents` is the path of the enclosing command, with a space
/// after each word.
fn add_examples(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    let examples: Vec<&str> = if command.has_subcommands() {
        let first = |child: &Command| examples_of(&format!("{path}{} ", child.get_name())).first().copied();
        command.get_subcommands().filter_map(first).take(GROUP_EXAMPLES).collect()
    } else {
        examples_of(&path)
    };
    let text = format!("Examples:\n  mnemon {}", examples.join("\n  mnemon "));
    command.after_help(text).mut_subcommands(|child| add_examples(child, &path))
}

fn examples_of(path: &str) -> Vec<&'static str> {
    let matches = |example: &&str| example.starts_with(path) || *example == path.trim_end();
    EXAMPLES.iter().copied().filter(matches).collect()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::arguments::{Parsed, parse, program};

    fn help(path: &str) -> String {
        match parse(path.split(' ').chain(["--help"]).map(OsString::from)) {
            Parsed::Text(text) => text,
            other => panic!("{path}: {other:?}"),
        }
    }

    #[test]
    fn the_top_level_help_fits_on_one_screen_and_lists_the_commands() {
        let text = help("mnemon");
        assert!(text.lines().count() <= 24 && text.lines().all(|line| line.chars().count() <= 100), "{text}");
        for command in program().get_subcommands() {
            assert!(text.contains(&format!("\n  {} ", command.get_name())), "{text}");
        }
        assert!(help("mnemon serve").contains("--resp <ADDR>"));
    }

    fn check_examples(command: &Command, path: &str) {
        let text = help(path);
        let (_, examples) = text.split_once("\nExamples:\n").expect(path);
        assert!(!examples.is_empty(), "{path}");
        for example in examples.lines().map(str::trim) {
            assert!(format!("{example} ").starts_with(&format!("{path} ")), "{path}: {example}");
            let words = example.split(' ').take_while(|word| *word != ">");
            program().try_get_matches_from(words).expect(example);
        }
        for child in command.get_subcommands() {
            check_examples(child, &format!("{path} {}", child.get_name()));
        }
    }

    #[test]
    fn every_command_has_an_example_that_parses() {
        for command in program().get_subcommands() {
            check_examples(command, &format!("mnemon {}", command.get_name()));
        }
    }
}
