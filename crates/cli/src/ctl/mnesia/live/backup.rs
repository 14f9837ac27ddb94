//! The backup that an Erlang node takes of its tables for a live import.
//!
//! Nothing has to be installed on that node: it evaluates an expression that calls Mnesia. The expression
//! deactivates the checkpoint and deletes the file even if this program dies.

use std::io::{self, Read};
use std::time::Duration;

use mnemon_erlang::Encoded;
use mnemon_term::Term;

use super::node::{ErlangNode, is_ok};
use crate::ctl::mnesia::reading::Source;
use crate::error::CliError;

/// Effectively no timeout. A lost connection ends the wait.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Bytes fetched per request.
const READ_CHUNK_BYTES: u64 = 4 << 20;

/// The Erlang expression that backs up `Tables` to a file called `Name`. The file is deleted when the process
/// `Importer` exits.
const BACKUP: &str = r#"
    Own = mnesia:system_info(directory),
    Directory = case filelib:is_dir(Own) of
        true -> Own;
        false -> os:getenv("TMPDIR", os:getenv("TEMP", "/tmp"))
    end,
    File = filename:join(Directory, Name),
    case mnesia:activate_checkpoint([{min, Tables}, {ram_overrides_dump, true}, {allow_remote, false}]) of
        {ok, Checkpoint, _} ->
            Made = try mnesia:backup_checkpoint(Checkpoint, File)
                   after mnesia:deactivate_checkpoint(Checkpoint) end,
            erlang:spawn(fun() ->
                Watch = erlang:monitor(process, Importer),
                receive {'DOWN', Watch, _, _, _} -> file:delete(File) end
            end),
            {Made, File};
        Refused -> {Refused, File}
    end."#;

/// Encodes text, such as a file name, as an Erlang string.
fn characters(text: &str) -> Encoded {
    Encoded::from(Term::list(text.chars().map(|character| Term::from(i64::from(u32::from(character))))))
}

/// Extracts the value from a reply such as `{ok, Value}` or `{value, Value, Bindings}`.
fn result_value(node: &ErlangNode, question: &str, answer: &Encoded) -> Result<Encoded, CliError> {
    match answer.elements().as_deref() {
        Some([label, value, ..]) if !label.is_atom("error") => Ok(value.clone()),
        _ => Err(node.unexpected(question, answer)),
    }
}

fn text_of(characters: &Encoded) -> String {
    let Some(Term::List(characters)) = characters.term() else { return String::new() };
    let character = |term: &Term| char::from_u32(u32::try_from(term.as_int()?).ok()?);
    characters.iter().filter_map(character).collect()
}

/// A backup file on the Erlang node.
pub(super) struct RemoteBackup<'a> {
    node: &'a ErlangNode,
    /// The remote process that reads the file. It exits when the connection closes.
    file: Encoded,
    name: String,
    length: u64,
}

impl<'a> RemoteBackup<'a> {
    /// Makes the node write a consistent snapshot of these tables to a file.
    ///
    /// # Errors
    /// `Refused`, for example if its disk is full.
    pub(super) fn make(node: &'a ErlangNode, tables: &[&str]) -> Result<Self, CliError> {
        let tokens = result_value(node, "erl_scan", &node.call("erl_scan", "string", [characters(BACKUP)])?)?;
        let expressions = result_value(node, "erl_parse", &node.call("erl_parse", "parse_exprs", [tokens])?)?;
        let name = characters(&format!("{}.backup", node.label()));
        let tables = Encoded::list(tables.iter().map(|name| Encoded::atom(name)));
        // Erlang expects the bindings sorted by name.
        let variables = [("Importer", node.process().clone()), ("Name", name), ("Tables", tables)];
        let variables = variables.map(|(name, value)| Encoded::tuple([Encoded::atom(name), value]));
        let made = node.call_with_timeout(
            "erl_eval",
            "exprs",
            [expressions, Encoded::list(variables)],
            BACKUP_TIMEOUT,
        )?;
        let made = result_value(node, "erl_eval", &made)?;
        let Some(Ok([result, file])) = made.elements().map(<[Encoded; 2]>::try_from) else {
            return Err(node.unexpected("the backup request", &made));
        };
        if !is_ok(&result) {
            return Err(node.unexpected(&format!("the backup to {}", text_of(&file)), &result));
        }
        Self::open(node, file)
    }

    fn open(node: &'a ErlangNode, path: Encoded) -> Result<Self, CliError> {
        let name = text_of(&path);
        let length = node.call("filelib", "file_size", [path.clone()])?;
        let length = length.term().and_then(|length| u64::try_from(length.as_int()?).ok()).unwrap_or(0);
        let modes = Encoded::list(["read", "binary"].map(Encoded::atom));
        let request = Encoded::tuple([Encoded::atom("open"), path.clone(), modes]);
        // Ask the file server directly. An RPC would open the file in a temporary process, whose exit closes
        // it.
        let opened = node.ask("file_server_2", request)?;
        let file = match opened.elements().as_deref() {
            Some([label, file]) if label.is_atom("ok") => file.clone(),
            _ => return Err(node.unexpected(&name, &opened)),
        };
        // On most systems, an open file stays readable after it is unlinked. On other systems, the file is
        // deleted when the import exits.
        node.call("file", "delete", [path])?;
        Ok(Self { node, file, name, length })
    }

    fn piece(&self, offset: u64) -> io::Result<Vec<u8>> {
        let numbers = [offset, READ_CHUNK_BYTES]
            .map(|number| Encoded::from(Term::from(i64::try_from(number).unwrap_or(i64::MAX))));
        let [offset, length] = numbers;
        let read = self.node.call("file", "pread", [self.file.clone(), offset, length]);
        let read = read.map_err(|cause| io::Error::other(cause.to_string()))?;
        match read.term() {
            Some(Term::Tuple(parts)) => match <[Term; 2]>::try_from(parts) {
                Ok([Term::Atom(label), Term::Binary(bytes)]) if label.as_str() == "ok" => Ok(bytes),
                _ => Err(io::Error::other(format!("{read:?}"))),
            },
            _ if read.is_atom("eof") => Ok(Vec::new()),
            _ => Err(io::Error::other(format!("{read:?}"))),
        }
    }
}

impl Drop for RemoteBackup<'_> {
    fn drop(&mut self) {
        // If this fails, the file is closed when the connection closes.
        drop(self.node.call("file", "close", [self.file.clone()]));
    }
}

impl Source for RemoteBackup<'_> {
    fn name(&self) -> String {
        format!("{} on {}", self.name, self.node.name())
    }

    fn length(&self) -> u64 {
        self.length
    }

    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(ChunkReader { backup: self, offset: 0, piece: io::Cursor::default() }))
    }
}

/// Reads a backup from its beginning.
struct ChunkReader<'a> {
    backup: &'a RemoteBackup<'a>,
    offset: u64,
    piece: io::Cursor<Vec<u8>>,
}

impl Read for ChunkReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            let piece = self.backup.piece(self.offset)?;
            self.offset += piece.len() as u64;
            self.piece = io::Cursor::new(piece);
        }
        self.piece.read(into)
    }
}
