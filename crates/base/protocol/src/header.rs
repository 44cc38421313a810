//! Headers of requests and responses.

use crate::messages::{RequestHeader, ResponseHeader};
use crate::{ApiKey, DecodeError, EncodeError, Message, Reader, Writer};

/// Returns the version of a request header: 2 for flexible versions of the request, otherwise 1.
pub fn request_header_version(key: ApiKey, version: i16) -> i16 {
    if key.is_flexible(version) { 2 } else { 1 }
}

/// Returns the version of a response header: 1 for flexible versions of the response, otherwise 0.
///
/// It is always 0 for ApiVersions, so that a client can read the response even if the broker does not support the
/// requested version.
pub fn response_header_version(key: ApiKey, version: i16) -> i16 {
    i16::from(key != ApiKey::API_VERSIONS && key.is_flexible(version))
}

/// Decodes a request header. The API key and version in it determine the version of the header.
///
/// It also decodes requests with an unknown API key or version, because the response needs the correlation id. It
/// assumes a header that is not flexible for an unknown key, and the newest header for an unknown version.
///
/// # Errors
/// If the header is truncated, or its client id or tagged fields are invalid.
/// No response is possible then, so close the connection.
pub fn decode_request_header(reader: &mut Reader) -> Result<RequestHeader, DecodeError> {
    let mut ahead = reader.peek(4)?;
    let key = ApiKey(ahead.i16()?);
    let version = ahead.i16()?;
    RequestHeader::decode(reader, request_header_version(key, version))
}

/// Encodes a request header. The API key and version in it determine the version of the header.
///
/// # Errors
/// [`EncodeError::TooLong`] if the client id has more than 32,767 bytes.
pub fn encode_request_header(header: &RequestHeader, writer: &mut Writer) -> Result<(), EncodeError> {
    let version = request_header_version(ApiKey(header.request_api_key), header.request_api_version);
    header.encode(writer, version)
}

/// Decodes the header of the response to a request with this API key and version.
///
/// # Errors
/// If the frame ends within the header, or its tagged fields are invalid.
pub fn decode_response_header(reader: &mut Reader, key: ApiKey, version: i16) -> Result<ResponseHeader, DecodeError> {
    ResponseHeader::decode(reader, response_header_version(key, version))
}

/// Encodes the header of the response to a request with this API key and version.
///
/// # Errors
/// None with the header versions of Kafka 4.4, whose only field is the correlation id.
pub fn encode_response_header(
    correlation_id: i32,
    writer: &mut Writer,
    key: ApiKey,
    version: i16,
) -> Result<(), EncodeError> {
    ResponseHeader { correlation_id }.encode(writer, response_header_version(key, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(key: ApiKey, version: i16) -> RequestHeader {
        RequestHeader {
            request_api_key: key.0,
            request_api_version: version,
            correlation_id: 7,
            client_id: Some("me".to_owned()),
        }
    }

    fn encoded(header: &RequestHeader) -> Vec<u8> {
        let mut writer = Writer::new();
        encode_request_header(header, &mut writer).unwrap();
        writer.into_bytes().to_vec()
    }

    #[test]
    fn the_client_id_is_never_compact() {
        assert_eq!(encoded(&header(ApiKey::METADATA, 8)), b"\0\x03\0\x08\0\0\0\x07\0\x02me");
        assert_eq!(encoded(&header(ApiKey::METADATA, 9)), b"\0\x03\0\x09\0\0\0\x07\0\x02me\0");
    }

    #[test]
    fn a_header_survives_encoding() {
        for version in [0, 8, 9, 13] {
            let header = header(ApiKey::METADATA, version);
            let mut reader = Reader::new(encoded(&header).into());
            assert_eq!(decode_request_header(&mut reader), Ok(header));
            assert_eq!(reader.remaining(), 0);
        }
    }

    #[test]
    fn the_response_to_api_versions_has_header_version_0() {
        for version in 0..=5 {
            assert_eq!(response_header_version(ApiKey::API_VERSIONS, version), 0);
        }
        assert_eq!(response_header_version(ApiKey::METADATA, 9), 1);
        assert_eq!(response_header_version(ApiKey::METADATA, 8), 0);
    }
}
