//! The client half of SCRAM (RFC 5802), with Kafka's extension for delegation tokens (KIP-48).

use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

use data_encoding::BASE64;
use protocol::Secret;
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};

use super::ExchangeError;
use crate::http::Proof;

/// With fewer iterations, a false server could guess the password cheaply.
/// With more, it could occupy the client for minutes.
pub(super) const ITERATIONS: RangeInclusive<u32> = ITERATIONS_MIN.unsigned_abs()..=100_000;

/// A user and a password for SCRAM. It keeps the last salted password, because each derivation takes milliseconds.
#[derive(Debug)]
pub struct ScramPassword {
    mechanism: ScramMechanism,
    user: String,
    password: Secret,
    is_token: bool,
    salted: Mutex<Option<(Derivation, Secret)>>,
}

/// The parameters with which the server has stored the password.
#[derive(Debug, PartialEq, Eq)]
struct Derivation {
    salt: Vec<u8>,
    iterations: u32,
}

impl ScramPassword {
    /// If `is_token` is true, the user is the id of a delegation token, and the password is its HMAC.
    pub fn new(mechanism: ScramMechanism, user: &str, password: Secret, is_token: bool) -> ScramPassword {
        ScramPassword { mechanism, user: user.to_owned(), password, is_token, salted: Mutex::default() }
    }

    /// Returns the user, or the id of a delegation token.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the user and the password, for a server that passes them to a broker.
    pub fn proof(&self) -> Proof {
        Proof::Password(self.user.clone(), self.password.clone())
    }

    fn salted(&self, derivation: Derivation) -> Secret {
        let mut cached = self.salted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, salted)) = &*cached
            && *known == derivation
        {
            return salted.clone();
        }

        let salted = Secret::from(self.mechanism.salted_password(
            self.password.expose(),
            &derivation.salt,
            derivation.iterations,
        ));
        *cached = Some((derivation, salted.clone()));
        salted
    }
}

/// The client has sent its first message.
#[derive(Debug)]
pub(super) struct First<'a> {
    password: &'a ScramPassword,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

impl<'a> First<'a> {
    pub(super) fn new(password: &'a ScramPassword, nonce: String) -> (First<'a>, Secret) {
        let name = password.user.replace('=', "=3D").replace(',', "=2C");
        let extension = if password.is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={name},r={nonce}{extension}");
        let message = format!("n,,{bare}").into();
        (First { password, nonce, bare }, message)
    }

    /// Answers the server's first message with the proof.
    pub(super) fn prove(&self, challenge: &[u8]) -> Result<(Final, Secret), ExchangeError> {
        let challenge = str::from_utf8(challenge).map_err(|_| ExchangeError::InvalidMessage)?;
        let (nonce, derivation) = self.parse(challenge).ok_or(ExchangeError::InvalidMessage)?;
        if !ITERATIONS.contains(&derivation.iterations) {
            return Err(ExchangeError::Iterations(derivation.iterations));
        }

        let mechanism = self.password.mechanism;
        let salted = self.password.salted(derivation);
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{without_proof}", self.bare);

        let client_key = Secret::from(mechanism.keyed(salted.expose(), b"Client Key"));
        let signature = mechanism.keyed(&mechanism.hash(client_key.expose()), signed.as_bytes());
        let proof: Vec<u8> = client_key.expose().iter().zip(signature).map(|(key, mask)| key ^ mask).collect();

        let server_signature = mechanism.keyed(&mechanism.server_key(salted.expose()), signed.as_bytes()).into();
        Ok((Final { server_signature }, format!("{without_proof},p={}", BASE64.encode(&proof)).into()))
    }

    /// Returns the nonce, which must extend the client's nonce, and the derivation.
    fn parse<'c>(&self, challenge: &'c str) -> Option<(&'c str, Derivation)> {
        let mut attributes = challenge.split(',');
        let mut next = |prefix| attributes.next()?.strip_prefix(prefix);
        let nonce = next("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64.decode(next("s=")?.as_bytes()).ok()?;
        let iterations = next("i=")?.parse().ok()?;
        Some((nonce, Derivation { salt, iterations }))
    }
}

/// The client has sent its proof.
#[derive(Debug)]
pub(super) struct Final {
    server_signature: Secret,
}

impl Final {
    /// Checks that the server knows the credential too.
    pub(super) fn verify(&self, message: &[u8]) -> Result<(), ExchangeError> {
        let first = message.split(|byte| *byte == b',').next().unwrap_or_default();
        let signature = first.strip_prefix(b"v=").and_then(|text| BASE64.decode(text).ok());
        let signature = signature.ok_or(ExchangeError::InvalidMessage)?;
        if !self.server_signature.matches(&signature) {
            return Err(ExchangeError::ServerSignature);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const SIGNATURE: &[u8] = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn pencil() -> ScramPassword {
        ScramPassword::new(ScramMechanism::Sha256, "user", "pencil".into(), false)
    }

    fn prove(password: &ScramPassword, challenge: &str) -> Result<(Final, Secret), ExchangeError> {
        First::new(password, NONCE.to_owned()).0.prove(challenge.as_bytes())
    }

    #[test]
    fn the_messages_equal_the_example_of_the_rfc() {
        let (last, message) = prove(&pencil(), CHALLENGE).unwrap();
        assert!(message.expose().ends_with(b"$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(last.verify(SIGNATURE), Ok(()));
    }

    #[test]
    fn a_server_without_the_credential_is_rejected() {
        let (last, _) = prove(&pencil(), CHALLENGE).unwrap();
        assert_eq!(last.verify(b"v=AAAA"), Err(ExchangeError::ServerSignature));
        assert_eq!(last.verify(b"v="), Err(ExchangeError::ServerSignature));
        assert_eq!(last.verify(b""), Err(ExchangeError::InvalidMessage));
    }

    #[test]
    fn a_challenge_needs_the_nonce_of_the_client_and_bounded_iterations() {
        let error = |from, to| prove(&pencil(), &CHALLENGE.replace(from, to)).err();
        assert_eq!(error("r=rOpr", "r=xOpr"), Some(ExchangeError::InvalidMessage));
        assert_eq!(error("r=rOpr", "m=x,r=rOpr"), Some(ExchangeError::InvalidMessage));
        assert_eq!(error("i=4096", "i=4095"), Some(ExchangeError::Iterations(4095)));
        assert_eq!(error("i=4096", "i=4000000000"), Some(ExchangeError::Iterations(4_000_000_000)));
    }

    #[test]
    fn another_salt_replaces_the_cached_password() {
        let password = pencil();
        prove(&password, &CHALLENGE.replace("s=W22Z", "s=AAAA")).unwrap();
        assert_eq!(prove(&password, CHALLENGE).unwrap().0.verify(SIGNATURE), Ok(()));
    }

    #[test]
    fn the_first_message_escapes_the_name_and_marks_a_token() {
        let token = ScramPassword::new(ScramMechanism::Sha512, "a=b,c", "hmac".into(), true);
        assert_eq!(First::new(&token, "x".to_owned()).1.expose(), b"n,,n=a=3Db=2Cc,r=x,tokenauth=true");
    }
}
