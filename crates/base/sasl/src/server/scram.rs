//! SCRAM (RFC 5802, KIP-84), also with a delegation token as the password (KIP-48).

use data_encoding::{BASE64, HEXLOWER};
use protocol::Secret;
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};

use super::{Credentials, Failure, Login, OTHER_AUTHORIZATION_ID};

/// The limit for the client's first message, which the server keeps until the final message.
const FIRST_MESSAGE_BYTES_MAX: usize = 4096;
/// `n,,` in Base64: no channel binding and no authorization id.
const PLAIN_HEADER: &str = "biws";

/// The data with which the server verifies a password.
#[derive(Clone, Debug)]
pub struct ScramKeys {
    /// The salt of the password.
    pub salt: Vec<u8>,
    /// The number of hash iterations.
    pub iterations: i32,
    /// Verifies the client.
    pub stored_key: Secret,
    /// Proves to the client that the server knows the credential.
    pub server_key: Secret,
}

impl ScramKeys {
    /// Derives the keys of a password with 4,096 iterations, which takes some milliseconds.
    pub fn derive(mechanism: ScramMechanism, password: &Secret, salt: Vec<u8>) -> ScramKeys {
        let salted = Secret::from(mechanism.salted_password(password.expose(), &salt, ITERATIONS_MIN.unsigned_abs()));
        let stored_key = mechanism.stored_key(salted.expose());
        let server_key = mechanism.server_key(salted.expose());
        ScramKeys { salt, iterations: ITERATIONS_MIN, stored_key: stored_key.into(), server_key: server_key.into() }
    }

    /// Returns keys that no proof matches, so that the exchange does not reveal that a user is unknown.
    fn decoy(salt: Vec<u8>) -> ScramKeys {
        ScramKeys { salt, iterations: ITERATIONS_MIN, stored_key: Secret::default(), server_key: Secret::default() }
    }
}

/// Returns a stable salt for a user or a token id. It looks like the salts of Kafka's tools: 130 bits in base 36.
///
/// A user and a token with the same name get different salts.
/// Otherwise equal salts would reveal that the user is unknown.
pub fn derived_salt(key: &[u8], mechanism: ScramMechanism, name: &str, is_token: bool) -> Vec<u8> {
    let hash = mechanism.keyed(key, &[&[u8::from(is_token)], name.as_bytes()].concat());
    // 2^130 is about 61 times 36^24.
    let top = u32::from(hash[24]) * 61 / 256;
    let digits = [top / 36, top % 36].into_iter().chain(hash[..24].iter().map(|byte| u32::from(*byte) % 36));
    let text: String = digits.skip_while(|digit| *digit == 0).filter_map(|digit| char::from_digit(digit, 36)).collect();
    text.into_bytes()
}

/// The client's first message.
struct ClientFirst<'a> {
    /// The part before `bare`.
    header: &'a str,
    bare: &'a str,
    authorization_id: Option<String>,
    account: Account,
    nonce: &'a str,
}

impl ClientFirst<'_> {
    fn parse(text: &str) -> Option<ClientFirst<'_>> {
        let (authorization, bare) = text.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
        let authorization_id = match authorization {
            "" => None,
            named => Some(unescaped(named.strip_prefix("a=")?)?),
        };

        let mut attributes = bare.split(',');
        let name = unescaped(attributes.next()?.strip_prefix("n=")?)?;
        let is_printable = |nonce: &&str| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
        let nonce = attributes.next()?.strip_prefix("r=").filter(is_printable)?;
        let is_true = |value: &str| value.eq_ignore_ascii_case("true");
        let is_token = attributes.any(|extension| extension.strip_prefix("tokenauth=").is_some_and(is_true));

        Some(ClientFirst {
            header: text.strip_suffix(bare)?,
            bare,
            authorization_id,
            account: Account { name, is_token },
            nonce,
        })
    }
}

/// The user or the delegation token that a client names.
#[derive(Debug)]
struct Account {
    name: String,
    is_token: bool,
}

impl Account {
    /// Returns the credential, and the login or the cause of its failure.
    fn look_up(
        &self,
        mechanism: ScramMechanism,
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> (Result<Login, &'static str>, ScramKeys) {
        let found = if self.is_token {
            let token = credentials.delegation_token(mechanism, &self.name);
            token.ok_or("no such delegation token, or delegation.token.secret.key is not set")
        } else {
            let keys = credentials.scram(mechanism, &self.name);
            keys.map(|keys| (Login::of_user(&self.name), keys)).ok_or("the user has no credential for this mechanism")
        };

        match found {
            Ok((login, keys)) if login.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms) => {
                (Err("the delegation token has expired"), keys)
            }
            Ok((login, keys)) => (Ok(login), keys),
            Err(cause) => {
                let salt = derived_salt(credentials.salt_key(), mechanism, &self.name, self.is_token);
                (Err(cause), ScramKeys::decoy(salt))
            }
        }
    }
}

