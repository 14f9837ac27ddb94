//! The interactive shell: a line editor with history, completion, hints and automatic reconnection.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use crate::client::Client;
use crate::error::CliError;
use crate::output::print;
use crate::shell::Session;
use crate::shell::guide::Guide;

/// Lines of history that are kept.
const HISTORY_MAX: usize = 10_000;

/// Provides the line editor with completions and hints from a [`Guide`].
#[derive(Default)]
struct EditorHelper(Guide);

impl Helper for EditorHelper {}
impl Validator for EditorHelper {}

impl Highlighter for EditorHelper {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[2m{hint}\x1b[0m"))
    }
}

impl Hinter for EditorHelper {
    type Hint = String;

    fn hint(&self, line: &str, cursor: usize, _: &Context<'_>) -> Option<String> {
        if cursor < line.len() { None } else { self.0.hint(line) }
    }
}

impl Completer for EditorHelper {
    type Candidate = Pair;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, words) = self.0.complete(line, cursor);
        let pair = |word: String| Pair { display: word.clone(), replacement: format!("{word} ") };
        Ok((start, words.into_iter().map(pair).collect()))
    }
}

/// Reads and runs lines until the end of input, `exit` or `quit`; `help` is handled locally.
pub(super) fn run(talk: &mut Session) -> Result<(), CliError> {
    let failed = |cause: ReadlineError| CliError::Terminal(cause.to_string());
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .history_ignore_space(true)
        .max_history_size(HISTORY_MAX)
        .map_err(failed)?
        .build();
    let mut editor: Editor<EditorHelper, DefaultHistory> = Editor::with_config(config).map_err(failed)?;
    editor.set_helper(Some(EditorHelper::default()));
    let history = history_file();
    if let Some(file) = &history {
        // The file does not exist on first use.
        drop(editor.load_history(file));
    }
    load_guide(talk, &mut editor);
    print("type help for help, Tab to complete, exit to quit\n");
    let prompt = format!("{}> ", crate::output::printable(talk.client.address()));
    loop {
        talk.width = editor.dimensions().map(|(columns, _)| columns);
        let line = match editor.readline(&prompt) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(cause) => return Err(failed(cause)),
        };
        let name = line.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        if ["exit", "quit"].contains(&name.as_str()) {
            break;
        }
        if !line.trim().is_empty() && !is_secret(&line) {
            drop(editor.add_history_entry(line.as_str()));
        }
        if let (true, Some(advice)) = (["help", "?"].contains(&name.as_str()), editor.helper()) {
            print(&advice.0.help(line.split_whitespace().nth(1)));
            continue;
        }
        run_with_reconnect(talk, &line);
        if ["t.create", "t.drop", "select"].contains(&name.as_str())
            && let Some(advice) = editor.helper_mut()
        {
            drop(advice.0.load_tables(&mut talk.client));
        }
    }
    if let Some(file) = &history {
        if let Some(directory) = file.parent() {
            drop(std::fs::create_dir_all(directory));
        }
        if let Err(cause) = editor.save_history(file) {
            talk.report_error(&format!("the history could not be saved in {}: {cause}", file.display()));
        }
    }
    Ok(())
}

fn load_guide(talk: &mut Session, editor: &mut Editor<EditorHelper, DefaultHistory>) {
    // Hints are optional, so ignore a server that cannot provide them yet.
    if let Ok(guide) = Guide::load_guide(&mut talk.client) {
        editor.set_helper(Some(EditorHelper(guide)));
    }
}

/// Runs a line, reconnecting first if the connection was closed.
fn run_with_reconnect(talk: &mut Session, line: &str) {
    if talk.client.is_disconnected() {
        match Client::connect(&talk.server) {
            Ok(client) => {
                talk.client = client;
                print("(reconnected; MULTI, WATCH, SELECT and subscriptions were reset)\n");
            }
            Err(cause) => {
                talk.report_error(&cause.to_string());
                return;
            }
        }
    }
    if let Err(cause) = talk.run_line(line.as_bytes()) {
        talk.report_error(&cause.to_string());
    }
}

/// Whether a line holds a password.
fn is_secret(line: &str) -> bool {
    let words: Vec<String> = line.split_whitespace().map(str::to_ascii_lowercase).collect();
    let word = |place: usize| words.get(place).map(String::as_str).unwrap_or_default();
    match word(0) {
        "auth" => true,
        "hello" => words.iter().any(|word| word == "auth"),
        "config" => words.iter().any(|word| word == "requirepass"),
        "acl" => word(1) == "setuser",
        _ => false,
    }
}

/// The history file: `MNEMON_HISTORY`, or otherwise a file in the user's state directory.
fn history_file() -> Option<PathBuf> {
    let path = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    path("MNEMON_HISTORY")
        .or_else(|| path("XDG_STATE_HOME").map(|state| state.join("mnemon/history")))
        .or_else(|| path("HOME").map(|home| home.join(".local/state/mnemon/history")))
        .filter(|path| can_save_history(path))
}

/// Whether the history may be saved at this path. A device such as `/dev/null` disables the history, as in
/// `redis-cli`. Saving to it would change the device's permissions to owner-only.
fn can_save_history(path: &Path) -> bool {
    path.metadata().map_or(true, |found| found.is_file() || found.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_do_not_enter_the_history() {
        for line in [
            "AUTH pw",
            "auth ada pw",
            "HELLO 3 AUTH ada pw",
            "config set requirepass x",
            "ACL SETUSER ada >pw",
        ] {
            assert!(is_secret(line), "{line}");
        }
        for line in ["SET auth 1", "HELLO 3", "CONFIG GET maxmemory", ""] {
            assert!(!is_secret(line), "{line}");
        }
    }

    #[test]
    fn a_history_in_dev_null_leaves_the_device_alone() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert!(
            can_save_history(&here.join("no such history")) && can_save_history(&here.join("Cargo.toml"))
        );
        assert!(!can_save_history(Path::new("/dev/null")));
    }
}
