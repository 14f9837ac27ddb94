//! Encodes lengths, strings and listpacks.

use crate::compact::backlen_size;

/// Appends a length.
pub(crate) fn put_number(out: &mut Vec<u8>, number: u64) {
    match (u8::try_from(number), u32::try_from(number)) {
        (Ok(number @ 0..64), _) => out.push(number),
        (_, Ok(short @ 0..0x4000)) => {
            out.push(0x40 | (short >> 8) as u8);
            out.push(short as u8);
        }
        (_, Ok(number)) => {
            out.push(0x80);
            out.extend(number.to_be_bytes());
        }
        _ => {
            out.push(0x81);
            out.extend(number.to_be_bytes());
        }
    }
}

/// Appends a string.
pub(crate) fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    put_number(out, string.len() as u64);
    out.extend(string);
}

/// A listpack builder.
pub(crate) struct Listpack {
    bytes: Vec<u8>,
    count: usize,
}

const HEAD: usize = 6;

impl Listpack {
    pub(crate) fn new() -> Self {
        Self { bytes: vec![0; HEAD], count: 0 }
    }

    pub(crate) fn number(&mut self, number: i64) {
        let start = self.bytes.len();
        if let Ok(small @ 0..128) = u8::try_from(number) {
            self.bytes.push(small);
        } else if let Ok(number) = i16::try_from(number) {
            self.bytes.push(0xf1);
            self.bytes.extend(number.to_le_bytes());
        } else if let Ok(number) = i32::try_from(number) {
            self.bytes.push(0xf3);
            self.bytes.extend(number.to_le_bytes());
        } else {
            self.bytes.push(0xf4);
            self.bytes.extend(number.to_le_bytes());
        }
        self.end(start);
    }

    pub(crate) fn string(&mut self, string: &[u8]) {
        let start = self.bytes.len();
        match string.len() {
            length @ 0..64 => self.bytes.push(0x80 | length as u8),
            length @ 64..4_096 => self.bytes.extend([0xe0 | (length >> 8) as u8, length as u8]),
            length => {
                self.bytes.push(0xf0);
                self.bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
            }
        }
        self.bytes.extend(string);
        self.end(start);
    }

    /// Appends an element's length (backlen): seven bits per byte, most significant first, with the high bit
    /// set on all bytes but the first.
    fn end(&mut self, start: usize) {
        let length = self.bytes.len() - start;
        let count = backlen_size(length);
        for place in (0..count).rev() {
            let bits = (length >> (7 * place)) as u8 & 0x7f;
            self.bytes.push(if place + 1 == count { bits } else { bits | 0x80 });
        }
        self.count += 1;
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.bytes.push(0xff);
        let length = u32::try_from(self.bytes.len()).unwrap_or(u32::MAX).to_le_bytes();
        // A count of `u16::MAX` means that readers must count the elements themselves.
        let count = u16::try_from(self.count).unwrap_or(u16::MAX).to_le_bytes();
        let head = length.into_iter().chain(count);
        self.bytes.iter_mut().zip(head).for_each(|(byte, head)| *byte = head);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compact::{Element, listpack};
    use crate::input::Input as _;

    #[test]
    fn lengths_are_read_as_they_were_written() {
        for number in [0, 63, 64, 16_383, 16_384, u64::from(u32::MAX), u64::MAX] {
            let mut bytes = Vec::new();
            put_number(&mut bytes, number);
            assert_eq!((&bytes[..]).number().unwrap(), number);
        }
    }

    #[test]
    fn a_listpack_is_read_as_it_was_written() {
        let numbers = [0, 127, 128, -1, -32_768, 32_768, i64::from(i32::MIN), i64::MAX];
        let strings = [0, 1, 63, 64, 125, 126, 4_095, 4_096, 16_377, 16_378, 16_379, 2_100_000]
            .map(|length| vec![b'x'; length]);
        let mut pack = Listpack::new();
        numbers.iter().for_each(|number| pack.number(*number));
        strings.iter().for_each(|string| pack.string(string));
        let bytes = pack.finish();
        let read: Vec<Element<'_>> = listpack(&bytes).collect::<Result<_, _>>().unwrap();
        let written = numbers.iter().map(|number| Element::Int(*number));
        let written: Vec<_> = written.chain(strings.iter().map(|string| Element::Bytes(string))).collect();
        assert!(read == written);
    }
}
