//! Verifies JSON Web Tokens (RFC 7519) with the keys of a JWKS document (RFC 7517, KIP-768).

use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use jsonwebtoken::{Algorithm, DecodingKey};
use protocol::{Principal, UserGroups};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

use super::{Failure, Login};

/// The accepted algorithms, each with the curve or the type of its keys.
/// With `none` or an HMAC, anybody could sign a token.
const ALGORITHMS: [(&str, Algorithm, &str); 9] = [
    ("RS256", Algorithm::RS256, "RSA"),
    ("RS384", Algorithm::RS384, "RSA"),
    ("RS512", Algorithm::RS512, "RSA"),
    ("PS256", Algorithm::PS256, "RSA"),
    ("PS384", Algorithm::PS384, "RSA"),
    ("PS512", Algorithm::PS512, "RSA"),
    ("ES256", Algorithm::ES256, "P-256"),
    ("ES384", Algorithm::ES384, "P-384"),
    ("EdDSA", Algorithm::EdDSA, "Ed25519"),
];
/// A token without a key id is checked against at most this many keys.
const CANDIDATES_MAX: usize = 8;

/// The public keys of an OAuth provider.
#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    /// The curve, or `RSA`.
    kind: String,
    key: DecodingKey,
}

impl KeySet {
    /// Parses a JWKS document, and skips the keys that cannot verify signatures. None if the text is no such document.
    pub fn parse(json: &[u8]) -> Option<KeySet> {
        let document: Value = serde_json::from_slice(json).ok()?;
        Some(KeySet(document.get("keys")?.as_array()?.iter().filter_map(Key::parse).collect()))
    }

    /// Whether the set has no usable key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the claims of a token with a valid signature. It parses them only after the check.
    fn open(&self, token: &str) -> Result<Claims, JwtError> {
        let malformed = || JwtError::from("the token is not a signed JSON Web Token");
        let (signed, signature) = token.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        let header: Header = decoded(header).ok_or_else(malformed)?;

        let known = ALGORITHMS.into_iter().find(|(name, ..)| *name == header.alg && header.crit.is_none());
        let (_, algorithm, kind) = known.ok_or("the token's algorithm or a critical header is not supported")?;

        let candidates: Vec<&Key> = self.0.iter().filter(|key| key.fits(&header, kind)).take(CANDIDATES_MAX).collect();
        let verifies = |key: &&Key| {
            jsonwebtoken::crypto::verify(signature, signed.as_bytes(), &key.key, algorithm).unwrap_or_default()
        };
        if candidates.iter().any(verifies) {
            return decoded(claims).map(Claims).ok_or_else(malformed);
        }

        // Without a key id, a wrong signature can also mean that the provider has a new key.
        let is_key_known = !candidates.is_empty() && header.kid.is_some();
        Err(if is_key_known { "the token's signature is wrong".into() } else { JwtError::UnknownKey })
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Key> {
        let text = |name| jwk.get(name)?.as_str();
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }

        let (kind, key) = match text("kty")? {
            "RSA" => ("RSA", DecodingKey::from_rsa_raw_components(&integer(text("n")?)?, &integer(text("e")?)?)),
            "EC" => (text("crv")?, DecodingKey::from_ec_components(text("x")?, text("y")?).ok()?),
            "OKP" => (text("crv")?, DecodingKey::from_ed_components(text("x")?).ok()?),
            _ => return None,
        };
        if !ALGORITHMS.iter().any(|(.., known)| *known == kind) {
            return None;
        }

        let id = text("kid").map(str::to_owned);
        let algorithm = text("alg").map(str::to_owned);
        Some(Key { id, algorithm, kind: kind.to_owned(), key })
    }

    fn fits(&self, header: &Header, kind: &str) -> bool {
        self.kind == kind
            && self.algorithm.as_ref().is_none_or(|algorithm| *algorithm == header.alg)
            && (header.kid.is_none() || header.kid == self.id)
    }
}

/// Decodes a big integer. Some providers add padding or a leading zero byte, which Kafka accepts.
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = BASE64URL_NOPAD.decode(text.trim_end_matches('=').as_bytes()).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn decoded<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64URL_NOPAD.decode(part.as_bytes()).ok()?).ok()
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

struct Claims(Map<String, Value>);

impl Claims {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// None if the claim is missing or no number (CVE-2026-25537).
    fn time_ms(&self, name: &str) -> Option<i64> {
        // The conversion saturates.
        self.0.get(name)?.as_f64().map(|seconds| (seconds * 1000.0) as i64)
    }

    fn has_audience(&self, wanted: &str) -> bool {
        let listed = self.0.get("aud").and_then(Value::as_array);
        self.text("aud") == Some(wanted) || listed.is_some_and(|all| all.iter().any(|audience| audience == wanted))
    }

