//! Envelope (KIP-590): a client's request with its principal and address, which a broker forwards to the active
//! controller.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse, RequestHeader};
use protocol::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Listener, Message, Principal, Reader, Request, Writer,
    decode_request_header, decode_response_header, encode_request_header,
};

use super::{Call, Handle, rows_on};
use crate::Broker;
use crate::network::{Done, Identity, Peer, Started};
use crate::node::ChangeError;

/// The version of the principal's encoding.
const PRINCIPAL_VERSION: i16 = 0;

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
    let call =
        Call { is_in_envelope: true, ..Call::new(header, Arc::new(peer), Listener::Controller, outer.request_bytes) };
    if call.key.versions().is_some() && !call.key.is_forwardable() {
        return Err(ErrorCode::InvalidRequest);
    }
    if call.is_premature(broker) {
        return Err(ErrorCode::NotController);
    }
    let row = rows_on(call.listener).find(|row| row.key == call.key && row.versions(broker).contains(call.version));
    Ok((call.key, row.ok_or(ErrorCode::UnsupportedVersion)?.run(broker, call, reader, Some(&outer.peer))))
}

pub(super) fn decode_principal(bytes: Bytes) -> Option<Identity> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?;
    let data = DefaultPrincipalData::decode(&mut reader, version).ok()?;
    Some(Identity { principal: Principal::new(&data.r#type, &data.name), is_from_token: data.token_authenticated })
}

pub(super) fn decode_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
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

/// Returns the envelope for a client's frame without its length.
pub(super) fn around(request_data: Bytes, client: &Peer) -> Result<EnvelopeRequest, EncodeError> {
    let client_host_address = encode_address(client.address.ip());
    Ok(EnvelopeRequest {
        request_data,
        request_principal: Some(encode_principal(&client.identity)?),
        client_host_address,
    })
}

fn encode_principal(identity: &Identity) -> Result<Bytes, EncodeError> {
    let principal = DefaultPrincipalData {
        r#type: identity.principal.kind().to_owned(),
        name: identity.principal.name().to_owned(),
        token_authenticated: identity.is_from_token,
    };
    let mut writer = Writer::new();
    writer.i16(PRINCIPAL_VERSION);
    principal.encode(&mut writer, PRINCIPAL_VERSION)?;
    Ok(writer.into_bytes())
}

fn encode_address(address: IpAddr) -> Bytes {
    match address.to_canonical() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

pub(crate) fn decode_response<R: Request>(bytes: Bytes, version: i16) -> Result<R::Response, DecodeError> {
    let mut reader = Reader::new(bytes);
    decode_response_header(&mut reader, R::API_KEY, version)?;
    R::Response::decode(&mut reader, version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_principal_starts_with_its_version() {
        assert_eq!(&encode_principal(&Identity::anonymous()).unwrap()[..], b"\0\0\x05User\x0aANONYMOUS\0\0");
    }

    #[test]
    fn an_address_has_4_or_16_bytes() {
        for (sent, received) in [("10.1.2.3", "10.1.2.3"), ("::1", "::1"), ("::ffff:10.1.2.3", "10.1.2.3")] {
            assert_eq!(decode_address(&encode_address(sent.parse().unwrap())), received.parse().ok());
        }
        assert_eq!(decode_address(&[1; 5]), None);
    }
}
