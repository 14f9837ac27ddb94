//! The file `hash-seed`, which holds the secret seed with which a cluster hashes keys.

use std::io::{ErrorKind, Read as _};
use std::path::Path;

use crate::disc::{Disc, replace_with};
use crate::error::DiscError;
use crate::fixed_file::FixedFile;
use crate::volume;

const NAME: &str = "hash-seed";
const FILE: FixedFile<32> =
    FixedFile { name: NAME, description: "hash seed", magic: *b"MNEMSEED", format: 1 };

/// Reads the seed that is stored in `directory`, if any. The directory need not exist, and is not locked.
///
/// # Errors
/// `Io`, `Corrupt`, `UnknownFormat`.
pub fn read(directory: &Path) -> Result<Option<[u64; 4]>, DiscError> {
    let file = match volume::current().read(&directory.join(NAME)) {
        Ok(file) => file,
        Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(DiscError::io("open", NAME)(cause)),
    };
    let mut bytes = Vec::new();
    file.take(FILE.length() as u64).read_to_end(&mut bytes).map_err(DiscError::io("read", NAME))?;
    decode(&bytes).map(Some)
}

/// Atomically and durably stores the seed in a file that only its owner can read.
///
/// # Errors
/// `Io`.
pub fn write(disc: &dyn Disc, seed: [u64; 4]) -> Result<(), DiscError> {
    replace_with(disc, NAME, &encode(seed), |draft| disc.create_private(draft))
}

fn encode(seed: [u64; 4]) -> Vec<u8> {
    let words = seed.map(u64::to_le_bytes);
    FILE.encode(&std::array::from_fn(|index| words[index / 8][index % 8]))
}

fn decode(bytes: &[u8]) -> Result<[u64; 4], DiscError> {
    let seed = FILE.decode(bytes)?;
    let words = seed.as_chunks::<8>().0;
    Ok(std::array::from_fn(|index| u64::from_le_bytes(words[index])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_decoded_unless_it_is_truncated_or_changed() {
        let seed = [1, 2, 3, u64::MAX];
        let bytes = encode(seed);
        assert_eq!(decode(&bytes).unwrap(), seed);
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(decode(&changed).is_err() && decode(&bytes[..at]).is_err(), "{at}");
        }
    }
}
