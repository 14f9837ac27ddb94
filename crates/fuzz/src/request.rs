//! Fuzz target for RESP requests.

use mnemon_resp::protocol::{Args, Limits, Parser, Progress, ProtocolError, writer};

use crate::chunking::{ChunkSizes, Chunking};

/// The parser may hint at a read of up to this many bytes, however short its input; see
/// [`Progress::Incomplete`].
const MIN_READ: usize = 16 * 1024;

/// The minimum line length limit; see [`Limits::max_inline_len`].
const MIN_LINE: usize = 4;

/// Limits low enough for short inputs to reach.
const NARROW: Limits = Limits { max_bulk_len: 16, max_args: 4, max_inline_len: 24, max_request_len: 48 };

/// Unrealistically low limits that reject almost everything.
const TINY: Limits = Limits { max_bulk_len: 2, max_args: 1, max_inline_len: 1, max_request_len: 12 };

/// Fuzzes the request parser for authenticated and unauthenticated clients, with both default and very low
/// limits.
///
/// Checks that the commands, the error and the leftover bytes do not depend on how the input is chunked.
/// Arguments must be within the input's size and the limits, a read hint must not exceed the missing bytes,
/// an error must be final, and commands must round-trip.
///
/// # Panics
/// Panics if a check fails.
pub fn resp_request(bytes: &[u8]) {
    let wide = Limits::default();
    for (limits, authenticated) in [(wide, true), (wide, false), (NARROW, true), (TINY, true)] {
        let hear = |chunking: Chunking| parse_stream(bytes, &limits, authenticated, chunking.cuts(bytes));
        let at_once = hear(Chunking::AtOnce);
        for chunking in Chunking::ALL {
            let heard = hear(chunking);
            assert_eq!(at_once, heard, "at once, and {chunking:?}, under {limits:?} ({authenticated})");
        }
        for command in &at_once.commands {
            read_back(command);
        }
    }
}

/// The arguments of a command, its name first.
type Command = Vec<Vec<u8>>;

/// The complete result of parsing a stream.
#[derive(Debug, PartialEq)]
struct ParsedStream {
    commands: Vec<Command>,
    error: Option<ProtocolError>,
    /// The number of unconsumed bytes. Unknown after an error.
    left: Option<usize>,
}

/// Parses a stream in the same way as a connection does.
fn parse_stream(stream: &[u8], limits: &Limits, authenticated: bool, mut cuts: ChunkSizes) -> ParsedStream {
    let mut parser = Parser::new(*limits);
    parser.set_authenticated(authenticated);
    let mut heard = ParsedStream { commands: Vec::new(), error: None, left: None };
    let (mut begin, mut end) = (0, 0);
    // The earliest offset at which the current command can end, according to the parser's read size hints.
    let mut soonest = 0;
    loop {
        let unread = &stream[begin..end];
        match parser.advance(unread) {
            Ok(Progress::Command { consumed }) => {
                assert!((1..=unread.len()).contains(&consumed), "{consumed} of {} taken", unread.len());
                check(parser.args(unread), consumed, limits);
                heard.commands.push(parser.args(unread).iter().map(<[u8]>::to_vec).collect());
                begin += consumed;
                assert!(soonest <= begin, "a hint asked for {} bytes too many", soonest - begin);
            }
            Ok(Progress::Incomplete { consumed, hint }) => {
                assert!(consumed <= unread.len(), "{consumed} of {} dropped", unread.len());
                begin += consumed;
                let bound = MIN_READ.max(end - begin);
                assert!(
                    (1..=bound).contains(&hint),
                    "read hint {hint} is out of range with {} bytes buffered",
                    end - begin
                );
                assert!(parser.args(unread).is_empty(), "an incomplete command must expose no arguments");
                if end == stream.len() {
                    heard.left = Some(end - begin);
                    return heard;
                }
                soonest = end + hint;
                end = end.saturating_add(cuts.next(hint)).min(stream.len());
            }
            Err(error) => {
                assert_eq!(parser.advance(unread), Err(error), "an error is final");
                assert_eq!(parser.advance(b"PING\r\n"), Err(error), "an error must persist for new input");
                assert!(parser.args(unread).is_empty(), "a failed parser must expose no arguments");
                check_error(error);
                heard.error = Some(error);
                return heard;
            }
        }
    }
}

/// Checks that a command is within the input's size and the limits.
fn check(args: Args<'_>, consumed: usize, limits: &Limits) {
    assert!(!args.is_empty(), "a command has a name");
    let sent: usize = args.iter().map(<[u8]>::len).sum();
    // Each argument needs at least one byte of framing.
    assert!(sent + args.len() <= consumed, "{} arguments of {sent} bytes in {consumed}", args.len());
    let line = limits.max_inline_len.max(MIN_LINE);
    let longest = limits.max_bulk_len.max(line);
    assert!(args.iter().all(|arg| arg.len() <= longest), "an argument longer than {longest}");
    assert!(args.len() <= limits.max_args.max(line), "{} arguments", args.len());
    assert_eq!(args.get(args.len()), None, "an argument past the end");
    assert!(args.skip(1).iter().eq(args.iter().skip(1)), "`skip(1)` must drop only the command name");
    assert!(args.to_buf().as_args().iter().eq(args.iter()), "an owned copy must have the same arguments");
}

/// Checks that the reply to an error is a single line.
fn check_error(error: ProtocolError) {
    let mut answer = Vec::new();
    error.write_reply(&mut answer);
    let line = answer.strip_prefix(b"-ERR ").and_then(|line| line.strip_suffix(b"\r\n"));
    let fine = line.is_some_and(|line| !line.contains(&b'\r') && !line.contains(&b'\n'));
    assert!(fine, "{error:?} is answered with {}", answer.escape_ascii());
}

/// Checks that a command round-trips through the client encoding.
fn read_back(command: &Command) {
    let mut text = Vec::new();
    writer::write_command(&mut text, command);
    let heard = parse_stream(&text, &Limits::default(), true, Chunking::AtOnce.cuts(&text));
    assert_eq!(heard, ParsedStream { commands: vec![command.clone()], error: None, left: Some(0) });
}
