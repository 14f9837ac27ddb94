//! Reads a certificate's expiry time, which operators need to monitor.

use std::ops::Range;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

use crate::identity::TlsSettings;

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
        validity(&certificate).ok().map(|seconds| seconds.start * 1_000..seconds.end * 1_000)
    }
}

/// The validity period of a DER-encoded certificate (RFC 5280, section 4.1), in seconds since the Unix epoch.
fn validity(certificate: &[u8]) -> ASN1Result<Range<u64>> {
    yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|certificate| {
            let validity = certificate.next().read_sequence(|body| {
                body.read_optional(|version| {
                    version.read_tagged(Tag::context(0), |number| number.read_u8())
                })?;
                for _skipped in ["serial number", "algorithm", "issuer"] {
                    body.next().read_der()?;
                }
                let validity =
                    body.next().read_sequence(|times| Ok(seconds(times.next())?..seconds(times.next())?))?;
                while body.read_optional(|field| field.read_der())?.is_some() {}
                Ok(validity)
            })?;
            while certificate.read_optional(|field| field.read_der())?.is_some() {}
            Ok(validity)
        })
    })
}

/// Reads a time. A time before 1970 becomes zero.
fn seconds(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let time = match reader.lookahead_tag()? {
        TAG_UTCTIME => *reader.read_utctime()?.datetime(),
        _ => *reader.read_generalized_time()?.datetime(),
    };
    Ok(time.unix_timestamp().try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    fn certificate(first_year: i32, last_year: i32) -> CertificateDer<'static> {
        let mut wanted = rcgen::CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
        wanted.not_before = rcgen::date_time_ymd(first_year, 1, 3);
        wanted.not_after = rcgen::date_time_ymd(last_year, 2, 29);
        wanted.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn both_forms_of_times_are_parsed() {
        assert_eq!(validity(&certificate(1970, 2028)), Ok(2 * DAY..21_243 * DAY));
        assert_eq!(validity(&certificate(1969, 2096)), Ok(0..46_080 * DAY));
    }

    #[test]
    fn a_truncated_certificate_has_no_validity() {
        let certificate = certificate(1970, 2028);
        for end in 0..certificate.len() {
            assert!(validity(&certificate[..end]).is_err(), "cut off at {end}");
        }
    }
}
