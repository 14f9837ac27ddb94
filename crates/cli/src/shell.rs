//! `mnemon shell`: runs commands interactively or from a script, and prints the replies.
//!
//! Invariant: a command is sent only once. If the connection is lost before the reply, the shell reports that
//! and does not retry, because the command may have been applied.

mod guide;
mod interrupt;
mod print;
mod prompt;
mod records;
mod syntax;

use std::io::{self, BufRead, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};
use mnemon_resp::protocol::{Limits, Parser, Progress, Reply};

use crate::client::{Client, Server, Words};
use crate::error::CliError;
use guide::Guide;
use interrupt::Interrupt;
use print::render;

/// The maximum length of a script line, in bytes.
const LINE_MAX: u64 = 512 << 20;
/// How often to check for Ctrl-C while listening.
const LOOK: Duration = Duration::from_millis(100);

/// The options of `shell`.
#[derive(Debug, Args)]
pub(crate) struct Shell {
    #[command(flatten)]
    server: Server,

    /// Runs this command and exits; may be repeated.
    #[arg(short, long = "command", value_name = "COMMAND")]
    command: Vec<String>,

    /// Output format [default: pretty on a terminal, otherwise raw].
    #[arg(short, long, value_enum)]
    output: Option<Style>,
}

/// The output format of replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Style {
    /// Human-readable, with types shown and records in a table.
    Pretty,
    /// Unquoted strings, one per line.
    Raw,
    /// One JSON value per line.
    Json,
}

/// Formats a reply in the pretty style.
pub(crate) fn as_text(reply: &Reply) -> String {
    String::from_utf8_lossy(&render(reply, Style::Pretty, None)).into_owned() + "\n"
}

/// Runs the commands given with `-c`, or otherwise those from stdin.
///
/// # Errors
/// `UnreachableResp` or `Refused` if connecting fails; `Lost` if the connection breaks.
pub(crate) fn run(mut shell: Shell) -> Result<ExitCode, CliError> {
    shell.server.ask_password()?;
    let by_default = if io::stdout().is_terminal() { Style::Pretty } else { Style::Raw };
    let style = shell.output.unwrap_or(by_default);
    let client = Client::connect(&shell.server)?;
    let mut talk = Talk { server: shell.server, client, style, width: None, interrupt: None, failed: false };
    if !shell.command.is_empty() {
        for command in &shell.command {
            talk.run_line(command.as_bytes())?;
        }
    } else if io::stdin().is_terminal() {
        talk.interrupt = Some(Interrupt::new()?);
        prompt::run(&mut talk)?;
        // An interactive user has already seen any errors.
        return Ok(ExitCode::SUCCESS);
    } else {
        talk.run_script(&mut io::stdin().lock())?;
    }
    Ok(if talk.failed { ExitCode::from(1) } else { ExitCode::SUCCESS })
}

/// A shell session.
struct Talk {
    server: Server,
    client: Client,
    style: Style,
    /// The terminal width, if there is a terminal.
    width: Option<u16>,
    /// The Ctrl-C handler, on a terminal.
    interrupt: Option<Interrupt>,
    /// Whether any command has failed.
    failed: bool,
}

impl Talk {
    fn run_script(&mut self, script: &mut dyn BufRead) -> Result<(), CliError> {
        loop {
            let mut line = Vec::new();
            let count = io::Read::take(&mut *script, LINE_MAX).read_until(b'\n', &mut line)?;
            if count == 0 {
                return Ok(());
            }
            self.run_line(&line)?;
        }
    }

    /// Runs one line; an empty one, or one that begins with `#`, does nothing.
    fn run_line(&mut self, line: &[u8]) -> Result<(), CliError> {
        let words = match split(line) {
            Ok(words) => words,
            Err(cause) => {
                self.complain(&cause);
                return Ok(());
            }
        };
        match words.first() {
            None => Ok(()),
            Some(name) if name.first() == Some(&b'#') => Ok(()),
            Some(name) if name.eq_ignore_ascii_case(b"help") || name == b"?" => self.help(&words),
            Some(_) => match manner(&words) {
                Manner::Silent => {
                    self.complain(
                        "ERR the shell needs replies, so CLIENT REPLY OFF and SKIP are not supported",
                    );
                    Ok(())
                }
                manner => self.exchange(&words, &manner),
            },
        }
    }

