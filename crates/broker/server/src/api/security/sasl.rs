//! SaslHandshake and SaslAuthenticate (KIP-43, KIP-152, KIP-368): executes the steps of a connection's SASL session.

use std::sync::Arc;

use bytes::Bytes;
use host::threads::Mutex;
use protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use protocol::{ApiKey, ErrorCode, Reader, decode_request_header};
use sasl::server::{Failure, Mechanism, Now, Session, Step};

use crate::Broker;
use crate::api::cluster::api_versions;
use crate::api::{Call, Handle};
use crate::meters::LogPermit;
use crate::network::{CloseReason, Done, Peer, Response, ResponsePart, Started};
use crate::node::hold::HoldPass;
use crate::security::logins::{Accounts, Outcome, SaslListener};

/// Reached only outside a login, also on listeners without SASL.
impl Handle for SaslHandshakeRequest {
    fn start(self, _: &Arc<Broker>, call: Call) -> Started {
        call.done(&SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), mechanisms: Vec::new() })
    }
}

/// Reached only outside a login, also on listeners without SASL.
impl Handle for SaslAuthenticateRequest {
    fn start(self, _: &Arc<Broker>, call: Call) -> Started {
        call.done(&SaslAuthenticateResponse {
            error_code: ErrorCode::IllegalSaslState.code(),
            error_message: Some("SaslAuthenticate request received after successful authentication".to_owned()),
            ..Default::default()
        })
    }
}

/// Handles a frame that belongs to a login, or that follows the end of one. None if the client may send ordinary
/// requests, and the frame is one of them.
pub(in crate::api) fn intercept(broker: &Arc<Broker>, peer: &Arc<Peer>, frame: &Bytes) -> Option<Started> {
    let session = peer.session.as_ref()?;
    if session.lock().permits(frame, || broker.node.host.clock.uptime_ms()) {
        return closing_if_revoked(broker, peer).map(Started::Done);
    }

    let broker = Arc::clone(broker);
    let peer = Arc::clone(peer);
    let session = Arc::clone(session);
    let frame = frame.clone();
    Some(Started::AwaitingBroker(Box::pin(async move {
        let Some(listener) = broker.security.logins.listener(peer.listener) else {
            return Done::Close(CloseReason("the listener has no SASL settings".to_owned()));
        };
        let is_renewal = session.lock().login().is_some();
        Exchange { broker: &broker, peer: &peer, session: &session, listener, is_renewal }.answer(frame).await
    })))
}

/// Drops the response of a waiting request if the login ends meanwhile. Otherwise a deleted user could receive later
/// records, or a delegation token that outlives its owner.
pub(in crate::api) fn guard_wait(broker: &Arc<Broker>, peer: &Arc<Peer>, api: ApiKey, started: Started) -> Started {
    let is_guarded =
        matches!(api, ApiKey::FETCH | ApiKey::SHARE_FETCH | ApiKey::GET_VALUE | ApiKey::CREATE_DELEGATION_TOKEN);
    if !is_guarded || peer.identity.basis.lock().is_none() {
        return started;
    }

    started.map_pending(|pending| {
        let broker = Arc::clone(broker);
        let peer = Arc::clone(peer);
        Box::pin(async move {
            let done = pending.await;
            closing_if_revoked(&broker, &peer).unwrap_or(done)
        })
    })
}

fn closing_if_revoked(broker: &Broker, peer: &Peer) -> Option<Done> {
    let reason = broker.security.logins.revocation_of(&broker.node, &peer.identity)?;
    Some(Done::Close(CloseReason(format!("the login has ended: {reason}"))))
}

/// One request of a login.
struct Exchange<'a> {
    broker: &'a Broker,
    peer: &'a Arc<Peer>,
    session: &'a Mutex<Session>,
    listener: &'a SaslListener,
    is_renewal: bool,
}

