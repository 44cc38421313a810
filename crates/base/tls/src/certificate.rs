//! The facts about an X.509 certificate (RFC 5280) that the rules of trust need. The crate `x509-parser` reads them.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::asn1_rs::{BitString, FromDer, Oid, ToDer};
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::error::X509Error;
use x509_parser::extensions::{BasicConstraints, ExtendedKeyUsage, GeneralName, KeyUsage, SubjectAlternativeName};
use x509_parser::nom::Parser;
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS as BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE as EXTENDED_KEY_USAGE,
    OID_X509_EXT_KEY_USAGE as KEY_USAGE, OID_X509_EXT_NAME_CONSTRAINTS as NAME_CONSTRAINTS,
    OID_X509_EXT_SUBJECT_ALT_NAME as ALTERNATIVE_NAMES,
};
use x509_parser::time::ASN1Time;
use x509_parser::x509::{AlgorithmIdentifier, X509Name, X509Version};

use crate::store::{OID, wrap};

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Server,
    Client,
}

/// A certificate of any version. Parsing verifies nothing.
#[derive(Debug)]
pub(crate) struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        // Any peer can send a certificate, so the library decodes only the extensions that a rule needs.
        let (rest, parsed) = X509CertificateParser::new().with_deep_parse_extensions(false).parse(der).ok()?;
        let is_valid = rest.is_empty()
            && parsed.signature == parsed.signature_algorithm
            && (parsed.version != X509Version::V1 || parsed.extensions().is_empty());
        is_valid.then_some(Certificate(parsed))
    }

    /// Whether it has version 1, which has no extensions.
    pub(crate) fn is_v1(&self) -> bool {
        self.0.version == X509Version::V1
    }

    pub(crate) fn issuer(&self) -> &X509Name<'a> {
        &self.0.issuer
    }

    pub(crate) fn subject(&self) -> &X509Name<'a> {
        &self.0.subject
    }

    /// In seconds since 1970.
    pub(crate) fn validity(&self) -> RangeInclusive<u64> {
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        seconds(self.0.validity.not_before)..=seconds(self.0.validity.not_after)
    }

    /// Returns the SubjectPublicKeyInfo in DER.
    pub(crate) fn public_key(&self) -> &'a [u8] {
        self.0.subject_pki.raw
    }

    fn extension(&self, id: &Oid<'_>) -> Option<&'a [u8]> {
        self.0.extensions().iter().find(|extension| extension.oid == *id).map(|extension| extension.value)
    }

    /// Whether its basic constraints say `CA:TRUE`.
    pub(crate) fn is_authority(&self) -> bool {
        self.extension(&BASIC_CONSTRAINTS).and_then(decode::<BasicConstraints>).is_some_and(|it| it.ca)
    }

    /// Whether it may sign other certificates when it is in a trust store. Java has the same rule.
    pub(crate) fn may_issue(&self) -> bool {
        let permits = |usage| decode::<KeyUsage>(usage).is_some_and(|usage| usage.key_cert_sign());
        self.is_v1() || (self.is_authority() && self.extension(&KEY_USAGE).is_none_or(permits))
    }

    pub(crate) fn has_name_constraints(&self) -> bool {
        self.extension(&NAME_CONSTRAINTS).is_some()
    }

    pub(crate) fn has_unknown_critical_extension(&self) -> bool {
        let known = [KEY_USAGE, ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, EXTENDED_KEY_USAGE];
        self.0.extensions().iter().any(|extension| extension.critical && !known.contains(&extension.oid))
    }

    /// Whether the extended key usage is absent or contains this role.
    pub(crate) fn permits(&self, role: Role) -> bool {
        let contains = |usage: ExtendedKeyUsage<'_>| match role {
            Role::Server => usage.server_auth,
            Role::Client => usage.client_auth,
        };
        self.extension(&EXTENDED_KEY_USAGE).is_none_or(|usage| decode(usage).is_some_and(contains))
    }

    fn alternative_names(&self) -> Vec<GeneralName<'a>> {
        let names = self.extension(&ALTERNATIVE_NAMES).and_then(decode::<SubjectAlternativeName<'a>>);
        names.map(|names| names.general_names).unwrap_or_default()
    }

    /// An invalid name counts too, because it can be a DNS name.
    pub(crate) fn has_dns_names(&self) -> bool {
        self.alternative_names().iter().any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..)))
    }

    /// Returns the host names and addresses among the subject alternative names.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let host = |name: GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some(name.as_bytes().to_ascii_lowercase().escape_ascii().to_string()),
            GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
            GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
            _ => None,
        };
        self.alternative_names().into_iter().filter_map(host).collect()
    }

    /// Whether `issuer` has the name of this certificate's issuer, and its key made the signature.
    pub(crate) fn is_signed_by(&self, issuer: &Certificate<'_>, known: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        let Some(signature) = whole_bytes(&self.0.signature_value) else { return false };
        if self.issuer().as_raw() != issuer.subject().as_raw() {
            return false;
        }

        let mut named = known.iter().filter(|known| is_named(&self.0.signature, known.signature_alg_id().as_ref()));
        named.any(|named| issuer.verifies(*named, self.0.tbs_certificate.as_ref(), signature))
    }

    /// Whether the key of this certificate made a signature.
    pub(crate) fn verifies(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = &self.0.subject_pki;
        is_named(&key.algorithm, algorithm.public_key_alg_id().as_ref())
            && whole_bytes(&key.subject_public_key)
                .is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
    }
}

/// None if the value of the extension is malformed.
fn decode<'a, T: FromDer<'a, X509Error>>(value: &'a [u8]) -> Option<T> {
    let (rest, decoded) = T::from_der(value).ok()?;
    rest.is_empty().then_some(decoded)
}

fn whole_bytes<'a>(bits: &'a BitString<'_>) -> Option<&'a [u8]> {
    (bits.unused_bits == 0).then_some(&bits.data[..])
}

/// rustls names an algorithm by its object identifier and its parameters, in DER.
fn is_named(algorithm: &AlgorithmIdentifier<'_>, id: &[u8]) -> bool {
    let parameters = algorithm.parameters.as_ref().map_or(Ok(Vec::new()), ToDer::to_der_vec);
    parameters.is_ok_and(|parameters| id == [wrap(OID, &[algorithm.algorithm.as_bytes()]), parameters].concat())
}
