//! The logins of one connection: the order of requests (KIP-43, KIP-152), and re-authentication (KIP-368).

use bytes::Bytes;
use protocol::messages::{
    ApiVersionsResponse, RequestHeader, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use protocol::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Message, Reader, Writer, decode_request_header, encode_response_header,
};

use super::jwt::JwtError;
use super::scram::Challenge;
use super::{Credentials, Failure, Login, Mechanism, Rules, bearer, plain, shortened};

/// The limit for ApiVersions requests before the login. A client repeats the request if its version is too new.
const API_VERSIONS_MAX: u8 = 4;
/// The minimum time between two re-authentications, as in Kafka.
const RENEWAL_PAUSE_MS: i64 = 1000;
/// The memory for the decoded strings of a request: a client id and the name of a mechanism.
const DECODED_BYTES_MAX: usize = 256 * 1024;

/// The current time.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Milliseconds since 1970, for the expiry of credentials.
    pub wall_ms: i64,
    /// Milliseconds of a monotonic clock, for the end of sessions.
    pub uptime_ms: i64,
}

/// The server's next action. Each reply is a complete frame with its length.
#[derive(Debug)]
pub enum Step {
    /// Answer the ApiVersions request without confirming the cluster id.
    /// Call [`Session::versions_sent`] if it has no error.
    ApiVersions,
    /// Fetch the keys of the OAuth provider, then pass the same frame again.
    FetchKeys,
    /// Send the reply. The login continues.
    Continue(Bytes),
    /// Send the reply. The client has logged in.
    Accept(Bytes),
    /// The login has failed. Send the reply after a delay; the client acknowledges it before the final error.
    Warn(Bytes, Failure),
    /// Send the reply after a delay, and close the connection. The failure is None after [`Step::Warn`].
    Reject(Option<Bytes>, Option<Failure>),
    /// Close the connection, because the session has ended without a re-authentication.
    Expired,
    /// Close the connection, because the client has broken the protocol in this way.
    Invalid(String),
}

impl From<DecodeError> for Step {
    fn from(error: DecodeError) -> Step {
        Step::Invalid(format!("invalid request during the SASL login: {error}"))
    }
}

impl From<EncodeError> for Step {
    fn from(error: EncodeError) -> Step {
        Step::Invalid(error.to_string())
    }
}

/// The message that the server expects next.
#[derive(Debug)]
enum State {
    Handshake {
        api_versions_left: u8,
    },
    FirstToken {
        may_fetch_keys: bool,
    },
    ScramProof(Box<Challenge>),
    /// The next token receives this message as an error. The failure is already reported.
    Acknowledgement(String),
    /// The client has logged in.
    Requests,
    Nothing,
}

/// The SASL state of a connection.
#[derive(Debug)]
pub struct Session {
    state: State,
    mechanism: Option<Mechanism>,
    /// After SaslHandshake version 0, tokens have no request header.
    has_raw_tokens: bool,
    login: Option<Login>,
    /// The end of the session, as an uptime.
    ends_ms: Option<i64>,
    /// The start of the last re-authentication, as an uptime.
    renewed_ms: Option<i64>,
}

impl Default for Session {
    fn default() -> Session {
        let state = State::Handshake { api_versions_left: API_VERSIONS_MAX };
        Session { state, mechanism: None, has_raw_tokens: false, login: None, ends_ms: None, renewed_ms: None }
    }
}

impl Session {
    /// Returns the last successful login. A re-authentication keeps the principal, but can change the groups.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }

    /// Returns the mechanism, once the client has chosen it.
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.mechanism
    }

    /// Whether the frame is an ordinary request of a client that has logged in. Pass all other frames to
    /// [`receive`](Session::receive).
    pub fn permits(&self, frame: &[u8], uptime_ms: impl FnOnce() -> i64) -> bool {
        if !matches!(self.state, State::Requests) {
            return false;
        }
        let Some(ends_ms) = self.ends_ms else { return true };

        let uptime_ms = uptime_ms();
        uptime_ms < ends_ms && !self.starts_renewal(frame, uptime_ms)
    }

    fn starts_renewal(&self, frame: &[u8], uptime_ms: i64) -> bool {
        frame.starts_with(&ApiKey::SASL_HANDSHAKE.0.to_be_bytes())
            && self.renewed_ms.is_none_or(|renewed_ms| uptime_ms - renewed_ms >= RENEWAL_PAUSE_MS)
    }

    /// Reports a successful ApiVersions response. As in Kafka, the handshake must follow.
    pub fn versions_sent(&mut self) {
        if let State::Handshake { api_versions_left } = &mut self.state {
            *api_versions_left = 0;
        }
    }

    /// Handles a frame without its length.
    pub fn receive(&mut self, frame: &Bytes, rules: &Rules, credentials: &dyn Credentials, now: Now) -> Step {
        // The session accepts nothing more, unless a step sets the next state.
        let step = match std::mem::replace(&mut self.state, State::Nothing) {
            State::Requests if !self.starts_renewal(frame, now.uptime_ms) => Ok(Step::Expired),
            _ if frame.len() > rules.request_bytes_max => Err(too_large(frame, rules)),
            State::Requests => {
                self.renewed_ms = Some(now.uptime_ms);
                self.negotiate(frame, rules, 0)
            }
            State::Handshake { api_versions_left } => self.negotiate(frame, rules, api_versions_left),
            state => self.authenticate(state, frame, &Context { rules, credentials, now }),
        };
        match step {
            Ok(step) => step,
            Err(last) => {
                self.state = State::Nothing;
                last
            }
        }
    }

    fn negotiate(&mut self, frame: &Bytes, rules: &Rules, api_versions_left: u8) -> Result<Step, Step> {
        let (header, mut reader) = open(frame)?;
        match ApiKey(header.request_api_key) {
            ApiKey::API_VERSIONS if api_versions_left > 0 => {
                self.state = State::Handshake { api_versions_left: api_versions_left - 1 };
                Ok(Step::ApiVersions)
            }
            ApiKey::SASL_HANDSHAKE => {
                let request = SaslHandshakeRequest::decode(&mut reader, header.request_api_version)?;
                self.choose(&request.mechanism, &header, rules)
            }
            ApiKey::API_VERSIONS => Err(Step::Invalid("the client repeats ApiVersions before the SASL login".into())),
            key => Err(Step::Invalid(format!(
                "the client sent {key} before a SASL login: set security.protocol and sasl.mechanism in the client"
            ))),
        }
    }

    fn choose(&mut self, name: &str, header: &RequestHeader, rules: &Rules) -> Result<Step, Step> {
        let reply = |error: ErrorCode| {
            let mechanisms = rules.mechanisms.iter().map(|mechanism| mechanism.name().to_owned()).collect();
            respond(header, &SaslHandshakeResponse { error_code: error.code(), mechanisms })
        };
        let Some(chosen) = rules.mechanisms.iter().copied().find(|mechanism| mechanism.name() == name) else {
            let cause = format!("the mechanism {} is not in sasl.enabled.mechanisms", shortened(name));
            // Yeoul's tools send an empty name to learn the mechanisms, which is no attempt to log in.
            let failure = (!name.is_empty()).then(|| Failure::new(cause));
            return Err(Step::Reject(Some(reply(ErrorCode::UnsupportedSaslMechanism)?), failure));
        };

        self.has_raw_tokens = header.request_api_version == 0;
        let first = self.mechanism.get_or_insert(chosen).name();
        if first == name {
            self.state = State::FirstToken { may_fetch_keys: true };
            return Ok(Step::Continue(reply(ErrorCode::None)?));
        }

        let message = format!(
            "SASL mechanism '{name}' requested by client is not supported for re-authentication of mechanism '{first}'"
        );
        self.state = State::Acknowledgement(message.clone());
        Ok(Step::Warn(reply(ErrorCode::None)?, Failure::new(message)))
    }

    fn authenticate(&mut self, state: State, frame: &Bytes, context: &Context<'_>) -> Result<Step, Step> {
        let (framing, token) = if self.has_raw_tokens { (Framing(None), frame.clone()) } else { unwrap_token(frame)? };
        let Context { rules, credentials, now } = *context;

        let verified = match (state, self.mechanism) {
            (State::FirstToken { .. }, Some(Mechanism::Plain)) => {
                plain::verify(&token, &rules.passwords).map(|login| (login, String::new()))
            }
            (State::FirstToken { .. }, Some(Mechanism::Scram(mechanism))) => {
                let challenge = Challenge::new(mechanism, &token, credentials, now.wall_ms);
                let (challenge, reply) = challenge.map_err(|failure| self.reject(&framing, failure))?;
                self.state = State::ScramProof(Box::new(challenge));
                return Ok(Step::Continue(framing.token(&reply, 0)?));
            }
            (State::ScramProof(challenge), _) => challenge.verify(&token, credentials, now.wall_ms),
            (State::FirstToken { may_fetch_keys }, Some(Mechanism::OAuthBearer)) => {
                return self.verify_bearer(&token, may_fetch_keys, &framing, context);
            }
            (State::Acknowledgement(message), _) => return Err(Step::Reject(framing.error(message), None)),
            _ => return Err(Step::Invalid("the client sent a request after a failed login".into())),
        };

        let (login, reply) = verified.map_err(|failure| self.reject(&framing, failure))?;
        self.accept(login, &reply, &framing, context)
    }

    fn verify_bearer(
        &mut self,
        token: &[u8],
        may_fetch_keys: bool,
        framing: &Framing,
        context: &Context<'_>,
    ) -> Result<Step, Step> {
        let invalid = || self.reject(framing, Failure::new("invalid OAUTHBEARER message"));
        let message = bearer::Message::parse(token).ok_or_else(invalid)?;

        let keys = context.credentials.signing_keys();
        let failure = match context.rules.jwt.verify(message.token, &keys, context.now.wall_ms) {
            Ok(login) => {
                message.check_authorization_id(&login).map_err(|failure| self.reject(framing, failure))?;
                return self.accept(login, "", framing, context);
            }
            Err(JwtError::UnknownKey) if may_fetch_keys => {
                self.state = State::FirstToken { may_fetch_keys: false };
                return Ok(Step::FetchKeys);
            }
            Err(error) => Failure::from(error),
        };

        self.state = State::Acknowledgement(bearer::INVALID_TOKEN.to_owned());
        Ok(Step::Warn(framing.token(bearer::INVALID_TOKEN, 0)?, failure))
    }

    fn accept(&mut self, login: Login, reply: &str, framing: &Framing, context: &Context<'_>) -> Result<Step, Step> {
        self.check_same_identity(&login).map_err(|failure| self.reject(framing, failure))?;
        if let Some(reason) = self.mechanism.and_then(|mechanism| context.credentials.refusal(mechanism, &login)) {
            return Err(self.reject(framing, Failure::public(reason).of_user(login.principal.name())));
        }

        let of_credential = login.expires_ms.map(|expires_ms| expires_ms.saturating_sub(context.now.wall_ms).max(0));
        let of_listener = self.mechanism.and_then(|mechanism| context.rules.session_ms_max.get(&mechanism)).copied();
        let lifetime_ms = of_credential.into_iter().chain(of_listener).min();
        let reply = framing.token(reply, lifetime_ms.unwrap_or(0))?;

        self.ends_ms = lifetime_ms.map(|lifetime_ms| context.now.uptime_ms.saturating_add(lifetime_ms));
        self.login = Some(login);
        self.state = State::Requests;
        Ok(Step::Accept(reply))
    }

    /// A delegation token has fewer rights than its owner's password, so it cannot renew a session that began with the
    /// password.
    fn check_same_identity(&self, login: &Login) -> Result<(), Failure> {
        let Some(first) = &self.login else { return Ok(()) };
        if first.principal == login.principal && first.token_id.is_some() == login.token_id.is_some() {
            return Ok(());
        }

        let [from, to] = [first, login].map(|login| format!("{}.{}", login.principal.kind(), login.principal.name()));
        let message = format!("Cannot change principals during re-authentication from {from}: {to}");
        Err(Failure::public(message).of_user(login.principal.name()))
    }

    fn reject(&self, framing: &Framing, mut failure: Failure) -> Step {
        let message = failure.message.take().unwrap_or_else(|| {
            let phase = if self.login.is_some() { "re-authentication" } else { "authentication" };
            let mechanism = self.mechanism.map_or("", Mechanism::name);
            format!("Authentication failed during {phase} due to invalid credentials with SASL mechanism {mechanism}")
        });
        Step::Reject(framing.error(message), Some(failure))
    }
}

