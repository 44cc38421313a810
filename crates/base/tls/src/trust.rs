//! Decides whether the certificate of a peer is trusted.
//!
//! webpki verifies chains. It rejects three kinds of certificates that Java accepts and that Kafka's users have, so
//! this module verifies those itself, without building a chain:
//! - a certificate that is itself in the trust store, as `keytool -genkeypair` and `openssl req -x509` make them;
//! - version 1, from `openssl x509 -req`, if a certificate in the trust store signed it;
//! - `CA:TRUE` on a peer's certificate, under the same condition.

use std::sync::Arc;

use config::ConfigError;
use config::keys::broker::{SSL_TRUSTSTORE_CERTIFICATES, SSL_TRUSTSTORE_LOCATION};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};

use crate::certificate::{Certificate, Role};
use crate::failure::Failure;
use crate::name;
use crate::settings::Settings;
use crate::store::StoreReader;

/// The limit for the names of authorities in a certificate request. Java rejects handshake messages above 32 KiB.
const HINT_BYTES_MAX: usize = 30_000;

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// Only the certificates that may sign others. Otherwise a trusted client could issue itself any name.
    roots: Arc<RootCertStore>,
    has_name_constraints: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Loads the trust store, or the certificates of the operating system if the settings have none.
    pub(crate) fn load(settings: &Settings, provider: &CryptoProvider) -> Result<Trust, ConfigError> {
        let certificates = trusted_certificates(settings)?;
        let parsed = || certificates.iter().filter_map(|der| Some((der, Certificate::parse(der)?)));
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(parsed().filter(|(_, one)| one.may_issue()).map(|(der, _)| der.clone()));
        let has_name_constraints = parsed().any(|(_, one)| one.has_name_constraints());
        let algorithms = provider.signature_verification_algorithms;
        Ok(Trust { certificates, roots: Arc::new(roots), has_name_constraints, algorithms })
    }

    /// Verifies a certificate for a role. `verify_chain` is webpki's check.
    fn verify(
        &self,
        der: &CertificateDer<'_>,
        role: Role,
        now: UnixTime,
        verify_chain: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let leaf = parse(der)?;
        if !self.certificates.contains(der) {
            if !leaf.is_v1() && !leaf.is_authority() {
                return verify_chain();
            }
            self.verify_issuer(&leaf)?;
        }

        let at = |seconds: &u64| UnixTime::since_unix_epoch(std::time::Duration::from_secs(*seconds));
        let not_before = at(leaf.validity().start());
        let not_after = at(leaf.validity().end());
        if now < not_before {
            return Err(CertificateError::NotValidYetContext { time: now, not_before }.into());
        }
        if now > not_after {
            return Err(CertificateError::ExpiredContext { time: now, not_after }.into());
        }
        if !leaf.permits(role) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if leaf.has_unknown_critical_extension() {
            return Err(CertificateError::UnhandledCriticalExtension.into());
        }
        Ok(())
    }

    /// Verifies that a trusted authority without name constraints signed the certificate directly.
    fn verify_issuer(&self, leaf: &Certificate<'_>) -> Result<(), Error> {
        let trusted = self.certificates.iter().filter_map(|der| Certificate::parse(der));
        let mut issuers = trusted.filter(|issuer| issuer.may_issue() && !issuer.has_name_constraints());
        if issuers.any(|issuer| leaf.is_signed_by(&issuer, self.algorithms.all)) {
            return Ok(());
        }

        let kind = if leaf.is_v1() { "X.509 version 1" } else { "CA:TRUE" };
        let failure = Failure::new(format!(
            "the peer's certificate is not trusted. It has {kind}, so `{SSL_TRUSTSTORE_LOCATION}` must contain it or its direct issuer, \
             and the signature must use SHA-256 or better"
        ));
        Err(CertificateError::Other(OtherError(Arc::new(failure))).into())
    }

    /// Verifies the chain of a server, without its host name.
    pub(crate) fn verify_server(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify(leaf, Role::Server, now, || {
            let leaf = ParsedCertificate::try_from(leaf)?;
            verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, self.algorithms.all)
        })
    }

    /// As in Java, the common name counts if a certificate has no DNS name. webpki applies name constraints only to
    /// alternative names, so the common name does not count where any authority has such constraints.
    fn verify_host(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let leaf = parse(der)?;
        if ParsedCertificate::try_from(der).and_then(|leaf| verify_server_name(&leaf, host)).is_ok() {
            return Ok(());
        }

        let is_constrained =
            |der: &CertificateDer<'_>| Certificate::parse(der).is_none_or(|one| one.has_name_constraints());
        let accepts_common_name =
            !leaf.has_dns_names() && !self.has_name_constraints && !chain.iter().any(is_constrained);
        let common_name = if accepts_common_name { name::common_name(leaf.subject()) } else { None };
        if let (ServerName::DnsName(host), Some(pattern)) = (host, &common_name)
            && matches_host(pattern, host.as_ref())
        {
            return Ok(());
        }

        let presented = leaf.hosts().into_iter().chain(common_name).collect();
        Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
    }

    fn verify_tls12(&self, message: &[u8], der: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signature {
        let leaf = parse(der)?;
        if !leaf.is_v1() {
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        }

        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = of_scheme.flat_map(|(_, all)| *all).any(|one| leaf.verifies(*one, message, signed.signature()));
        if !is_valid {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13(&self, message: &[u8], der: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signature {
        crypto::verify_tls13_signature_with_raw_key(message, &parse(der)?.public_key().into(), signed, &self.algorithms)
    }
}

type Signature = Result<HandshakeSignatureValid, Error>;

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(der).ok_or(CertificateError::BadEncoding.into())
}

fn trusted_certificates(settings: &Settings) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let read = |setting| StoreReader { settings, setting, wants_keys: false }.read();
    let (source, certificates) = match (read(SSL_TRUSTSTORE_LOCATION)?, read(SSL_TRUSTSTORE_CERTIFICATES)?) {
        (Some(store), None) => (settings.source(SSL_TRUSTSTORE_LOCATION), store.certificates),
        (None, Some(store)) => (settings.source(SSL_TRUSTSTORE_CERTIFICATES), store.certificates),
        // An empty list rejects every peer, with an error that names the setting.
        (None, None) => return Ok(rustls_native_certs::load_native_certs().certs),
        (Some(_), Some(_)) => {
            return Err(ConfigError::new(format!(
                "both `{SSL_TRUSTSTORE_LOCATION}` and `{SSL_TRUSTSTORE_CERTIFICATES}` are set"
            ))
            .with_hint("remove one"));
        }
    };

    if !certificates.iter().any(|der| Certificate::parse(der).is_some()) {
        let error = ConfigError::new(format!("{source} contains no certificate"));
        return Err(error.with_hint("add the certificate of the authority that signs the certificates of the peers"));
    }
    Ok(certificates)
}

/// A wildcard stands for exactly one label, and needs two more labels after it.
fn matches_host(pattern: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.contains('.') && domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

/// Verifies servers for a client.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trust: Trust,
    pub(crate) checks_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify_server(leaf, intermediates, now)?;
        if self.checks_host {
            self.trust.verify_host(leaf, intermediates, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.trust.verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.trust.verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifies clients for a listener.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Trust,
    /// None if the trust store contains no authority.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    /// Java clients choose their certificate by these names.
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(trust: Trust, provider: Arc<CryptoProvider>, is_required: bool) -> ClientVerifier {
        let chains = WebPkiClientVerifier::builder_with_provider(Arc::clone(&trust.roots), provider).build().ok();
        let trusted = trust.certificates.iter().filter_map(|der| Certificate::parse(der));
        let names = trusted.map(|one| if one.may_issue() { one.subject().as_raw() } else { one.issuer().as_raw() });
        let mut hints: Vec<DistinguishedName> = names.map(|name| name.to_vec().into()).collect();
        if hints.iter().map(|name| name.as_ref().len() + 2).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        ClientVerifier { trust, chains, hints, is_required }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify_chain = || match &self.chains {
            Some(chains) => chains.verify_client_cert(leaf, intermediates, now).map(drop),
            None => Err(CertificateError::UnknownIssuer.into()),
        };
        self.trust.verify(leaf, Role::Client, now, verify_chain)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.trust.verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.trust.verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
