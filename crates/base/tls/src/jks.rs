//! Java's store format JKS, versions 1 and 2. All numbers are big-endian.
//!
//! A store consists of a header, entries, and a SHA-1 digest of the password and all previous bytes.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use pkcs8::der::Decode;
use pkcs8::der::asn1::AnyRef;

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;
/// The format prescribes this text between the password and the content in the digest.
const DIGEST_SEPARATOR: &[u8] = b"Mighty Aphrodite";

/// The entries of a store.
#[derive(Default)]
pub(crate) struct Entries<'a> {
    /// Each is an EncryptedPrivateKeyInfo: see [`decrypt`].
    pub(crate) keys: Vec<&'a [u8]>,
    /// The chains of the keys and the trusted certificates, in DER.
    pub(crate) certificates: Vec<&'a [u8]>,
    /// The first certificate of each entry. Java does not trust the other certificates in the chain of a key.
    pub(crate) trusted: Vec<&'a [u8]>,
}

/// Returns None if the store is damaged.
pub(crate) fn parse(store: &[u8]) -> Option<Entries<'_>> {
    let (content, _digest) = split_digest(store)?;
    let mut reader = Reader(content.strip_prefix(&MAGIC)?);
    let version = reader.number(4).filter(|version| matches!(version, 1 | 2))?;

    let mut entries = Entries::default();
    for _ in 0..reader.number(4)? {
        let tag = reader.number(4)?;
        let _alias = reader.sized(2)?;
        let _created = reader.bytes(8)?;

        let certificates = match tag {
            KEY_ENTRY => {
                entries.keys.push(reader.sized(4)?);
                reader.number(4)?
            }
            CERTIFICATE_ENTRY => 1,
            _ => return None,
        };

        for position in 0..certificates {
            if version == 2 {
                let _type = reader.sized(2)?;
            }
            let certificate = reader.sized(4)?;
            entries.certificates.push(certificate);
            if position == 0 {
                entries.trusted.push(certificate);
            }
        }
    }
    Some(entries)
}

/// Whether the store has this password and is unchanged.
pub(crate) fn verify(store: &[u8], password: &str) -> bool {
    split_digest(store).is_some_and(|(content, digest)| hash(password, &[DIGEST_SEPARATOR, content]) == digest)
}

/// Returns a key in PKCS#8. None if the password is wrong or the entry is damaged.
pub(crate) fn decrypt(entry: &[u8], password: &str) -> Option<Vec<u8>> {
    let [_algorithm, data] = Vec::<AnyRef<'_>>::from_der(entry).ok()?[..] else { return None };
    let (salt, rest) = data.value().split_at_checked(SHA1_OUTPUT_LEN)?;
    let (encrypted, digest) = split_digest(rest)?;

    let mut key = Vec::with_capacity(encrypted.len());
    let mut pad = salt.to_vec();
    for block in encrypted.chunks(SHA1_OUTPUT_LEN) {
        pad = hash(password, &[&pad]);
        key.extend(block.iter().zip(&pad).map(|(byte, pad)| byte ^ pad));
    }
    (hash(password, &[&key]) == digest).then_some(key)
}

fn split_digest(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    Some(bytes.split_at(bytes.len().checked_sub(SHA1_OUTPUT_LEN)?))
}

fn hash(password: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for unit in password.encode_utf16() {
        context.update(&unit.to_be_bytes());
    }
    for part in parts.iter() {
        context.update(part);
    }
    context.finish().as_ref().to_vec()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn number(&mut self, len: usize) -> Option<usize> {
        Some(self.bytes(len)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads a length of `length_bytes` bytes, and then that many bytes.
    fn sized(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let len = self.number(length_bytes)?;
        self.bytes(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/replication/migration/unchanged_files.py` reads a real store of `keytool`.
    fn store() -> Vec<u8> {
        let entry = b"\0\0\0\x02\0\x01a\0\0\0\0\0\0\0\0\0\x05X.509\0\0\0\x03der";
        let content = [&MAGIC[..], b"\0\0\0\x02\0\0\0\x01", entry].concat();
        [content.clone(), hash("secret", &[DIGEST_SEPARATOR, &content])].concat()
    }

    #[test]
    fn a_wrong_password_or_a_changed_byte_fails_the_verification() {
        let mut store = store();
        assert!(verify(&store, "secret") && !verify(&store, "other"));
        store[18] ^= 1;
        assert!(!verify(&store, "secret"));
    }

    #[test]
    fn a_truncated_store_is_damaged() {
        let store = store();
        assert_eq!(parse(&store).unwrap().certificates, [b"der"]);
        assert!((0..store.len()).all(|len| parse(&store[..len]).is_none() && decrypt(&store[..len], "").is_none()));
    }
}
