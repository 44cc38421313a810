//! The client half of OAUTHBEARER (RFC 7628, KIP-342), and the messages of the grant `client_credentials` (RFC 6749,
//! KIP-768).

use data_encoding::{BASE64, BASE64URL_NOPAD};
use protocol::Secret;
use serde_json::Value;

/// Ends each part of a message.
pub(super) const SEPARATOR: &str = "\x01";

/// A bearer token.
#[derive(Clone, Debug)]
pub struct AccessToken {
    pub(crate) value: Secret,
    /// The claim `exp` in milliseconds since 1970, if the token is a JWT. Only the server verifies it.
    pub expires_ms: Option<i64>,
}

impl AccessToken {
    /// Reads a token, such as the content of a file.
    /// `None` if it is empty or contains other characters than visible ASCII.
    pub fn parse(text: &[u8]) -> Option<AccessToken> {
        let value = text.trim_ascii();
        if value.is_empty() || !value.iter().all(u8::is_ascii_graphic) {
            return None;
        }
        Some(AccessToken { value: value.into(), expires_ms: expiry_ms(value) })
    }

    /// Reads the JSON response of a token endpoint.
    pub fn from_response(body: &[u8]) -> Option<AccessToken> {
        let response: Value = serde_json::from_slice(body).ok()?;
        let token = ["access_token", "id_token"].into_iter().find_map(|name| response[name].as_str())?;
        AccessToken::parse(token.as_bytes())
    }
}

fn expiry_ms(token: &[u8]) -> Option<i64> {
    let claims = BASE64URL_NOPAD.decode(token.split(|byte| *byte == b'.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    Some((claims["exp"].as_f64()? * 1000.0) as i64)
}

/// Pairs that the client sends with its token.
#[derive(Clone, Debug, Default)]
pub struct Extensions(Secret);

impl Extensions {
    /// Adds a pair. Returns false if RFC 7628 does not permit its name or its value.
    #[must_use]
    pub fn add(&mut self, name: &str, value: &[u8]) -> bool {
        let is_name = !name.is_empty() && name != "auth" && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_value = value.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
        if !is_name || !is_value {
            return false;
        }

        self.0 = [self.0.expose(), name.as_bytes(), b"=", value, SEPARATOR.as_bytes()].concat().into();
        true
    }
}

pub(super) fn first_message(token: &AccessToken, extensions: &Extensions) -> Secret {
    let end = SEPARATOR.as_bytes();
    [b"n,,", end, b"auth=Bearer ", token.value.expose(), end, extensions.0.expose(), end].concat().into()
}

/// The request for a token.
#[derive(Clone, Debug)]
pub struct ClientCredentials {
    /// The value of the header `Authorization`.
    pub authorization: Secret,
    /// The body, of the type `application/x-www-form-urlencoded`.
    pub form: String,
}

impl ClientCredentials {
    /// `encodes_header` is `sasl.oauthbearer.header.urlencode`.
    /// The RFC requires that encoding, but many providers do not decode it.
    pub fn new(id: &str, secret: &Secret, scope: Option<&str>, encodes_header: bool) -> ClientCredentials {
        let part = |bytes: &[u8]| if encodes_header { form_encoded(bytes).into_bytes() } else { bytes.to_vec() };
        let pair = Secret::from([part(id.as_bytes()), part(secret.expose())].join(&b':'));
        let scope = scope.map(|scope| format!("&scope={}", form_encoded(scope.as_bytes()))).unwrap_or_default();
        ClientCredentials {
            authorization: format!("Basic {}", BASE64.encode(pair.expose())).into(),
            form: format!("grant_type=client_credentials{scope}"),
        }
    }
}

fn form_encoded(bytes: &[u8]) -> String {
    let encode = |byte: &u8| match *byte {
        b' ' => "+".to_owned(),
        byte if byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte) => char::from(byte).to_string(),
        byte => format!("%{byte:02X}"),
    };
    bytes.iter().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_has_the_token_and_the_extensions() {
        let mut extensions = Extensions::default();
        assert!(extensions.add("cluster", b"a b"));
        assert!(!extensions.add("auth", b"x") && !extensions.add("a1", b"x") && !extensions.add("a", b"x\x01y"));
        let message = first_message(&AccessToken::parse(b" a.b.c\n").unwrap(), &extensions);
        assert_eq!(message.expose(), b"n,,\x01auth=Bearer a.b.c\x01cluster=a b\x01\x01");
    }

    #[test]
    fn a_token_cannot_add_parts_to_the_message() {
        assert!(AccessToken::parse(b"a\x01b=c").is_none() && AccessToken::parse(b"\n").is_none());
    }

    #[test]
    fn only_a_jwt_has_an_expiry() {
        let body = format!(r#"{{"access_token": "e30.{}.x"}}"#, BASE64URL_NOPAD.encode(br#"{"exp": 17}"#));
        assert_eq!(AccessToken::from_response(body.as_bytes()).unwrap().expires_ms, Some(17_000));
        assert_eq!(AccessToken::from_response(br#"{"access_token": "opaque"}"#).unwrap().expires_ms, None);
        assert!(AccessToken::from_response(br#"{"error": "invalid_client"}"#).is_none());
    }

    #[test]
    fn the_header_is_encoded_only_on_request() {
        let request =
            |encodes_header| ClientCredentials::new("a", &"b/".into(), Some("read write:all"), encodes_header);
        assert_eq!(request(false).form, "grant_type=client_credentials&scope=read+write%3Aall");
        assert!(request(false).authorization.matches(format!("Basic {}", BASE64.encode(b"a:b/")).as_bytes()));
        assert!(request(true).authorization.matches(format!("Basic {}", BASE64.encode(b"a:b%2F")).as_bytes()));
    }
}
