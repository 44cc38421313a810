//! The fields of an X.509 certificate (RFC 5280), read in place and in linear time.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_cert::der::{Decode, Header, Reader, SliceReader};
use x509_cert::time::Validity;

pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
/// The bit of the key usage that permits signing certificates.
const KEY_CERT_SIGN: u8 = 0x04;

/// A value in DER.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// Tag, length and content.
    pub(crate) whole: &'a [u8],
}

impl<'a> Element<'a> {
    /// Splits bytes into values. None if they are malformed.
    pub(crate) fn all(mut bytes: &'a [u8]) -> Option<Vec<Element<'a>>> {
        let mut elements = Vec::new();
        while let Some(&tag) = bytes.first() {
            let mut reader = SliceReader::new(bytes).ok()?;
            let len = usize::try_from(Header::decode(&mut reader).ok()?.length()).ok()?;
            let start = usize::try_from(reader.position()).ok()?;
            let (whole, rest) = bytes.split_at_checked(start.checked_add(len)?)?;
            elements.push(Element { tag, content: &whole[start..], whole });
            bytes = rest;
        }
        Some(elements)
    }

    /// Returns the values inside this one, if it has this tag.
    pub(crate) fn children(self, tag: u8) -> Option<Vec<Element<'a>>> {
        Element::all(self.content_if(tag)?)
    }

    pub(crate) fn content_if(self, tag: u8) -> Option<&'a [u8]> {
        (self.tag == tag).then_some(self.content)
    }

    /// Returns the content of a bit string of whole bytes.
    fn bits(self) -> Option<&'a [u8]> {
        self.content_if(BIT_STRING)?.strip_prefix(&[0])
    }
}

/// Returns the values of the sequence that these bytes consist of.
fn sequence(bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let [only] = Element::all(bytes)?[..] else { return None };
    only.children(SEQUENCE)
}

#[derive(Debug)]
struct Extension<'a> {
    id: &'a [u8],
    is_critical: bool,
    value: &'a [u8],
}

impl<'a> Extension<'a> {
    fn parse(element: Element<'a>) -> Option<Extension<'a>> {
        let (id, is_critical, value) = match element.children(SEQUENCE)?[..] {
            [id, value] => (id, false, value),
            [id, critical, value] => (id, critical.content_if(BOOLEAN)? != [0], value),
            _ => return None,
        };
        Some(Extension { id: id.content_if(OID)?, is_critical, value: value.content_if(OCTET_STRING)? })
    }
}

/// A certificate of any version. Parsing verifies nothing.
#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    /// Whether it has version 1, which has no extensions.
    pub(crate) is_v1: bool,
    pub(crate) issuer: Element<'a>,
    pub(crate) subject: Element<'a>,
    /// In seconds since 1970.
    pub(crate) validity: RangeInclusive<u64>,
    /// The SubjectPublicKeyInfo.
    pub(crate) public_key: Element<'a>,
    extensions: Vec<Extension<'a>>,
    signed: &'a [u8],
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let [signed, algorithm, signature] = sequence(der)?[..] else { return None };
        let fields = signed.children(SEQUENCE)?;
        let is_v1 = fields.first()?.tag != VERSION;
        let [serial, inner_algorithm, issuer, validity, subject, public_key, ref rest @ ..] =
            fields[usize::from(!is_v1)..]
        else {
            return None;
        };
        if serial.tag != INTEGER || inner_algorithm.whole != algorithm.whole || is_v1 && !rest.is_empty() {
            return None;
        }
        let validity: Validity = Validity::from_der(validity.whole).ok()?;
        let extensions =
            rest.iter().find_map(|field| field.content_if(EXTENSIONS)).map_or(Some(Vec::new()), sequence)?;
        Some(Certificate {
            is_v1,
            issuer,
            subject,
            validity: validity.not_before.to_unix_duration().as_secs()
                ..=validity.not_after.to_unix_duration().as_secs(),
            public_key,
            extensions: extensions.into_iter().map(Extension::parse).collect::<Option<_>>()?,
            signed: signed.whole,
            signature_algorithm: algorithm.content_if(SEQUENCE)?,
            signature: signature.bits()?,
        })
    }

    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find(|extension| extension.id == id).map(|extension| extension.value)
    }

    /// Whether its basic constraints say `CA:TRUE`.
    pub(crate) fn is_authority(&self) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS).and_then(sequence).unwrap_or_default();
        constraints.first().and_then(|first| first.content_if(BOOLEAN)).is_some_and(|value| value != [0])
    }

    /// Whether it may sign other certificates when it is in a trust store. Java has the same rule.
    pub(crate) fn may_issue(&self) -> bool {
        let permits = |usage: &[u8]| usage.get(3).is_some_and(|bits| bits & KEY_CERT_SIGN != 0);
        self.is_v1 || self.is_authority() && self.extension(KEY_USAGE).is_none_or(permits)
    }

    pub(crate) fn has_name_constraints(&self) -> bool {
        self.extension(NAME_CONSTRAINTS).is_some()
    }

    pub(crate) fn has_unknown_critical_extension(&self) -> bool {
        let known = [KEY_USAGE, ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, EXTENDED_KEY_USAGE];
        self.extensions.iter().any(|extension| extension.is_critical && !known.contains(&extension.id))
    }

    /// Whether the extended key usage is absent or contains this object identifier.
    pub(crate) fn permits(&self, purpose: &[u8]) -> bool {
        let contains = |usage| sequence(usage).unwrap_or_default().iter().any(|id| id.content_if(OID) == Some(purpose));
        self.extension(EXTENDED_KEY_USAGE).is_none_or(contains)
    }

    fn alternative_names(&self) -> Vec<Element<'a>> {
        self.extension(ALTERNATIVE_NAMES).and_then(sequence).unwrap_or_default()
    }

    pub(crate) fn has_dns_names(&self) -> bool {
        self.alternative_names().iter().any(|name| name.tag == DNS_NAME)
    }

    /// Returns the host names and addresses among the subject alternative names.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let host = |name: Element<'_>| match (name.tag, name.content.len()) {
            (DNS_NAME, _) => Some(name.content.to_ascii_lowercase().escape_ascii().to_string()),
            (IP_ADDRESS, 4) => Some(IpAddr::from(<[u8; 4]>::try_from(name.content).ok()?).to_string()),
            (IP_ADDRESS, _) => Some(IpAddr::from(<[u8; 16]>::try_from(name.content).ok()?).to_string()),
            _ => None,
        };
        self.alternative_names().into_iter().filter_map(host).collect()
    }

    /// Whether `issuer` has the name of this certificate's issuer, and its key made the signature.
    pub(crate) fn is_signed_by(&self, issuer: &Certificate<'_>, known: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        let mut named = known.iter().filter(|known| known.signature_alg_id().as_ref() == self.signature_algorithm);
        self.issuer.whole == issuer.subject.whole
            && named.any(|named| issuer.verifies(*named, self.signed, self.signature))
    }

    /// Whether the key of this certificate made a signature.
    pub(crate) fn verifies(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let Some([kind, key]) = self.public_key.children(SEQUENCE).and_then(|parts| <[_; 2]>::try_from(parts).ok())
        else {
            return false;
        };
        kind.content == algorithm.public_key_alg_id().as_ref()
            && key.bits().is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
    }
}
