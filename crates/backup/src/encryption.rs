//! Encrypts backup files with XChaCha20-Poly1305, in the STREAM construction of the `aead-stream` crate.
//!
//! A file has the magic number, a random nonce, and chunks that are authenticated with their position. Only the last
//! chunk is shorter than [`CHUNK_BYTES`], so truncation is detected.

use std::io::{self, Cursor, Read, Write};

use aead_stream::{NewStream, StreamBE32, StreamPrimitive};
use chacha20poly1305::XChaCha20Poly1305;

use crate::error::BackupError;
use crate::format;
use crate::key::{BackupKey, KeyBytes};
use crate::reader::corrupt;

pub(crate) const MAGIC: &[u8] = b"MNEMNEC1";
const NONCE_BYTES: usize = 19;
const HEADER_BYTES: usize = MAGIC.len() + NONCE_BYTES;
const CHUNK_BYTES: usize = 64 << 10;
/// The size of a full chunk with its authentication tag.
const SEALED_BYTES: usize = CHUNK_BYTES + 16;

const DAMAGED: &str = "an encrypted chunk was changed or cut off";

type Stream = StreamBE32<XChaCha20Poly1305>;

fn stream(key: &KeyBytes, nonce: [u8; NONCE_BYTES]) -> Stream {
    Stream::new(&(*key).into(), &nonce.into())
}

/// Whether a first chunk that is not authentic was encrypted with this key, judging by the known start of a backup.
fn has_sealed(stream: &Stream, chunk: &[u8]) -> bool {
    [false, true].into_iter().any(|is_last| {
        let mut start = format::MAGIC.to_vec();
        stream.encrypt_in_place(0, is_last, MAGIC, &mut start).is_ok()
            && chunk.starts_with(&start[..format::MAGIC.len()])
    })
}

/// A writer that encrypts if it has a key. It passes the bytes on if it has none, or if they are already encrypted.
pub(crate) struct Encrypting<W> {
    out: W,
    stream: Option<Stream>,
    nonce: [u8; NONCE_BYTES],
    chunk: Vec<u8>,
    position: u32,
}

impl<W: Write> Encrypting<W> {
    pub(crate) fn new(out: W, key: Option<&BackupKey>) -> io::Result<Self> {
        let mut nonce = [0; NONCE_BYTES];
        if key.is_some() {
            getrandom::fill(&mut nonce).map_err(|cause| io::Error::other(cause.to_string()))?;
        }
        Ok(Self {
            out,
            stream: key.map(|key| stream(&key.all()[0], nonce)),
            nonce,
            chunk: Vec::new(),
            position: 0,
        })
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.seal()?;
        self.out.flush().map(|()| self.out)
    }

    fn seal(&mut self) -> io::Result<()> {
        if self.position == 0 && self.chunk.starts_with(MAGIC) {
            self.stream = None;
        }
        if let Some(stream) = &self.stream {
            if self.position == 0 {
                self.out.write_all(&[MAGIC, &self.nonce].concat())?;
            }
            let sealed = stream.encrypt_in_place(
                self.position,
                self.chunk.len() < CHUNK_BYTES,
                MAGIC,
                &mut self.chunk,
            );
            self.position =
                sealed.ok().and(self.position.checked_add(1)).ok_or(io::ErrorKind::FileTooLarge)?;
        }
        self.out.write_all(self.chunk.drain(..).as_slice())
    }
}

impl<W: Write> Write for Encrypting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.stream.is_none() {
            return self.out.write(bytes);
        }
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.seal()?;
        }
        Ok(taken)
    }

    /// Does not write an incomplete chunk.
    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// A reader that decrypts an encrypted file, and passes any other on.
pub(crate) struct Decrypting<R> {
    name: String,
    input: R,
    /// Set while encrypted chunks remain.
    stream: Option<Stream>,
    chunk: Cursor<Vec<u8>>,
    position: u32,
}

impl<R: Read> Decrypting<R> {
    /// # Errors
    /// `Encrypted` if no key opens the first chunk; `Io`.
    pub(crate) fn new(name: &str, mut input: R, key: Option<&BackupKey>) -> Result<Self, BackupError> {
        let header = read_up_to(&mut input, HEADER_BYTES).map_err(BackupError::io("read", name))?;
        let nonce = header.strip_prefix(MAGIC).and_then(|nonce| nonce.try_into().ok());
        let mut reader =
            Self { name: name.to_owned(), input, stream: None, chunk: Cursor::new(header), position: 0 };
        let Some(nonce) = nonce else { return Ok(reader) };
        let first = read_up_to(&mut reader.input, SEALED_BYTES).map_err(BackupError::io("read", name))?;
        let keys = || key.into_iter().flat_map(BackupKey::all);
        if keys().any(|key| reader.open_chunk(stream(key, nonce), first.clone())) {
            Ok(reader)
        } else if first.len() < format::MAGIC.len()
            || keys().any(|key| has_sealed(&stream(key, nonce), &first))
        {
            Err(corrupt(name, None, HEADER_BYTES as u64, DAMAGED))
        } else {
            Err(BackupError::Encrypted(reader.name))
        }
    }

