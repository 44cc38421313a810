//! The TLS step of the gate.

use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use net::Stream;
use tls::{Acceptor, Failure, Handshakes};

use super::gate::Stopped;
use super::service::{Peer, Refusal};

/// TLS for the connections of one listener.
#[derive(Debug)]
pub struct ListenerTls {
    /// A renewal replaces it. Open connections keep their sessions.
    pub(crate) acceptor: ArcSwap<Acceptor>,
    handshakes: Handshakes,
    /// The places for HTTPS, so that browsers and Kafka clients cannot take each other's. Both share the threads.
    http_handshakes: Handshakes,
    full: AtomicU64,
    resumed: AtomicU64,
    failed: AtomicU64,
}

impl ListenerTls {
    pub(crate) fn new(acceptor: Acceptor, handshakes: Handshakes) -> ListenerTls {
        let [full, resumed, failed] = Default::default();
        ListenerTls {
            acceptor: ArcSwap::from_pointee(acceptor),
            http_handshakes: handshakes.sibling(),
            handshakes,
            full,
            resumed,
            failed,
        }
    }

    /// Returns the number of handshakes by result.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 3] {
        let counters = [("full", &self.full), ("resumed", &self.resumed), ("failed", &self.failed)];
        counters.map(|(result, counter)| (result, counter.load(Ordering::Relaxed)))
    }

    /// Performs the handshake of an HTTPS connection.
    /// Browsers abort it for an unknown authority, so a failure is no warning.
    pub(crate) async fn accept_http(&self, stream: Stream) -> Option<tls::AcceptedConnection> {
        let accepted = self.acceptor.load_full().accept(stream, &self.http_handshakes).await;
        accepted.inspect_err(|error| tracing::debug!(%error, "an HTTPS handshake failed")).ok()?
    }

    /// Performs the handshake, and gives the peer the principal of its certificate.
    pub(super) async fn accept(&self, stream: Stream, peer: &mut Peer) -> Result<Stream, Stopped> {
        let accepted = self.acceptor.load_full().accept(stream, &self.handshakes).await.map_err(|error| {
            self.failed.fetch_add(1, Ordering::Relaxed);
            let refusal = Failure::of(&error).map(|failure| Refusal::Handshake(failure.to_string()));
            refusal.map_or_else(|| error.into(), Stopped::Refused)
        });
        let accepted = accepted?.ok_or(Stopped::Quietly)?;
        let counter = if accepted.is_resumed { &self.resumed } else { &self.full };
        counter.fetch_add(1, Ordering::Relaxed);
        if let Some(principal) = accepted.principal {
            peer.identity.principal = principal;
        }
        Ok(accepted.stream)
    }
}
