//! The secrets of delegation tokens (KIP-48).

use data_encoding::BASE64;
use protocol::Secret;
use protocol::scram::ScramMechanism;

/// Returns the HMAC of a token: HMAC-SHA-512 of its id under `delegation.token.secret.key`, 64 bytes.
pub fn token_hmac(secret_key: &Secret, token_id: &str) -> Secret {
    ScramMechanism::Sha512.keyed(secret_key.expose(), token_id.as_bytes()).into()
}

/// Returns the SCRAM password of a token: its HMAC in Base64.
pub fn token_password(secret_key: &Secret, token_id: &str) -> Secret {
    BASE64.encode(token_hmac(secret_key, token_id).expose()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hmac_equals_the_second_example_of_rfc_4231() {
        let hmac = token_hmac(&"Jefe".into(), "what do ya want for nothing?");
        assert_eq!((hmac.expose().len(), &hmac.expose()[..4]), (64, &[0x16, 0x4b, 0x7a, 0x7b][..]));
    }
}