    /// Handles `help` in a script. Uses a separate connection, because the script may be inside `MULTI`.
    fn help(&self, words: &Words) -> Result<(), CliError> {
        let lost = |cause| CliError::Lost { url: self.server.connect.clone(), cause };
        let guide = Guide::learn(&mut Client::connect(&self.server)?).map_err(lost)?;
        let topic = words.get(1).map(|topic| String::from_utf8_lossy(topic));
        crate::output::print(&guide.help(topic.as_deref()));
        Ok(())
    }

    fn exchange(&mut self, words: &Words, manner: &Manner) -> Result<(), CliError> {
        let lost = |address: &str, cause: io::Error| CliError::Lost { url: address.to_owned(), cause };
        let address = self.client.address().to_owned();
        self.client.send(words).map_err(|cause| lost(&address, cause))?;
        if *manner == Manner::Listens {
            if self.interrupt.is_some() {
                return self.listen(words).map_err(|cause| lost(&address, cause));
            }
            self.client.wait_at_most(None).map_err(|cause| lost(&address, cause))?;
        }
        let mut messages = 0;
        loop {
            let reply = self.client.receive().map_err(|cause| lost(&address, cause))?;
            let is_message = matches!(reply, Reply::Push(_));
            let is_refusal = reply.is_error();
            self.show(&reply);
            messages += 1;
            match manner {
                Manner::Listens if !is_refusal => {}
                Manner::ByMessages(count) if !is_refusal && messages < *count => {}
                Manner::ByMessages(_) => return Ok(()),
                _ if !is_message => return Ok(()),
                _ => {}
            }
        }
    }

    /// Prints messages until Ctrl-C is pressed, then ends the subscription.
    fn listen(&mut self, words: &Words) -> io::Result<()> {
        let Some(interrupt) = self.interrupt.take() else { return Ok(()) };
        crate::output::print("(listening; press Ctrl-C to stop)\n");
        interrupt.begin();
        let listened = self.listen_until(words, &|| interrupt.is_asked());
        interrupt.end();
        self.interrupt = Some(interrupt);
        listened
    }

    fn listen_until(&mut self, words: &Words, is_asked: &dyn Fn() -> bool) -> io::Result<()> {
        self.client.wait_at_most(Some(LOOK))?;
        while !is_asked() {
            match self.client.receive() {
                Ok(reply) => {
                    self.show(&reply);
                    if reply.is_error() {
                        return self.client.wait_at_most(Some(Duration::from_secs(self.server.timeout)));
                    }
                }
                Err(cause) if cause.kind() == io::ErrorKind::TimedOut => {}
                Err(cause) => return Err(cause),
            }
        }
        self.client.wait_at_most(Some(Duration::from_secs(self.server.timeout)))?;
        let Some(end) = end_of(words) else {
            // This command can be stopped only by disconnecting. The next line uses a new connection.
            return self.client.hang_up();
        };
        self.client.send(&[end])?;
        // Discard messages that were already in flight.
        self.client.send(&["PING"])?;
        while !matches!(self.client.receive()?, Reply::Simple(text) if text == "PONG") {}
        Ok(())
    }

    fn show(&mut self, reply: &Reply) {
        if let Reply::Error(text) = reply {
            self.complain(text);
            return;
        }
        let mut text = render(reply, self.style, self.width);
        text.push(b'\n');
        let mut out = io::stdout().lock();
        // A closed stdout pipe is not an error.
        drop(out.write_all(&text).and_then(|()| out.flush()));
    }

    fn complain(&mut self, text: &str) {
        self.failed = true;
        drop(writeln!(io::stderr(), "{}", crate::output::printable(text)));
    }
}

