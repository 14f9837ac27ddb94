//! The file `hash-seed`, which holds the secret seed with which a cluster hashes keys.

use std::io::{ErrorKind, Read as _};
use std::path::Path;

use crate::disc::{Disc, replace_with};
use crate::error::DiscError;
use crate::fields::Fields;
use crate::volume;

const NAME: &str = "hash-seed";
const MAGIC: [u8; 8] = *b"MNEMSEED";
const FORMAT: u16 = 1;
const LEN: usize = 48;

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
    file.take(LEN as u64).read_to_end(&mut bytes).map_err(DiscError::io("read", NAME))?;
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
    let mut bytes = Vec::with_capacity(LEN);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend(seed.into_iter().flat_map(u64::to_le_bytes));
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Result<[u64; 4], DiscError> {
    let corrupt = |what: &str| DiscError::corrupt(NAME, 0, what);
    let mut fields = Fields(bytes);
    let (Some(magic), Some(format), Some(_), Some(seed), Some(checksum)) =
        (fields.array::<8>(), fields.u16(), fields.u16(), fields.array::<32>(), fields.u32())
    else {
        return Err(corrupt("it is too short"));
    };
    if crc32c::crc32c(&bytes[..LEN - 4]) != checksum {
        return Err(corrupt("the checksum is wrong"));
    }
    if magic != MAGIC {
        return Err(corrupt("it is not a hash seed file"));
    }
    if format > FORMAT {
        return Err(DiscError::UnknownFormat { file: NAME.to_owned(), found: format, known: FORMAT });
    }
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
