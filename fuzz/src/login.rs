//! The bytes that a client can send before its login: a series of frames for a SASL session.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use protocol::scram::ScramMechanism;
use sasl::server::{Credentials, KeySet, Login, Mechanism, Now, Rules, ScramKeys, Session, Step};

use crate::wire::{Encoded, Source};

/// Maximum memory for an input in bytes, beyond some copies of the input.
pub const MEMORY_MAX: usize = 1 << 20;
const JWKS: &[u8] = br#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
/// The tokens of each mechanism. Only the password for PLAIN is right.
const EXCHANGES: [(&str, &[&str]); 3] = [
    ("PLAIN", &["ann\0ann\0pencil"]),
    (
        "SCRAM-SHA-256",
        &[
            "n,a=a=2Cb,n=a=2Cb,r=abc,tokenauth=false",
            "c=biws,r=abc00000000000000000000000000000000,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        ],
    ),
    ("OAUTHBEARER", &["n,a=ann,\x01auth=Bearer eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhbm4ifQ.AAAA\x01k=v\x01\x01", "\x01"]),
];

/// Every name has a SCRAM credential, with a password that the input cannot guess.
struct Accounts;

impl Credentials for Accounts {
    fn scram(&self, _: ScramMechanism, _: &str) -> Option<ScramKeys> {
        let key = || vec![1; 32].into();
        Some(ScramKeys { salt: vec![1], iterations: 4096, stored_key: key(), server_key: key() })
    }

    fn delegation_token(&self, _: ScramMechanism, _: &str) -> Option<(Login, ScramKeys)> {
        None
    }

    fn refusal(&self, _: Mechanism, _: &Login) -> Option<&'static str> {
        None
    }

    fn signing_keys(&self) -> Arc<KeySet> {
        Arc::new(KeySet::parse(JWKS).unwrap_or_default())
    }

    fn salt_key(&self) -> &[u8] {
        b"key"
    }

    fn fill_random(&self, buffer: &mut [u8]) {
        buffer.fill(0);
    }
}

/// Returns ApiVersions and two logins, each with raw tokens or with SaslAuthenticate.
pub fn seed(source: &mut Source) -> Encoded {
    let mut frames = vec![request(18, 0, &[])];
    for _ in 0..2 {
        let (mechanism, tokens) = EXCHANGES[source.below(EXCHANGES.len())];
        let version = source.below(2) as u8;
        frames.push(request(17, version, &sized(mechanism.as_bytes())[2..]));
        let wrap = |token: &[u8]| if version == 0 { token.to_vec() } else { request(36, 1, &sized(token)) };
        frames.extend(tokens.iter().map(|token| wrap(token.as_bytes())));
    }
    let mut encoded = Encoded { bytes: Vec::new(), lengths: Vec::new() };
    for frame in frames {
        encoded.lengths.push(encoded.bytes.len());
        encoded.bytes.extend(sized(&frame));
    }
    encoded
}

fn request(key: u8, version: u8, body: &[u8]) -> Vec<u8> {
    [&[0, key, 0, version, 0, 0, 0, 1, 0xff, 0xff], body].concat()
}

fn sized(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes(), content].concat()
}

/// Returns the last step. The error is a login without the right password.
pub fn run(input: &[u8]) -> Result<String, String> {
    let rules = Rules {
        mechanisms: Mechanism::ALL.to_vec(),
        session_ms_max: [(Mechanism::Plain, 1)].into(),
        request_bytes_max: MEMORY_MAX,
        passwords: [("ann".to_owned(), "pencil".into())].into(),
        ..Rules::default()
    };
    let mut input = Bytes::copy_from_slice(input);
    let mut session = Session::default();
    let mut outcome = String::new();
    while let Ok(size) = input.try_get_u32() {
        let frame = input.split_to(input.len().min(size as usize));
        let receive =
            |session: &mut Session| session.receive(&frame, &rules, &Accounts, Now { wall_ms: 0, uptime_ms: 0 });
        let step = match receive(&mut session) {
            Step::FetchKeys => receive(&mut session),
            step => step,
        };
        outcome = match step {
            Step::Accept(_) if !frame.windows(11).any(|part| part == b"\0ann\0pencil") => {
                return Err(format!("{frame:?} has logged in"));
            }
            Step::Accept(_) => "ok".to_owned(),
            Step::Warn(_, failure) | Step::Reject(_, Some(failure)) => {
                return Ok(failure.cause.chars().take(24).collect());
            }
            Step::Invalid(reason) => return Ok(reason),
            _ => "unfinished".to_owned(),
        };
    }
    Ok(outcome)
}
