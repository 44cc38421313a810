//! A small certificate authority, for `yeoul security init` and for tests. All keys are ECDSA keys.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use config::ConfigError;
use protocol::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SignatureAlgorithm,
};
use rustls::pki_types::ServerName;

/// Signs certificates.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    own: IssuedCertificate,
    curve: Curve,
}

/// The elliptic curve of new keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Curve {
    /// Its handshakes need the least CPU time.
    P256,
    /// The default of `rcgen`. rustls regards the 256-bit curves as weakened.
    P384,
}

impl Curve {
    fn algorithm(self) -> &'static SignatureAlgorithm {
        match self {
            Curve::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            Curve::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
        }
    }

    fn new_key(self) -> Result<KeyPair, ConfigError> {
        KeyPair::generate_for(self.algorithm()).map_err(failed)
    }
}

/// A certificate and its private key, both in PEM.
#[derive(Clone, Debug)]
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The key as PKCS#8, without encryption.
    pub key: Secret,
}

/// The use of a certificate.
#[derive(Clone, Copy, Debug)]
pub enum Purpose<'a> {
    /// A client.
    Client,
    /// A node with these host names and addresses. A node is also a client of other nodes.
    Node(&'a [String]),
}

impl Authority {
    /// Creates an authority with a new key. Its subject is `CN=<name>`. All its keys use `curve`.
    ///
    /// # Errors
    /// If the cryptographic library cannot create the key or sign the certificate.
    pub fn new(name: &str, curve: Curve, validity: Range<SystemTime>) -> Result<Authority, ConfigError> {
        let mut params = params(name, &[], validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let key = curve.new_key()?;
        let own = IssuedCertificate {
            certificate: params.self_signed(&key).map_err(failed)?.pem(),
            key: key.serialize_pem().into(),
        };
        Ok(Authority { issuer: Issuer::new(params, key), own, curve })
    }

    /// Returns the certificate and the key of the authority.
    pub fn own(&self) -> &IssuedCertificate {
        &self.own
    }

    /// Creates a key and a certificate with the subject `CN=<name>`.
    ///
    /// # Errors
    /// For an invalid host name, and those of [`Authority::new`].
    pub fn issue(
        &self,
        name: &str,
        purpose: Purpose<'_>,
        validity: Range<SystemTime>,
    ) -> Result<IssuedCertificate, ConfigError> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (hosts, usages) = match purpose {
            Purpose::Client => (&[][..], vec![ClientAuth]),
            Purpose::Node(hosts) => (hosts, vec![ServerAuth, ClientAuth]),
        };

        let mut params = params(name, hosts, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;

        let key = self.curve.new_key()?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        Ok(IssuedCertificate { certificate, key: key.serialize_pem().into() })
    }
}

impl IssuedCertificate {
    /// Returns a key store in PEM: the key, then the certificate.
    pub fn key_store(&self) -> Secret {
        [self.key.expose(), self.certificate.as_bytes()].concat().into()
    }
}

fn params(name: &str, hosts: &[String], validity: Range<SystemTime>) -> Result<CertificateParams, ConfigError> {
    if let Some(host) = hosts.iter().find(|host| ServerName::try_from(host.trim_start_matches("*.")).is_err()) {
        return Err(ConfigError::new(format!("`{host}` is neither a host name nor an IP address")));
    }

    let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + since_1970(validity.start);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + since_1970(validity.end);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

fn failed(error: rcgen::Error) -> ConfigError {
    ConfigError::new(format!("cannot create a certificate: {error}"))
}
