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
const POLL_INTERVAL: Duration = Duration::from_millis(100);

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
    let mut talk =
        Session { server: shell.server, client, style, width: None, interrupt: None, failed: false };
    if !shell.command.is_empty() {
        for command in &shell.command {
            talk.run_line(command.as_bytes())?;
        }
    } else if io::stdin().is_terminal() {
        talk.interrupt = Some(Interrupt::new()?);
        prompt::run(&mut talk)?;
        // Exit with success even if a command failed, because an interactive user has already seen the errors.
        return Ok(ExitCode::SUCCESS);
    } else {
        talk.run_script(&mut io::stdin().lock())?;
    }
    Ok(if talk.failed { ExitCode::from(1) } else { ExitCode::SUCCESS })
}

/// A shell session.
struct Session {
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

impl Session {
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
                self.report_error(&cause);
                return Ok(());
            }
        };
        match words.first() {
            None => Ok(()),
            Some(name) if name.first() == Some(&b'#') => Ok(()),
            Some(name) if name.eq_ignore_ascii_case(b"help") || name == b"?" => self.help(&words),
            Some(_) => match reply_mode(&words) {
                ReplyMode::Silent => {
                    self.report_error(
                        "ERR the shell needs replies, so CLIENT REPLY OFF and SKIP are not supported",
                    );
                    Ok(())
                }
                reply_mode => self.exchange(&words, &reply_mode),
            },
        }
    }

    /// Handles `help` in a script. Uses a separate connection, because the script may be inside `MULTI`.
    fn help(&self, words: &Words) -> Result<(), CliError> {
        let lost = |cause| CliError::Lost { url: self.server.connect.clone(), cause };
        let guide = Guide::load_guide(&mut Client::connect(&self.server)?).map_err(lost)?;
        let topic = words.get(1).map(|topic| String::from_utf8_lossy(topic));
        crate::output::print(&guide.help(topic.as_deref()));
        Ok(())
    }

    fn exchange(&mut self, words: &Words, reply_mode: &ReplyMode) -> Result<(), CliError> {
        let lost = |address: &str, cause: io::Error| CliError::Lost { url: address.to_owned(), cause };
        let address = self.client.address().to_owned();
        self.client.send(words).map_err(|cause| lost(&address, cause))?;
        if *reply_mode == ReplyMode::Stream {
            if self.interrupt.is_some() {
                return self.listen(words).map_err(|cause| lost(&address, cause));
            }
            self.client.set_receive_timeout(None).map_err(|cause| lost(&address, cause))?;
        }
        let mut messages = 0;
        loop {
            let reply = self.client.receive().map_err(|cause| lost(&address, cause))?;
            let is_message = matches!(reply, Reply::Push(_));
            let is_refusal = reply.is_error();
            self.show(&reply);
            messages += 1;
            match reply_mode {
                ReplyMode::Stream if !is_refusal => {}
                ReplyMode::PushMessages(count) if !is_refusal && messages < *count => {}
                ReplyMode::PushMessages(_) => return Ok(()),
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
        let listened = self.listen_until(words, &|| interrupt.is_stop_requested());
        interrupt.end();
        self.interrupt = Some(interrupt);
        listened
    }

    fn listen_until(&mut self, words: &Words, is_stop_requested: &dyn Fn() -> bool) -> io::Result<()> {
        self.client.set_receive_timeout(Some(POLL_INTERVAL))?;
        while !is_stop_requested() {
            match self.client.receive() {
                Ok(reply) => {
                    self.show(&reply);
                    if reply.is_error() {
                        return self
                            .client
                            .set_receive_timeout(Some(Duration::from_secs(self.server.timeout)));
                    }
                }
                Err(cause) if cause.kind() == io::ErrorKind::TimedOut => {}
                Err(cause) => return Err(cause),
            }
        }
        self.client.set_receive_timeout(Some(Duration::from_secs(self.server.timeout)))?;
        let Some(end) = unsubscribe_command(words) else {
            // This command can be stopped only by disconnecting. The next line uses a new connection.
            return self.client.disconnect();
        };
        self.client.send(&[end])?;
        // Discard messages that were already in flight.
        self.client.send(&["PING"])?;
        while !matches!(self.client.receive()?, Reply::Simple(text) if text == "PONG") {}
        Ok(())
    }

    fn show(&mut self, reply: &Reply) {
        if let Reply::Error(text) = reply {
            self.report_error(text);
            return;
        }
        let mut text = render(reply, self.style, self.width);
        text.push(b'\n');
        let mut out = io::stdout().lock();
        // A closed stdout pipe is not an error.
        drop(out.write_all(&text).and_then(|()| out.flush()));
    }

    fn report_error(&mut self, text: &str) {
        self.failed = true;
        drop(writeln!(io::stderr(), "{}", crate::output::printable(text)));
    }
}

/// How the server responds to a command.
#[derive(Debug, PartialEq, Eq)]
enum ReplyMode {
    /// With one reply.
    Once,
    /// With a stream of messages, until the client stops it.
    Stream,
    /// With this many push messages instead of a reply.
    PushMessages(usize),
    /// With no reply at all.
    Silent,
}

fn reply_mode(words: &Words) -> ReplyMode {
    let is_at = |place: usize, word: &str| {
        words.get(place).is_some_and(|found| found.eq_ignore_ascii_case(word.as_bytes()))
    };
    let is = |word: &str| is_at(0, word);
    if ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "T.SUBSCRIBE", "MONITOR"].iter().any(|word| is(word)) {
        return ReplyMode::Stream;
    }
    if ["UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"].iter().any(|word| is(word)) {
        // The server confirms each channel with one message. If no channel is named, it sends exactly one,
        // because the shell has no subscriptions at this point.
        return ReplyMode::PushMessages(words.len().saturating_sub(1).max(1));
    }
    if is("CLIENT") && is_at(1, "REPLY") { ReplyMode::Silent } else { ReplyMode::Once }
}

/// The command that ends the subscription started by `words`.
fn unsubscribe_command(words: &Words) -> Option<&'static str> {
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
pub(crate) fn split(line: &[u8]) -> Result<Words, String> {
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
    fn lines_are_split_with_redis_quoting_rules() {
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
    fn commands_are_classified_by_reply_mode() {
        let reply_mode = |line: &str| reply_mode(&split(line.as_bytes()).unwrap());
        assert_eq!(reply_mode("get k"), ReplyMode::Once);
        assert_eq!(reply_mode("t.subscribe users"), ReplyMode::Stream);
        assert_eq!(reply_mode("T.UNSUBSCRIBE a b"), ReplyMode::Once);
        assert_eq!(reply_mode("UNSUBSCRIBE"), ReplyMode::PushMessages(1));
        assert_eq!(reply_mode("unsubscribe a b"), ReplyMode::PushMessages(2));
        assert_eq!(reply_mode("CLIENT reply off"), ReplyMode::Silent);
        assert_eq!(reply_mode("CLIENT list"), ReplyMode::Once);
    }
}