impl Exchange<'_> {
    async fn answer(&self, frame: Bytes) -> Done {
        loop {
            return match self.next_step(&frame) {
                Step::FetchKeys => {
                    Box::pin(self.listener.look_for_new_keys()).await;
                    continue;
                }
                Step::ApiVersions => self.api_versions(frame).unwrap_or_else(Done::Close),
                Step::Continue(reply) => send(Some(reply)),
                Step::Accept(reply) => self.accept(reply),
                Step::Warn(reply, failure) => self.fail(Some(reply), Some(failure)).await,
                Step::Reject(reply, failure) => last(self.fail(reply, failure).await),
                Step::Expired => self.expire(),
                Step::Invalid(reason) => {
                    self.count_failure();
                    Done::Close(CloseReason(reason))
                }
            };
        }
    }

    fn next_step(&self, frame: &Bytes) -> Step {
        let Exchange { broker, listener, .. } = *self;
        let now = Now { wall_ms: broker.node.host.clock.now_ms(), uptime_ms: broker.node.host.clock.uptime_ms() };
        let accounts = Accounts::new(&broker.node, &broker.security.logins, listener);
        let mut session = self.session.lock();
        let step = session.receive(frame, &listener.rules, &accounts, now);

        if let (Step::Accept(_), Some(mechanism), Some(login)) = (&step, session.mechanism(), session.login()) {
            *self.peer.identity.basis.lock() = accounts.basis(mechanism, login);
        }
        step
    }

    fn api_versions(&self, frame: Bytes) -> Result<Done, CloseReason> {
        let request_bytes = frame.len();
        let mut reader = Reader::new(frame);
        let header = decode_request_header(&mut reader)?;
        let kind = self.broker.node.listener_kind(self.peer.listener);
        let call = Call::new(header, Arc::clone(self.peer), kind, request_bytes, HoldPass::OF_CONNECTION);
        let done = api_versions::before_login(self.broker, &call, reader)?;
        if matches!(&done, Done::Response(response) if response.notes.errors.is_empty()) {
            self.session.lock().versions_sent();
        }
        Ok(done)
    }

    fn accept(&self, reply: Bytes) -> Done {
        self.listener.note(if self.is_renewal { Outcome::Reauthenticated } else { Outcome::Authenticated });
        let session = self.session.lock();
        self.peer.identity.replace_groups(session.login().and_then(|login| login.groups.clone()));

        let principal = session.login().map(|login| login.principal.as_str());
        let mechanism = session.mechanism();
        let address = self.peer.address;
        let mechanism = mechanism.map(Mechanism::name);
        tracing::debug!(%address, principal, mechanism, is_renewal = self.is_renewal, "a client has logged in");
        send(Some(reply))
    }

    /// The delay slows down the guessing of passwords, and hides how long the check took.
    async fn fail(&self, reply: Option<Bytes>, failure: Option<Failure>) -> Done {
        if let Some(failure) = failure {
            self.count_failure();
            self.log(failure.user.as_deref(), &failure.cause);
        }
        tokio::time::sleep(self.broker.security.logins.failure_delay).await;
        send(reply)
    }

    fn count_failure(&self) {
        self.listener.note(if self.is_renewal {
            Outcome::FailedReauthentication
        } else {
            Outcome::FailedAuthentication
        });
    }

    fn expire(&self) -> Done {
        self.listener.note(Outcome::Expired);
        let cause = "the session has ended without a re-authentication: see connections.max.reauth.ms and the credential's expiry";
        self.log(Some(self.peer.identity.principal.name()), cause);
        last(send(None))
    }

    fn log(&self, user: Option<&str>, cause: &str) {
        let Some(LogPermit { suppressed }) =
            self.broker.security.logins.failure_log.admit(self.broker.node.host.clock.monotonic())
        else {
            return;
        };
        let listener = self.broker.node.listener_name(self.peer.listener);
        let address = self.peer.address;
        let mechanism = self.session.lock().mechanism().map(Mechanism::name);
        let phase = if self.is_renewal { "re-authentication" } else { "authentication" };
        tracing::warn!(listener, %address, user, mechanism, cause, suppressed, "failed {phase}");
    }
}

fn send(reply: Option<Bytes>) -> Done {
    Done::Response(Response { parts: reply.into_iter().map(ResponsePart::Bytes).collect(), ..Response::default() })
}

fn last(done: Done) -> Done {
    done.noting(|notes| notes.ends_connection = true)
}
