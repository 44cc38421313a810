//! Key stores and trust stores. The content shows the format, because most files with the name `.jks` are PKCS#12.

use config::ConfigError;
use config::keys::broker::*;
use data_encoding::BASE64;
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as Pkcs12Error;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::jks;
use crate::settings::{Settings, StoreKey};

// The tags of DER.
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

/// The first bytes of Java's format JCEKS.
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];
const BEGIN: &str = "-----BEGIN ";
const CONVERT_KEY: &str = "convert the key with `openssl pkcs8 -topk8 -v2 aes256 -in OLD.key -out NEW.key`";

/// The most iterations of PBKDF2. This is Java's limit for a key store.
const ITERATIONS_MAX: u32 = 5_000_000;

/// The content of a store.
#[derive(Default)]
pub(crate) struct Store {
    pub(crate) keys: Vec<PrivateKeyDer<'static>>,
    pub(crate) certificates: Vec<CertificateDer<'static>>,
}

/// Reads the store of one setting.
pub(crate) struct StoreReader<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) setting: StoreKey,
    /// False for a trust store, whose keys need no password.
    pub(crate) wants_keys: bool,
}

impl StoreReader<'_> {
    /// Returns None if the setting is not set.
    pub(crate) fn read(&self) -> Result<Option<Store>, ConfigError> {
        match (self.settings.file(self.setting), self.settings.get(self.setting)) {
            (Some(content), _) => self.file(content).map(Some),
            (None, Some(text)) => self.pem(text).map(Some),
            (None, None) => Ok(None),
        }
    }

    fn error(&self, problem: &str, hint: impl Into<String>) -> ConfigError {
        ConfigError::new(format!("{} {problem}", self.settings.source(self.setting))).with_hint(hint)
    }

    fn file(&self, content: &[u8]) -> Result<Store, ConfigError> {
        if content.starts_with(&JCEKS_MAGIC) {
            let path = self.settings.get(self.setting).unwrap_or_default();
            let command =
                format!("keytool -importkeystore -srckeystore {path} -destkeystore {path}.p12 -deststoretype PKCS12");
            return Err(self.error(
                "has the unsupported format JCEKS",
                format!("convert it with `{command}`, and use the new file"),
            ));
        }

        match content {
            _ if content.starts_with(&jks::MAGIC) => self.jks(content),
            // In a text, no byte above 127 follows the digit 0.
            [SEQUENCE, 0x80..=0x84, ..] => self.pkcs12(content),
            // PEM is ASCII, and the comments between its sections can have any encoding.
            _ if content.windows(BEGIN.len()).any(|it| it == BEGIN.as_bytes()) => {
                self.pem(&String::from_utf8_lossy(content))
            }
            _ => self.pem(&config::file::decode(content).unwrap_or_default()),
        }
    }

    fn password_name(&self) -> StoreKey {
        if self.setting.name == SSL_KEYSTORE_LOCATION.name { SSL_KEYSTORE_PASSWORD } else { SSL_TRUSTSTORE_PASSWORD }
    }

    /// As in Java, a store without a configured password is read without verification.
    fn jks(&self, content: &[u8]) -> Result<Store, ConfigError> {
        let name = self.password_name();
        let entries = jks::parse(content).ok_or_else(|| self.error("is a damaged JKS file", "copy it again"))?;
        if self.settings.get(name).is_some_and(|password| !jks::verify(content, password)) {
            return Err(self.error("has another password, or is damaged", format!("set its password in `{name}`")));
        }

        let mut keys = Vec::new();
        if self.wants_keys {
            let password = self.settings.get(SSL_KEY_PASSWORD).or_else(|| self.settings.get(name)).unwrap_or_default();
            for entry in &entries.keys {
                let Some(key) = jks::decrypt(entry, password) else {
                    let hint = format!("set the password of the key in `{SSL_KEY_PASSWORD}`");
                    return Err(self.error("has a key with another password", hint));
                };
                keys.push(PrivateKeyDer::Pkcs8(key.into()));
            }
        }

        let certificates = if self.wants_keys { &entries.certificates } else { &entries.trusted };
        Ok(Store { keys, certificates: certificates.iter().map(|der| der.to_vec().into()).collect() })
    }

    fn pkcs12(&self, content: &[u8]) -> Result<Store, ConfigError> {
        self.check_encryption(content, "convert it to PEM with `openssl pkcs12 -in OLD.p12 -out NEW.pem`")?;

        let name = self.password_name();
        let key_password = if self.wants_keys { self.settings.get(SSL_KEY_PASSWORD) } else { None };
        let password = self.settings.get(name).or(key_password);
        let archive = Pkcs12Archive::from_pkcs12(content, password.unwrap_or_default()).map_err(|error| match error {
            Pkcs12Error::MacError(_) => self.error("has another password", format!("set its password in `{name}`")),
            Pkcs12Error::Pkcs5Error(_) | Pkcs12Error::UnpadError => self.error(
                &format!("has an entry that `{name}` does not decrypt"),
                "give the key the password of the store, for example with `keytool -importkeystore -destkeypass`",
            ),
            other => self.error(
                &format!("is not a supported PKCS#12 file ({other})"),
                "write it again with `keytool -importkeystore`. Convert a single certificate with `openssl x509 -inform DER`",
            ),
        })?;

        // As in Java, a trust store does not trust the issuers in the chain of a key.
        let has_chains = !self.wants_keys && !archive.keys.is_empty();
        let certificates = archive.certs.iter().filter(|bag| !has_chains || bag.trusted || bag.local_key_id.is_some());
        Ok(Store {
            keys: archive.keys.iter().map(|bag| PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())).collect(),
            certificates: certificates.map(|bag| bag.cert.as_der().to_vec().into()).collect(),
        })
    }

    /// Accepts any white space, because a value in a properties file usually loses its line breaks.
    fn pem(&self, text: &str) -> Result<Store, ConfigError> {
        if !text.contains(BEGIN) {
            return Err(
                self.error("is neither PEM nor PKCS#12 nor JKS", "PEM contains lines that start with `-----BEGIN`")
            );
        }

        let mut store = Store::default();
        for section in text.split(BEGIN).skip(1) {
            let (label, rest) = section.split_once("-----").unwrap_or_default();
            let der = || self.decode(rest);
            match label {
                "CERTIFICATE" => store.certificates.push(der()?.into()),
                _ if !self.wants_keys => {}
                "PRIVATE KEY" => store.keys.push(PrivateKeyDer::Pkcs8(der()?.into())),
                "RSA PRIVATE KEY" => store.keys.push(PrivateKeyDer::Pkcs1(der()?.into())),
                "EC PRIVATE KEY" => store.keys.push(PrivateKeyDer::Sec1(der()?.into())),
                "ENCRYPTED PRIVATE KEY" => store.keys.push(PrivateKeyDer::Pkcs8(self.decrypt(&der()?)?.into())),
                _ => {}
            }
        }
        Ok(store)
    }

    fn decode(&self, section: &str) -> Result<Vec<u8>, ConfigError> {
        if section.trim_start().starts_with("Proc-Type:") {
            return Err(self.error("has a key with OpenSSL's old encryption", CONVERT_KEY));
        }

        let base64 = section.split_once("-----END ").map(|(body, _)| body.split_whitespace().collect::<String>());
        let der = base64.and_then(|base64| BASE64.decode(base64.as_bytes()).ok());
        der.ok_or_else(|| self.error("has an incomplete or damaged PEM section", "copy it again, with its END line"))
    }

    fn decrypt(&self, encrypted: &[u8]) -> Result<Vec<u8>, ConfigError> {
        let hint = format!("set its password in `{SSL_KEY_PASSWORD}`");
        let password = self.settings.get(SSL_KEY_PASSWORD).ok_or_else(|| self.error("has an encrypted key", &hint))?;
        self.check_encryption(encrypted, CONVERT_KEY)?;

        let decrypted = match EncryptedPrivateKeyInfoRef::try_from(encrypted) {
            Ok(info) if iterations(&info) > Some(ITERATIONS_MAX) => {
                return Err(self.error(&format!("has a key with more than {ITERATIONS_MAX} iterations"), CONVERT_KEY));
            }
            Ok(info) => info.decrypt(password).ok().map(|document| document.as_bytes().to_vec()),
            Err(_) => decrypt_as_pkcs12(encrypted, password),
        };

        let problem = format!("has a key that `{SSL_KEY_PASSWORD}` does not decrypt");
        decrypted.ok_or_else(|| self.error(&problem, format!("check the password. If it is right, {CONVERT_KEY}")))
    }

    /// The crate `pkcs5` panics on extreme parameters of scrypt, and its parser on a short IV of 3DES.
    /// So this searches the bytes for their identifiers. Java does not support scrypt either.
    fn check_encryption(&self, der: &[u8], conversion: &str) -> Result<(), ConfigError> {
        const SCRYPT: &[u8] = b"\x2b\x06\x01\x04\x01\xda\x47\x04\x0b";
        const TRIPLE_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x03\x07";
        const OCTET_STRING: u8 = 0x04;
        for rest in (0..der.len()).map(|at| &der[at..]) {
            if rest.starts_with(SCRYPT) {
                return Err(self.error("uses scrypt, which is not supported", conversion));
            }
            // A certificate can name the cipher without an IV.
            if matches!(rest.strip_prefix(TRIPLE_DES), Some([OCTET_STRING, length, ..]) if *length != 8) {
                return Err(self.error("has damaged parameters of 3DES", "copy it again"));
            }
        }
        Ok(())
    }
}

