//! Metrics of the listeners that use TLS.

use super::family::{Family, Value};
use crate::security::certificates::Certificates;

/// Returns the number of handshakes and the expiry of each certificate.
pub(super) fn of_listeners(certificates: &Certificates) -> [Family; 2] {
    let mut handshakes = Family::counter("yeoul_tls_handshakes", "TLS handshakes, by result");
    let mut expiry = Family::gauge(
        "yeoul_tls_certificate_expiry_timestamp_seconds",
        "Time at which the certificate of a listener expires, in seconds since 1970",
    );
    for (name, tls) in certificates.listeners() {
        let listener = || ("listener", name.to_owned());
        for (result, count) in tls.counts() {
            handshakes.add(vec![listener(), ("result", result.to_owned())], Value::Counter(count));
        }
        expiry.add(vec![listener()], Value::whole(*tls.acceptor.load().certificate().validity.end()));
    }
    [handshakes, expiry]
}
