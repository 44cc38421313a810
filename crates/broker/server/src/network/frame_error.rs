//! Errors for invalid frame lengths, with advice for other protocols.

use net::InvalidLength;
use thiserror::Error;

/// Another protocol, recognized by its first bytes. They would be the length of a huge request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherProtocol {
    /// A client with `security.protocol=SSL` or `SASL_SSL`.
    Tls,
    /// A browser, a scraper or a health check.
    Http,
}

impl OtherProtocol {
    /// Recognizes the first four bytes of a connection: a TLS handshake record (RFC 8446, section 5.1), or an HTTP
    /// method.
    fn recognize(bytes: [u8; 4]) -> Option<OtherProtocol> {
        match &bytes {
            [0x16, 0x03, 0..=4, _] => Some(OtherProtocol::Tls),
            b"GET " | b"HEAD" | b"POST" | b"PUT " | b"OPTI" | b"CONN" | b"PRI " => Some(OtherProtocol::Http),
            _ => None,
        }
    }

    fn advice(self) -> &'static str {
        match self {
            OtherProtocol::Tls => {
                "the client uses TLS, but this listener does not support it: set security.protocol=PLAINTEXT in the client"
            }
            OtherProtocol::Http => {
                "the client uses HTTP, but this listener serves the Kafka protocol: set yeoul.http.listener to serve metrics and \
                 health over HTTP"
            }
        }
    }
}

/// The error for an invalid frame length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// Zero or negative.
    #[error("invalid request size: {0} bytes")]
    Invalid(i32),
    /// The client uses another protocol.
    #[error("{}", .0.advice())]
    OtherProtocol(OtherProtocol),
    /// Larger than `socket.request.max.bytes` or `queued.max.request.bytes`.
    #[error(
        "a request of {size} bytes exceeds the limit of {max} bytes, the lower of socket.request.max.bytes and \
         queued.max.request.bytes (default: one eighth of the memory)"
    )]
    TooLarge {
        /// The size that the client sent, in bytes.
        size: i32,
        /// The limit in bytes.
        max: usize,
    },
}

impl From<InvalidLength> for FrameError {
    fn from(InvalidLength { bytes, bytes_max: max }: InvalidLength) -> FrameError {
        match i32::from_be_bytes(bytes) {
            size @ ..=0 => FrameError::Invalid(size),
            size => {
                OtherProtocol::recognize(bytes).map_or(FrameError::TooLarge { size, max }, FrameError::OtherProtocol)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_client_of_another_protocol_names_the_setting_that_helps() {
        for (first, setting) in [
            (*b"\x16\x03\x01\x02", "security.protocol"),
            (*b"GET ", "yeoul.http.listener"),
            (*b"~~~~", "socket.request.max.bytes"),
            (*b"\0\0\0\0", "invalid request size: 0"),
        ] {
            let error = FrameError::from(InvalidLength { bytes: first, bytes_max: 1_000 }).to_string();
            assert!(error.contains(setting), "{error}");
        }
    }
}
