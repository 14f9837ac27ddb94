//! `mnemon completions` and `mnemon man` list exactly the existing commands and flags.

use std::collections::BTreeSet;
use std::process::Command;

use crate::process::{binary, finished};

fn printed(words: &[&str]) -> String {
    let output = finished(binary().args(words));
    assert!(output.status.success() && output.stderr.is_empty(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("it is UTF-8")
}

/// The long flags that a text names.
fn flags(text: &str) -> BTreeSet<String> {
    let is_flag = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
    let words = text.split(|char| !is_flag(char));
    words.filter(|word| word.starts_with("--") && word.len() > 2).map(str::to_owned).collect()
}

/// The commands of the manual page, each with its section.
fn commands(page: &str) -> Vec<(String, String)> {
    let sections = page.split("\n.SH ").filter_map(|section| {
        let (heading, text) = section.split_once('\n')?;
        let command = heading.trim_matches('"').strip_prefix("mnemon ")?;
        Some((command.to_owned(), text.to_owned()))
    });
    sections.collect()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_manual_page_has_the_flags_of_each_command() {
    let page = printed(&["man"]).replace("\\-", "-").replace("\\ ", " ");
    assert!(page.contains("\n.TH MNEMON 1 ") && page.contains("\n.SH \"EXIT STATUS\"\n"), "{page}");
    let commands = commands(&page);
    for expected in ["serve", "ctl status", "config effective", "completions", "man"] {
        assert!(commands.iter().any(|(command, _)| command == expected), "{expected}");
    }
    for (command, text) in &commands {
        let mut words: Vec<&str> = command.split(' ').collect();
        words.push("--help");
        let mut known = flags(&printed(&words));
        known.remove("--help");
        assert_eq!(flags(text), known, "{command}");
    }
}

#[test]
fn completions_of_every_shell_list_every_command_and_flag() {
    let page = printed(&["man"]).replace("\\-", "-");
    for shell in ["bash", "zsh", "fish"] {
        let script = printed(&["completions", shell]);
        for (command, text) in commands(&page) {
            let words: Vec<&str> = command.split(' ').collect();
            // The fish script covers two levels of subcommands, and lists flags without their dashes.
            let is_fish = shell == "fish";
            let words = if is_fish { &words[..words.len().min(2)] } else { &words };
            assert!(words.iter().all(|word| script.contains(word)), "{shell}: {command}");
            let flags =
                if is_fish && command.split(' ').count() > 2 { BTreeSet::new() } else { flags(&text) };
            for flag in flags {
                let flag = if is_fish { format!(" -l {} ", &flag[2..]) } else { flag };
                assert!(script.contains(&flag), "{shell}: {command} {flag}");
            }
        }
    }
}

/// Bash's completions for the last of these words.
fn offered(words: &[&str]) -> Vec<String> {
    let script = printed(&["completions", "bash"]);
    let ask = "eval \"$0\"; COMP_WORDS=(\"$@\"); COMP_CWORD=$(($# - 1))\n\
               _mnemon mnemon \"${!#}\" \"${@:$#-1:1}\"; printf '%s\\n' \"${COMPREPLY[@]}\"";
    let output = finished(Command::new("bash").args(["--norc", "-c", ask, &script]).args(words));
    assert!(output.stderr.is_empty(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_commands_flags_and_values() {
    assert_eq!(offered(&["mnemon", "ct"]), ["ctl"]);
    assert_eq!(offered(&["mnemon", "ctl", "stat"]), ["status"]);
    assert_eq!(offered(&["mnemon", "serve", "--resp-th"]), ["--resp-threads"]);
    // `serve` may be left out.
    assert_eq!(offered(&["mnemon", "--resp-th"]), ["--resp-threads"]);
    assert_eq!(offered(&["mnemon", "serve", "--log-format", "j"]), ["json"]);
}