    /// Makes this the current chunk, if it is authentic.
    fn open_chunk(&mut self, stream: Stream, mut chunk: Vec<u8>) -> bool {
        let is_last = chunk.len() < SEALED_BYTES;
        let is_authentic = stream.decrypt_in_place(self.position, is_last, MAGIC, &mut chunk).is_ok();
        if is_authentic {
            (self.chunk, self.position) = (Cursor::new(chunk), self.position.saturating_add(1));
        }
        self.stream = (!is_authentic || !is_last).then_some(stream);
        is_authentic
    }
}

impl<R: Read> Read for Decrypting<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 {
            if self.stream.is_none() {
                return self.input.read(buffer);
            }
            let chunk = read_up_to(&mut self.input, SEALED_BYTES)?;
            if !self.stream.take().is_some_and(|stream| self.open_chunk(stream, chunk)) {
                let offset = HEADER_BYTES as u64 + u64::from(self.position) * SEALED_BYTES as u64;
                return Err(io::Error::other(corrupt(&self.name, None, offset, DAMAGED)));
            }
        }
        self.chunk.read(buffer)
    }
}

pub(crate) fn is_encrypted(mut file: impl Read) -> bool {
    read_up_to(&mut file, MAGIC.len()).is_ok_and(|start| start == MAGIC)
}

fn read_up_to(input: &mut impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(limit);
    input.take(limit as u64).read_to_end(&mut bytes).map(|_| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(digits: &[&str]) -> BackupKey {
        Vec::from_iter(digits.iter().map(|digit| digit.repeat(64))).join("\n").parse().unwrap()
    }

    fn encrypt(plain: &[u8]) -> Vec<u8> {
        let mut writer = Encrypting::new(Vec::new(), Some(&key(&["1"]))).unwrap();
        writer.write_all(plain).unwrap();
        writer.finish().unwrap()
    }

    fn decrypt(file: &[u8], digits: &[&str]) -> Result<Vec<u8>, &'static str> {
        let read = |mut reader| read_up_to(&mut reader, file.len()).map_err(BackupError::io("read", "f"));
        Decrypting::new("f", file, Some(&key(digits))).and_then(read).map_err(|cause| cause.word())
    }

    #[test]
    fn any_key_of_the_file_decrypts_and_plain_files_are_passed_on() {
        for length in [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1] {
            let plain = vec![7; length];
            let file = encrypt(&plain);
            assert_eq!(decrypt(&file, &["2", "1"]).as_ref(), Ok(&plain));
            assert_eq!(decrypt(&file, &["2"]), Err("ENCRYPTED"));
            assert_eq!(decrypt(&plain, &["1"]).as_ref(), Ok(&plain));
        }
        assert_ne!(encrypt(b"same"), encrypt(b"same"));
    }

    #[test]
    fn an_encrypted_file_is_not_encrypted_again() {
        for length in [1, 2 * CHUNK_BYTES] {
            let file = encrypt(&vec![7; length]);
            assert_eq!(encrypt(&file), file);
        }
    }

    #[test]
    fn a_backup_that_is_cut_off_in_its_first_chunk_is_not_blamed_on_the_key() {
        for length in [100, 2 * CHUNK_BYTES] {
            let file = encrypt(&[&format::MAGIC[..], &vec![7; length]].concat());
            assert_eq!(decrypt(&file[..80], &["2", "1"]), Err("CORRUPT"));
            assert_eq!(decrypt(&file[..80], &["2"]), Err("ENCRYPTED"));
        }
    }

    #[test]
    fn truncated_extended_and_reordered_files_are_damaged() {
        let file = encrypt(&vec![7; 2 * CHUNK_BYTES + 9]);
        let (start, rest) = file.split_at(HEADER_BYTES + SEALED_BYTES);
        let repeated = [start, &start[HEADER_BYTES..], &rest[SEALED_BYTES..]].concat();
        for damaged in [start, &file[..file.len() - 1], &[&file, &b"x"[..]].concat(), &repeated] {
            assert_eq!(decrypt(damaged, &["1"]), Err("CORRUPT"));
        }
    }
}