fn iterations(key: &EncryptedPrivateKeyInfoRef<'_>) -> Option<u32> {
    Some(key.encryption_algorithm.pbes2()?.kdf.pbkdf2()?.iteration_count)
}

/// Decrypts a key with PBE-SHA1-3DES, which Kafka needs on older Java versions. Only the PKCS#12 library knows this
/// scheme, so the key becomes the only entry of a store (RFC 7292, section 4).
fn decrypt_as_pkcs12(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    const VERSION_3: &[u8] = &[2, 1, 3];
    let typed = |id: &[u8], value: &[u8]| wrap(SEQUENCE, &[&wrap(OID, &[id]), &wrap(0xa0, &[value])]);
    let list_of = |entry: &[u8]| typed(DATA, &wrap(0x04, &[&wrap(SEQUENCE, &[entry])]));
    let store = wrap(SEQUENCE, &[VERSION_3, &list_of(&list_of(&typed(SHROUDED_KEY_BAG, encrypted)))]);
    Some(Pkcs12Archive::from_pkcs12(&store, password).ok()?.keys.first()?.key.as_der().to_vec())
}

/// Encodes a value in DER.
pub(crate) fn wrap(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match content.len() {
        short @ ..0x80 => [&[tag, short as u8][..], &content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8][..], &length, &content].concat(),
    }
}