/// How the server responds to a command.
#[derive(Debug, PartialEq, Eq)]
enum Manner {
    /// With one reply.
    Once,
    /// With a stream of messages, until the client stops it.
    Listens,
    /// With this many push messages instead of a reply.
    ByMessages(usize),
    /// With no reply at all.
    Silent,
}

fn manner(words: &Words) -> Manner {
    let is_at = |place: usize, word: &str| {
        words.get(place).is_some_and(|found| found.eq_ignore_ascii_case(word.as_bytes()))
    };
    let is = |word: &str| is_at(0, word);
    if ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "T.SUBSCRIBE", "MONITOR"].iter().any(|word| is(word)) {
        return Manner::Listens;
    }
    if ["UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"].iter().any(|word| is(word)) {
        // The server confirms each channel with one message. If no channel is named, it sends exactly one,
        // because the shell has no subscriptions at this point.
        return Manner::ByMessages(words.len().saturating_sub(1).max(1));
    }
    if is("CLIENT") && is_at(1, "REPLY") { Manner::Silent } else { Manner::Once }
}

/// The command that ends the subscription started by `words`.
fn end_of(words: &Words) -> Option<&'static str> {
    let name = String::from_utf8_lossy(words.first()?).to_ascii_uppercase();
    Some(match &*name {
        "SUBSCRIBE" => "UNSUBSCRIBE",
        "PSUBSCRIBE" => "PUNSUBSCRIBE",
        "SSUBSCRIBE" => "SUNSUBSCRIBE",
        "T.SUBSCRIBE" => "T.UNSUBSCRIBE",
        _ => return None,
    })
}

/// Splits a line into words using Redis's quoting rules.
fn split(line: &[u8]) -> Result<Words, String> {
    // The leading space prevents a line that starts with `*` from being parsed as a RESP array.
    let line = [b" ", line.trim_ascii(), b"\r\n"].concat();
    let mut parser = Parser::new(Limits { max_inline_len: usize::MAX, ..Limits::default() });
    match parser.advance(&line) {
        Ok(Progress::Command { .. }) => Ok(parser.args(&line).iter().map(<[u8]>::to_vec).collect()),
        Ok(Progress::Incomplete { .. }) => Ok(Words::new()),
        Err(_) => Err("ERR unbalanced quotes, or the line is too long".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_cut_as_redis_cuts_them() {
        let words = |line: &str| {
            split(line.as_bytes()).map(|words| {
                words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect::<Vec<_>>()
            })
        };
        assert_eq!(words("SET k 'a b'\n"), Ok(vec!["SET".into(), "k".into(), "a b".into()]));
        assert_eq!(
            words(r#"T.WRITE t '{"id":1}'"#),
            Ok(vec!["T.WRITE".into(), "t".into(), r#"{"id":1}"#.into()])
        );
        assert_eq!(words(r#"SET k "\x41\n""#), Ok(vec!["SET".into(), "k".into(), "A\n".into()]));
        assert_eq!(words("*1"), Ok(vec!["*1".into()]));
        assert_eq!(words("  \r\n"), Ok(vec![]));
        assert!(words("SET k 'a").is_err());
        let long = format!("SET k {}", "x".repeat(200_000));
        assert_eq!(words(&long).map(|words| words.len()), Ok(3));
    }

    #[test]
    fn commands_without_an_ordinary_answer_are_known() {
        let manner = |line: &str| manner(&split(line.as_bytes()).unwrap());
        assert_eq!(manner("get k"), Manner::Once);
        assert_eq!(manner("t.subscribe users"), Manner::Listens);
        assert_eq!(manner("T.UNSUBSCRIBE a b"), Manner::Once);
        assert_eq!(manner("UNSUBSCRIBE"), Manner::ByMessages(1));
        assert_eq!(manner("unsubscribe a b"), Manner::ByMessages(2));
        assert_eq!(manner("CLIENT reply off"), Manner::Silent);
        assert_eq!(manner("CLIENT list"), Manner::Once);
    }
}