    /// Fails unless the claim certainly has all groups, because a missing group could hide a denial.
    /// Some providers omit the claim for a user with many groups, or for a client that does not request it.
    fn groups(&self, claim: &str) -> Result<UserGroups, String> {
        let problem = |text: &str| format!("the claim `{claim}` of yeoul.sasl.oauthbearer.groups.claim {text}");
        let names: Option<Vec<&str>> = match nested(&self.0, claim) {
            None => return Err(problem("is missing in the token")),
            Some(Value::Array(names)) => names.iter().map(Value::as_str).collect(),
            // Some providers write a single group without a list. With a separator, the text could be several groups.
            Some(Value::String(name)) if !name.contains([' ', ',', ';']) => Some(vec![name.as_str()]),
            Some(_) => None,
        };
        let names = names.ok_or_else(|| problem("is no list of strings"))?;

        UserGroups::new(&names).ok_or_else(|| {
            problem(&format!("exceeds {} groups or {} bytes", UserGroups::COUNT_MAX, UserGroups::BYTES_MAX))
        })
    }
}

/// Finds a claim by its name, or else by a path such as `realm_access.roles`.
/// Each name can contain dots, as a URL or the id of a client does.
fn nested<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.match_indices('.').find_map(|(dot, _)| nested(claims.get(&path[..dot])?.as_object()?, &path[dot + 1..]))
    })
}

/// The reason why a token is not valid.
#[derive(Debug)]
pub enum JwtError {
    /// No known key has signed the token. The provider may have a new key.
    UnknownKey,
    /// Other keys would not help.
    Invalid(Failure),
}

impl From<JwtError> for Failure {
    fn from(error: JwtError) -> Failure {
        match error {
            JwtError::UnknownKey => Failure::new("no key of sasl.oauthbearer.jwks.endpoint.url has signed the token"),
            JwtError::Invalid(failure) => failure,
        }
    }
}

impl From<&str> for JwtError {
    fn from(cause: &str) -> JwtError {
        JwtError::Invalid(Failure::new(cause))
    }
}

/// The claims that a token must have.
#[derive(Debug, Default)]
pub struct JwtRules {
    /// `sasl.oauthbearer.expected.audience`. A token needs one of them. Empty if any audience is accepted.
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.expected.issuer`. None if any issuer is accepted.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.sub.claim.name`.
    pub subject_claim: String,
    /// `yeoul.sasl.oauthbearer.groups.claim`. None if logins have no groups.
    pub groups_claim: Option<String>,
    /// `sasl.oauthbearer.clock.skew.seconds`, in milliseconds.
    pub clock_skew_ms: i64,
}

impl JwtRules {
    /// Returns the login of a token. `now_ms` is the time since 1970.
    ///
    /// # Errors
    /// If none of the keys has signed the token, or a claim breaks a rule. The error does not contain the token.
    pub fn verify(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<Login, JwtError> {
        let claims = keys.open(token)?;
        let subject = claims.text(&self.subject_claim).map(str::trim).filter(|subject| !subject.is_empty());
        let subject = subject.ok_or("the token lacks the claim that sasl.oauthbearer.sub.claim.name names")?;

        let checked = self.check_origin(&claims).and_then(|()| self.check_times(&claims, now_ms));
        let expires_ms = checked.map_err(|cause| JwtError::Invalid(Failure::new(cause).of_user(subject)))?;

        let groups = self.groups_claim.as_deref().map(|claim| claims.groups(claim)).transpose();
        let groups = groups.map_err(|cause| JwtError::Invalid(Failure::new(cause).of_user(subject)))?.map(Arc::new);
        Ok(Login { principal: Principal::user(subject), groups, token_id: None, expires_ms: Some(expires_ms) })
    }

    /// CVE-2026-110952
    fn check_origin(&self, claims: &Claims) -> Result<(), &'static str> {
        if self.issuer.as_deref().is_some_and(|issuer| claims.text("iss") != Some(issuer)) {
            return Err("the token's issuer differs from sasl.oauthbearer.expected.issuer");
        }
        if !self.audiences.is_empty() && !self.audiences.iter().any(|audience| claims.has_audience(audience)) {
            return Err("the token has no audience of sasl.oauthbearer.expected.audience");
        }
        Ok(())
    }

    /// Returns the expiry. Like Kafka, it requires `exp` and `iat`.
    fn check_times(&self, claims: &Claims, now_ms: i64) -> Result<i64, &'static str> {
        let expires_ms = claims.time_ms("exp").ok_or("the token has no numeric claim exp")?;
        claims.time_ms("iat").ok_or("the token has no numeric claim iat")?;

        if expires_ms <= now_ms.saturating_sub(self.clock_skew_ms) {
            return Err("the token has expired");
        }
        let has_begun = claims.time_ms("nbf").is_some_and(|start| start <= now_ms.saturating_add(self.clock_skew_ms));
        if claims.0.contains_key("nbf") && !has_begun {
            return Err("the token is not valid yet");
        }
        Ok(expires_ms)
    }
}
