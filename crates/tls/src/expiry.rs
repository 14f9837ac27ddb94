//! Reads a certificate's expiry time, which operators need to monitor.

use std::ops::Range;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use crate::identity::TlsSettings;

const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// The tag of the version field, which old certificates lack.
const VERSION: u8 = 0xa0;

impl TlsSettings {
    /// Returns the expiry time of the certificate currently in the file, in milliseconds since the Unix
    /// epoch, or `None` if it cannot be read.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        self.validity_ms().map(|validity| validity.end)
    }

    /// Returns the validity period of the certificate, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn validity_ms(&self) -> Option<Range<u64>> {
        let certificate = CertificateDer::pem_file_iter(&self.certificate).ok()?.next()?.ok()?;
        validity(&certificate).map(|seconds| seconds.start * 1_000..seconds.end * 1_000)
    }
}

/// Reads the next DER value if it has this tag, and returns it with the remaining bytes.
fn take(bytes: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (&[found, first], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            (length.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let value = rest.split_at_checked(length)?;
    (found == tag).then_some(value)
}

/// Extracts the validity period, in seconds since the Unix epoch, from a DER-encoded X.509 certificate. The
/// layout is `Certificate { body { version?, serial, algorithm, issuer, validity { begin, end }, … }, … }`.
fn validity(certificate: &[u8]) -> Option<Range<u64>> {
    const INTEGER: u8 = 2;
    let (certificate, _) = take(certificate, SEQUENCE)?;
    let (mut body, _) = take(certificate, SEQUENCE)?;
    if let Some((_, rest)) = take(body, VERSION) {
        body = rest;
    }
    for tag in [INTEGER, SEQUENCE, SEQUENCE] {
        body = take(body, tag)?.1;
    }
    let (validity, _) = take(body, SEQUENCE)?;
    let time = |bytes| take(bytes, UTC_TIME).or_else(|| take(bytes, GENERALIZED_TIME));
    let (begin, end) = time(validity)?;
    let seconds = |time| seconds(str::from_utf8(time).ok()?);
    // Clamp a start time before 1970 to the epoch.
    Some(seconds(begin).unwrap_or(0)..seconds(time(end)?.0)?)
}

/// Parses a certificate time into seconds since the Unix epoch. The format is `YYMMDDHHMMSSZ` (years 1950 to
/// 2049) or `YYYYMMDDHHMMSSZ`.
fn seconds(text: &str) -> Option<u64> {
    let digits = text.strip_suffix('Z').filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()))?;
    let (year, rest) = digits.split_at_checked(digits.len().checked_sub(10)?)?;
    let year: i64 = match (year.len(), year.parse().ok()?) {
        (2, year @ 0..50) => 2_000 + year,
        (2, year) => 1_900 + year,
        (4, year) => year,
        _ => return None,
    };
    let part = |at: usize| rest.get(at..at + 2)?.parse::<i64>().ok();
    let (month, day) = (part(0).filter(|month| (1..=12).contains(month))?, part(2)?);
    // Days since 1970, using the days-from-civil algorithm, in which years begin in March.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 1 - 719_468;
    u64::try_from(days * 86_400 + part(4)? * 3_600 + part(6)? * 60 + part(8)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_is_parsed_and_a_damaged_certificate_gives_none() {
        let made = |year| {
            let mut wanted = rcgen::CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
            wanted.not_before = rcgen::date_time_ymd(1970, 1, 3);
            wanted.not_after = rcgen::date_time_ymd(year, 2, 29);
            wanted.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap()
        };
        let day = 86_400;
        assert_eq!(validity(made(2028).der()), Some(2 * day..21_243 * day));
        assert_eq!(validity(made(2096).der()), Some(2 * day..46_080 * day));
        let certificate = made(2028);
        for end in 0..certificate.der().len() {
            assert_eq!(validity(&certificate.der()[..end]), None, "cut off at {end}");
        }
    }

    #[test]
    fn times_are_those_of_the_calendar() {
        assert_eq!(seconds("700101000000Z"), Some(0));
        assert_eq!(seconds("20261224113000Z"), Some(1_798_111_800));
        for wrong in ["", "Z", "701301000000Z", "7001010000Z", "70010100000xZ", "690101000000Z"] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }
}
