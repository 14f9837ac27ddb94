//! Flips single bits in the files of a disk.

use std::fmt;
use std::path::PathBuf;

use mnemon_disc::Disc as _;
use mnemon_testkit::Random;

use super::Disk;
use crate::node::CLUSTER_DIRECTORY;

/// The prefixes of the kinds of file. Each kind is chosen equally often, however many files it has. The last matches
/// all files.
const KINDS: [&str; 5] = ["table-", "table-", "manifest-", "log-", ""];

/// A bit that was flipped.
#[derive(Clone, Debug)]
pub(crate) struct FlippedBit {
    directory: PathBuf,
    /// The name of the file within its directory.
    pub(crate) name: String,
    offset: u64,
    original: u8,
    flipped: u8,
}

impl FlippedBit {
    /// Whether the file belongs to a replica of a group.
    pub(crate) fn is_in_replica(&self) -> bool {
        self.directory.starts_with(CLUSTER_DIRECTORY)
    }
}

impl fmt::Display for FlippedBit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "byte {} of {}", self.offset, self.directory.join(&self.name).display())
    }
}

impl Disk {
    /// Flips a bit of some file, outside its preallocated end. Returns `None` if no file of the drawn kind has data.
    pub(crate) fn flip_bit(&self, random: &mut Random) -> Option<FlippedBit> {
        let kind = random.pick(&KINDS);
        let mut files = Vec::new();
        // A damaged backup is refused, which the checks of backups would report.
        for (path, directory) in
            self.state.directories.lock().iter().filter(|(path, _)| !path.ends_with("backups"))
        {
            let names = directory.files.names().into_iter().filter(|name| name.starts_with(kind));
            files.extend(names.map(|name| (path.clone(), name)));
        }
        while !files.is_empty() {
            let (directory, name) = files.swap_remove(random.index(files.len()));
            let bytes = self.directory(&directory).files.bytes(&name)?;
            let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { continue };
            let offset = random.index(last + 1);
            let (original, flipped) = (bytes[offset], bytes[offset] ^ 1 << random.below(8));
            let bit = FlippedBit { directory, name, offset: offset as u64, original, flipped };
            self.write_byte(&bit, flipped);
            return Some(bit);
        }
        None
    }

    /// Whether the damaged file still exists, and has not been rewritten.
    pub(crate) fn has(&self, bit: &FlippedBit) -> bool {
        let mut byte = [bit.original];
        let file = self.state.directories.lock().get(&bit.directory).map(|of| of.files.open(&bit.name));
        matches!(file, Some(Ok(file)) if file.read_at(bit.offset, &mut byte).is_ok() && byte == [bit.flipped])
    }

    /// Undoes damage that the disk [has](Self::has).
    pub(crate) fn restore_bit(&self, bit: &FlippedBit) {
        self.write_byte(bit, bit.original);
    }

    fn write_byte(&self, bit: &FlippedBit, byte: u8) {
        let file = self.directory(&bit.directory).files.open(&bit.name).expect("the file exists");
        file.write_at(bit.offset, &[byte]).and_then(|()| file.sync()).expect("the file does not grow");
    }
}
