//! The reasons why a peer is rejected, each with the setting that helps.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};
use thiserror::Error;

use crate::identity::date;

/// A failure of TLS itself, such as an untrusted certificate. Unlike an I/O error, it repeats on each attempt.
///
/// It arrives inside an [`io::Error`]. With TLS 1.3, a client learns only from its first read that the server rejected
/// its certificate.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct Failure(String);

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Failure {
        Failure(message.into())
    }

    /// Returns the failure inside the error of a handshake or a read.
    /// None for an I/O error, which a new attempt can overcome.
    pub fn of(error: &io::Error) -> Option<&Failure> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, failure)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure(match error {
            Error::InvalidCertificate(error) => of_certificate(error),
            Error::AlertReceived(alert) => of_alert(alert),
            Error::NoCertificatesPresented => {
                "the client sent no certificate, but `ssl.client.auth` is `required`. Set `ssl.keystore.location` in the client".into()
            }
            Error::PeerIncompatible(why) => {
                format!("the peer has no TLS version or algorithm in common with this side ({why:?}). {ALGORITHMS}")
            }
            Error::InvalidMessage(why) => {
                format!("the peer does not speak TLS 1.2 or 1.3 ({why:?}). Check the port and `security.protocol`")
            }
            other => format!("TLS failed: {other}"),
        })
    }
}

const ALGORITHMS: &str = "Compare `ssl.enabled.protocols` and `ssl.cipher.suites` of both sides";

fn of_certificate(error: CertificateError) -> String {
    use CertificateError::*;
    let problem = match error {
        Other(other) if other.0.is::<Failure>() => return other.0.to_string(),
        UnknownIssuer | BadSignature => {
            "is not signed by a trusted authority. Add the certificate of its authority to `ssl.truststore.location`"
                .into()
        }
        ExpiredContext { not_after, .. } => format!("expired at {}. Renew it", date(not_after.as_secs())),
        NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}. Check the clocks of both sides", date(not_before.as_secs()))
        }
        NotValidForNameContext { expected, presented } => format!(
            "is valid for the hosts {presented:?}, not for `{}`. Connect to one of them, or add this host to its subject \
             alternative names. An empty `ssl.endpoint.identification.algorithm` disables this check",
            expected.to_str()
        ),
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "has the wrong extended key usage. Clients need clientAuth, listeners need serverAuth, and nodes need both"
                .into()
        }
        UnsupportedSignatureAlgorithmContext { .. } | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported signature, such as SHA-1 or DSA. Issue it again with SHA-256 and an ECDSA or RSA key"
                .into()
        }
        other => format!("is invalid: {other}"),
    };
    format!("the peer's certificate {problem}")
}

fn of_alert(alert: AlertDescription) -> String {
    use AlertDescription::*;
    let hint = match alert {
        CertificateRequired => "It requires a certificate: set `ssl.keystore.location`",
        CertificateExpired => "The certificate in `ssl.keystore.location` has expired, or is not valid yet",
        UnknownCA | BadCertificate | CertificateUnknown | UnsupportedCertificate | DecryptError => {
            "It does not accept the certificate in `ssl.keystore.location`. Check its trust store and the names in the certificate"
        }
        HandshakeFailure => "It may require a certificate, or other `ssl.enabled.protocols` or `ssl.cipher.suites`",
        ProtocolVersion | InsufficientSecurity => ALGORITHMS,
        _ => "Its log may show the reason",
    };
    format!("the peer ended TLS with the alert {alert:?}. {hint}")
}