/// The arguments of [`Session::receive`].
#[derive(Clone, Copy)]
struct Context<'a> {
    rules: &'a Rules,
    credentials: &'a dyn Credentials,
    now: Now,
}

/// The header of the SaslAuthenticate request around a token. None for a raw token.
struct Framing(Option<RequestHeader>);

impl Framing {
    fn token(&self, token: &str, session_lifetime_ms: i64) -> Result<Bytes, EncodeError> {
        let Some(header) = &self.0 else { return Ok(framed(token.as_bytes())) };
        let auth_bytes = Bytes::copy_from_slice(token.as_bytes());
        let error_message = Some(String::new());
        respond(header, &SaslAuthenticateResponse { error_code: 0, error_message, auth_bytes, session_lifetime_ms })
    }

    /// Raw tokens have no reply for errors.
    fn error(&self, message: String) -> Option<Bytes> {
        let error_code = ErrorCode::SaslAuthenticationFailed.code();
        let response = SaslAuthenticateResponse { error_code, error_message: Some(message), ..Default::default() };
        respond(self.0.as_ref()?, &response).ok()
    }
}

/// Returns the token in a SaslAuthenticate request.
fn unwrap_token(frame: &Bytes) -> Result<(Framing, Bytes), Step> {
    let (header, mut reader) = open(frame)?;
    let key = ApiKey(header.request_api_key);
    let error_code = ErrorCode::IllegalSaslState.code();
    let reply = match key {
        ApiKey::SASL_AUTHENTICATE => {
            let request = SaslAuthenticateRequest::decode(&mut reader, header.request_api_version)?;
            return Ok((Framing(Some(header)), request.auth_bytes));
        }
        ApiKey::SASL_HANDSHAKE => respond(&header, &SaslHandshakeResponse { error_code, ..Default::default() }).ok(),
        ApiKey::API_VERSIONS => respond(&header, &ApiVersionsResponse { error_code, ..Default::default() }).ok(),
        // An error response would need the decoder of that API, which unauthenticated clients must not reach.
        _ => None,
    };
    Err(Step::Reject(reply, Some(Failure::new(format!("the client sent {key} instead of SaslAuthenticate")))))
}

fn open(frame: &Bytes) -> Result<(RequestHeader, Reader), DecodeError> {
    let mut reader = Reader::with_budget(frame.clone(), DECODED_BYTES_MAX);
    Ok((decode_request_header(&mut reader)?, reader))
}

fn too_large(frame: &[u8], rules: &Rules) -> Step {
    let size = frame.len();
    let max = rules.request_bytes_max;
    Step::Invalid(format!("a request of {size} bytes exceeds sasl.server.max.receive.size, {max} bytes"))
}

fn respond(header: &RequestHeader, response: &impl Message) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    let version = header.request_api_version;
    encode_response_header(header.correlation_id, &mut writer, ApiKey(header.request_api_key), version)?;
    response.encode(&mut writer, version)?;
    Ok(framed(&writer.into_bytes()))
}

fn framed(content: &[u8]) -> Bytes {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), content].concat().into()
}
