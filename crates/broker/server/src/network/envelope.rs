//! Envelope (KIP-590): the form in which a client's request reaches another node, with its principal and address.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::{DefaultPrincipalData, EnvelopeRequest, ForwardedClient, RequestHeader};
use protocol::{
    DecodeError, EncodeError, ErrorCode, Message, Principal, Reader, Request, UserGroups, Writer,
    decode_response_header, encode_request_header,
};

use super::{Identity, Peer};

/// The version of the principal's encoding.
const PRINCIPAL_VERSION: i16 = 0;
/// Yeoul's own version: the same fields, and then the names of the user's groups as a compact array.
/// Apache Kafka and older versions of Yeoul reject it. They would skip a tagged field, and thus ignore denials.
const WITH_GROUPS_VERSION: i16 = 10_000;

/// Encodes a request of the console as a frame without its length.
pub(crate) fn encode_request<R: Request>(request: &R, version: i16, client_id: &str) -> Result<Bytes, EncodeError> {
    let client_id = Some(client_id.to_owned());
    let header =
        RequestHeader { request_api_key: R::API_KEY.0, request_api_version: version, correlation_id: 0, client_id };
    let mut writer = Writer::new();
    encode_request_header(&header, &mut writer)?;
    request.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Decodes the frame of a response without its length.
pub(crate) fn decode_response<R: Request>(bytes: Bytes, version: i16) -> Result<R::Response, DecodeError> {
    let mut reader = Reader::new(bytes);
    decode_response_header(&mut reader, R::API_KEY, version)?;
    R::Response::decode(&mut reader, version)
}

/// Describes a client for the broker that gets its request.
pub(crate) fn forwarded(client: &Peer) -> Result<ForwardedClient, EncodeError> {
    Ok(ForwardedClient { principal: encode_principal(&client.identity)?, address: encode_address(client.address.ip()) })
}

/// Returns the client whose request `sender` has forwarded.
pub(crate) fn peer_of(client: ForwardedClient, sender: &Peer) -> Result<Arc<Peer>, ErrorCode> {
    let identity = decode_principal(client.principal).ok_or(ErrorCode::InvalidRequest)?;
    let address = decode_address(&client.address).ok_or(ErrorCode::InvalidRequest)?;
    Ok(Arc::new(Peer::without_connection(SocketAddr::new(address, 0), sender.listener, identity)))
}

/// Returns the envelope for a client's frame without its length.
pub(crate) fn around(request_data: Bytes, client: &Peer) -> Result<EnvelopeRequest, EncodeError> {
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
    let groups = identity.groups();

    let mut writer = Writer::new();
    writer.i16(if groups.is_some() { WITH_GROUPS_VERSION } else { PRINCIPAL_VERSION });
    principal.encode(&mut writer, PRINCIPAL_VERSION)?;
    if let Some(groups) = groups {
        writer.array(true, &Vec::from_iter(groups.names().map(str::to_owned)))?;
    }
    Ok(writer.into_bytes())
}

pub(crate) fn decode_principal(bytes: Bytes) -> Option<Identity> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?;
    let data = DefaultPrincipalData::decode(&mut reader, PRINCIPAL_VERSION).ok()?;
    let groups = match version {
        PRINCIPAL_VERSION => None,
        WITH_GROUPS_VERSION => {
            let names: Vec<String> = reader.array(true).ok()?;
            Some(Arc::new(UserGroups::new(&names)?))
        }
        _ => return None,
    };
    Some(Identity::new(Principal::new(&data.r#type, &data.name), groups, data.token_authenticated))
}

fn encode_address(address: IpAddr) -> Bytes {
    match address.to_canonical() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

pub(crate) fn decode_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_principal_starts_with_its_version() {
        assert_eq!(&encode_principal(&Identity::anonymous()).unwrap()[..], b"\0\0\x05User\x0aANONYMOUS\0\0");
    }

    fn member_of(names: &[String]) -> Identity {
        Identity::new(Principal::user("ann"), Some(Arc::new(UserGroups::new(names).unwrap())), false)
    }

    #[test]
    fn the_receiver_gets_all_groups_of_the_sender() {
        let largest = Vec::from_iter((0..256).map(|number| format!("{number:064}")));
        for sent in [Identity::anonymous(), member_of(&[]), member_of(&largest)] {
            let received = decode_principal(encode_principal(&sent).unwrap()).unwrap();
            assert_eq!((&received.principal, received.groups()), (&sent.principal, sent.groups()));
        }
    }

    #[test]
    fn a_principal_with_groups_has_its_own_version_and_decodes_only_as_a_whole() {
        let encoded = encode_principal(&member_of(&["shop".to_owned()])).unwrap();
        assert_eq!(&encoded[..], b"\x27\x10\x05User\x04ann\0\0\x02\x05shop");
        assert!((0..encoded.len()).all(|end| decode_principal(encoded.slice(..end)).is_none()));
        assert!(decode_principal(Bytes::from_static(b"\0\x01\x05User\x04ann\0\0")).is_none());
    }

    #[test]
    fn an_address_has_4_or_16_bytes() {
        for (sent, received) in [("10.1.2.3", "10.1.2.3"), ("::1", "::1"), ("::ffff:10.1.2.3", "10.1.2.3")] {
            assert_eq!(decode_address(&encode_address(sent.parse().unwrap())), received.parse().ok());
        }
        assert_eq!(decode_address(&[1; 5]), None);
    }
}
