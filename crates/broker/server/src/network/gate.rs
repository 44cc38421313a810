//! The steps between the admission of a connection and its first request: the TLS handshake, then the SASL login.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use net::Stream;
use tasks::watch;

use super::connection_state::{ConnectionState, Eviction};
use super::handshake::ListenerTls;
use super::limits::Limits;
use super::login::log_in;
use super::service::{Peer, Refusal, Service};

/// The security of a listener. A PLAINTEXT listener has no gate.
pub struct Gate {
    /// `yeoul.login.timeout.ms`: the time for all steps together.
    pub timeout: Duration,
    /// The limits before the login. Their memory budget is separate from that of clients that have logged in.
    pub limits: Arc<Limits>,
    /// Whether clients must log in with SASL.
    pub has_sasl: bool,
    /// None for SASL_PLAINTEXT.
    pub tls: Option<Arc<ListenerTls>>,
}

/// The reason why a connection did not pass the gate.
#[derive(Debug)]
pub(super) enum Stopped {
    /// The service counts and logs this reason.
    Refused(Refusal),
    /// The client has closed the connection, the broker stops, or the reason is already in the log.
    Quietly,
}

impl From<io::Error> for Stopped {
    fn from(error: io::Error) -> Stopped {
        tracing::debug!(%error, "connection lost before the login");
        Stopped::Quietly
    }
}

/// `queued.max.request.bytes` does not apply before the login, so the log must not recommend it.
fn refusal_of(eviction: Eviction) -> Refusal {
    match eviction {
        Eviction::SlowRequest => Refusal::Invalid(
            "a large request before the login arrives too slowly, and other logins need its memory".into(),
        ),
        _ => eviction.refusal(),
    }
}

impl Gate {
    /// Returns the stream for requests, and the peer with its identity. None if the connection is closed.
    pub(super) async fn pass<S: Service>(
        &self,
        stream: Stream,
        peer: Peer,
        service: &S,
        state: &ConnectionState,
        mut stop: watch::Receiver<bool>,
    ) -> Option<(Stream, Peer)> {
        let listener = peer.listener;
        let address = peer.address;
        let passed = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Err(Stopped::Quietly),
            eviction = poll_fn(|cx| state.poll_evicted(cx)) => Err(Stopped::Refused(refusal_of(eviction))),
            () = tokio::time::sleep(self.timeout) => Err(Stopped::Refused(Refusal::SlowLogin)),
            passed = self.run_steps(stream, peer, service, state) => passed,
        };

        if let Err(Stopped::Refused(refusal)) = &passed {
            service.refused(listener, Some(address), None, refusal);
        }
        passed.ok()
    }

    /// Each step can replace the stream and the identity. Dropping the future closes the connection.
    async fn run_steps<S: Service>(
        &self,
        mut stream: Stream,
        mut peer: Peer,
        service: &S,
        state: &ConnectionState,
    ) -> Result<(Stream, Peer), Stopped> {
        if let Some(tls) = &self.tls {
            stream = tls.accept(stream, &mut peer).await?;
        }
        if self.has_sasl {
            peer = log_in(&mut stream, peer, service, state, &self.limits).await?;
        }
        Ok((stream, peer))
    }
}
