//! Envelope (KIP-590): a client's request with its principal and address, which a broker forwards to the active
//! controller.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse, RequestHeader};
use protocol::{
    ApiError, ApiKey, EncodeError, ErrorCode, Listener, Reader, Request, Writer, decode_request_header,
    encode_request_header,
};

use super::{Call, Handle, rows_on};
use crate::Broker;
use crate::network::envelope::{around, decode_address, decode_principal, decode_response};
use crate::network::{Done, Peer, Started};
use crate::node::ChangeError;

const GROUPS_UNSUPPORTED: &str = "The active controller runs Apache Kafka or an older Yeoul, which cannot check the \
    groups of your OAuth token. Start all controllers with this version of Yeoul.";

impl Handle for EnvelopeRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        match open(self, broker, &call) {
            Err(error) => call.done(&refused(error)),
            // The body cannot be decoded.
            Ok((_, Started::Done(Done::Close(_)))) => call.done(&refused(ErrorCode::UnsupportedVersion)),
            Ok((key, Started::Done(done))) => call.done(&enclose(key, done)),
            Ok((key, pending)) => call.exclusive(pending.done().map(move |done| enclose(key, done))),
        }
    }
}

/// Starts the request in an envelope. As in Kafka, UNSUPPORTED_VERSION means that this node cannot decode it.
fn open(envelope: EnvelopeRequest, broker: &Arc<Broker>, outer: &Call) -> Result<(ApiKey, Started), ErrorCode> {
    let identity =
        envelope.request_principal.and_then(decode_principal).ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let address = decode_address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let mut reader = Reader::new(envelope.request_data);
    let header = decode_request_header(&mut reader).map_err(|_| ErrorCode::UnsupportedVersion)?;

    let peer = Peer {
        connection_id: outer.peer.connection_id,
        ..Peer::without_connection(SocketAddr::new(address, 0), outer.peer.listener, identity)
    };
    let mut call = Call::new(header, Arc::new(peer), Listener::Controller, outer.request_bytes, outer.hold_pass);
    call.is_in_envelope = true;

    if call.key.versions().is_some() && !call.key.is_forwardable() {
        return Err(ErrorCode::InvalidRequest);
    }
    if call.is_premature(broker) {
        return Err(ErrorCode::NotController);
    }

    let row = rows_on(call.listener).find(|row| row.key == call.key && row.versions(broker).contains(call.version));
    Ok((call.key, row.ok_or(ErrorCode::UnsupportedVersion)?.run(broker, call, reader, Some(&outer.peer))))
}

/// Puts a response into an envelope. NOT_CONTROLLER goes on the outside, where it makes the broker try the next
/// controller.
fn enclose(key: ApiKey, done: Done) -> EnvelopeResponse {
    let Done::Response(response) = done else { return refused(ErrorCode::UnknownServerError) };
    let has = |error: ErrorCode| response.notes.errors.contains(&error.code());
    let is_of_quorum = matches!(key, ApiKey::DESCRIBE_QUORUM | ApiKey::ADD_RAFT_VOTER | ApiKey::REMOVE_RAFT_VOTER);
    if has(ErrorCode::NotController) || (is_of_quorum && has(ErrorCode::NotLeaderOrFollower)) {
        return refused(ErrorCode::NotController);
    }
    EnvelopeResponse { response_data: Some(response.without_length()), ..Default::default() }
}

fn refused(error: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: error.code() }
}

/// Sends a request to the active controller in the name of a client, in the version of the call.
pub(super) async fn send<R: Request>(request: &R, broker: &Broker, call: &Call) -> Result<R::Response, ChangeError> {
    let envelope = seal(request, call).map_err(|_| ChangeError::Rejected(ErrorCode::InvalidRequest))?;
    let response = broker.node.ask_controller(&envelope).await?;
    let decoded = match ErrorCode::from(response.error_code) {
        ErrorCode::None => decode_response::<R>(response.response_data.unwrap_or_default(), call.version),
        ErrorCode::PrincipalDeserializationFailure if call.peer.identity.groups().is_some() => {
            return Err(ChangeError::Refused(ApiError::new(ErrorCode::UnsupportedVersion, GROUPS_UNSUPPORTED)));
        }
        error => return Err(ChangeError::Rejected(error)),
    };
    decoded.map_err(|error| ChangeError::Unanswered(error.to_string()))
}

fn seal<R: Request>(request: &R, call: &Call) -> Result<EnvelopeRequest, EncodeError> {
    let header = RequestHeader {
        request_api_key: R::API_KEY.0,
        request_api_version: call.version,
        correlation_id: call.correlation_id,
        client_id: Some(call.client_id.to_string()),
    };
    let mut writer = Writer::new();
    encode_request_header(&header, &mut writer)?;
    request.encode(&mut writer, call.version)?;
    around(writer.into_bytes(), &call.peer)
}
