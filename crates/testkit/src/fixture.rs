//! Data directories of released versions, in the compact form in which the tests store them.
//!
//! A fixture omits the files that hold no data, and the zeros at the end of each log segment.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

const SEGMENT_MAGIC: &[u8] = b"MNEMNLOG";
/// The position of a segment's length in its header.
const SEGMENT_LENGTH: std::ops::Range<usize> = 40..48;

/// Stores a data directory as a fixture.
pub fn pack_fixture(data: &Path, fixture: &Path) {
    let packed = copy_tree(data, fixture, |mut content, copy| {
        let name = copy.file_name().unwrap_or_default().to_string_lossy();
        if name == "lock" || name == "reserve" || name.starts_with("spare-") {
            return Ok(());
        }
        if content.starts_with(SEGMENT_MAGIC) {
            content = &content[..=content.iter().rposition(|byte| *byte != 0).unwrap_or_default()];
        }
        fs::write(copy, content)
    });
    packed.unwrap_or_else(|cause| panic!("cannot pack {}: {cause}", data.display()));
}

/// Creates a data directory from a fixture.
pub fn unpack_fixture(fixture: &Path, data: &Path) {
    let unpacked = copy_tree(fixture, data, |content, copy| {
        let mut file = File::create(copy)?;
        file.write_all(content)?;
        if content.starts_with(SEGMENT_MAGIC) {
            file.set_len(u64::from_le_bytes(content[SEGMENT_LENGTH].try_into().expect("eight bytes")))?;
        }
        Ok(())
    });
    unpacked.unwrap_or_else(|cause| panic!("cannot unpack {}: {cause}", fixture.display()));
}

fn copy_tree(from: &Path, to: &Path, write: fn(&[u8], &Path) -> io::Result<()>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_tree(&path, &copy, write)?;
        } else {
            write(&fs::read(path)?, &copy)?;
        }
    }
    Ok(())
}