/// Replaces `=2C` and `=3D`. None if the name is empty or has another `=`.
fn unescaped(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        match code {
            "2C" => plain.push(','),
            "3D" => plain.push('='),
            _ => return None,
        }
        plain.push_str(rest);
    }
    Some(plain).filter(|plain| !plain.is_empty())
}

/// An exchange after the server's first message.
#[derive(Debug)]
pub(super) struct Challenge {
    mechanism: ScramMechanism,
    account: Account,
    /// The header of the client's first message, in Base64.
    header: String,
    client_nonce: String,
    /// The nonces of both sides.
    nonce: String,
    /// The first messages of both sides, which the proof signs.
    transcript: String,
}

impl Challenge {
    /// Reads the client's first message, and returns the server's first message.
    pub(super) fn new(
        mechanism: ScramMechanism,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<(Challenge, String), Failure> {
        let text = str::from_utf8(message).ok().filter(|text| text.len() <= FIRST_MESSAGE_BYTES_MAX);
        let first = text.and_then(ClientFirst::parse).ok_or_else(|| Failure::new("invalid first SCRAM message"))?;
        // CVE-2017-12610
        if first.authorization_id.as_ref().is_some_and(|id| *id != first.account.name) {
            return Err(Failure::public(OTHER_AUTHORIZATION_ID).of_user(&first.account.name));
        }

        let (_, keys) = first.account.look_up(mechanism, credentials, now_ms);
        let mut random = [0; 16];
        credentials.fill_random(&mut random);
        let nonce = format!("{}{}", first.nonce, HEXLOWER.encode(&random));
        let reply = format!("r={nonce},s={},i={}", BASE64.encode(&keys.salt), keys.iterations);

        let header = BASE64.encode(first.header.as_bytes());
        let transcript = format!("{},{reply}", first.bare);
        let client_nonce = first.nonce.to_owned();
        Ok((Challenge { mechanism, account: first.account, header, client_nonce, nonce, transcript }, reply))
    }

    /// Checks the client's final message, and returns the server's final message.
    ///
    /// It looks the credential up again. Otherwise a client could pause a re-authentication, and complete it after a
    /// revocation.
    pub(super) fn verify(
        &self,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<(Login, String), Failure> {
        let (login, keys) = self.account.look_up(self.mechanism, credentials, now_ms);
        // The proof is checked even for an unknown account, against its decoy keys.
        let signature = self.check_proof(message, &keys);

        let failure = |cause: &'static str| Failure::new(cause).of_user(&self.account.name);
        let login = login.map_err(failure)?;
        let signature = signature.map_err(failure)?;
        Ok((login, format!("v={}", BASE64.encode(&signature))))
    }

    /// Returns the server's signature.
    fn check_proof(&self, message: &[u8], keys: &ScramKeys) -> Result<Vec<u8>, &'static str> {
        let last = ClientFinal::parse(message).ok_or("invalid final SCRAM message")?;
        // CVE-2024-56128. Before version 2.6.1, librdkafka repeats its own nonce in front.
        if last.nonce != self.nonce && last.nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err("the final SCRAM message has the nonce of another exchange");
        }
        // Kafka ignores this field, and some clients always send the header without an authorization id.
        if last.header != self.header && last.header != PLAIN_HEADER {
            return Err("the final SCRAM message has another channel binding");
        }

        let ScramKeys { stored_key, server_key, .. } = keys;
        let mechanism = self.mechanism;
        let signed = format!("{},{}", self.transcript, last.without_proof);
        let signature = mechanism.keyed(stored_key.expose(), signed.as_bytes());
        let client_key = Secret::from(signature.iter().zip(&last.proof).map(|(a, b)| a ^ b).collect::<Vec<u8>>());
        if last.proof.len() != signature.len() || !stored_key.matches(&mechanism.hash(client_key.expose())) {
            return Err("wrong password");
        }
        Ok(mechanism.keyed(server_key.expose(), signed.as_bytes()))
    }
}

/// The client's final message.
struct ClientFinal<'a> {
    without_proof: &'a str,
    header: &'a str,
    nonce: &'a str,
    proof: Vec<u8>,
}

impl ClientFinal<'_> {
    fn parse(message: &[u8]) -> Option<ClientFinal<'_>> {
        let (without_proof, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        let header = attributes.next()?.strip_prefix("c=")?;
        let nonce = attributes.next()?.strip_prefix("r=")?;
        Some(ClientFinal { without_proof, header, nonce, proof: BASE64.decode(proof.as_bytes()).ok()? })
    }
}
