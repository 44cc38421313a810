//! The mechanism and the credentials with which a client logs in.

use config::keys::client::{SASL_JAAS_CONFIG, SASL_MECHANISM};
use protocol::Secret;
use protocol::scram::ScramMechanism;
use sasl::LoginModule;
use sasl::client::{Exchange, Extensions, ScramPassword};
use sasl::http::Proof;

use super::Lookup;
use super::tokens::TokenSource;
use crate::ClientError;

/// The mechanisms of this client.
const MECHANISMS: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";

/// A SASL mechanism with credentials. All connections of a client share it, and with it the salted password or the
/// token.
#[derive(Debug)]
pub(crate) struct Login {
    mechanism: String,
    mechanism_key: String,
    credentials: Credentials,
    /// The advice after a rejection.
    remedy: String,
}

#[derive(Debug)]
enum Credentials {
    Plain { user: String, password: Secret },
    Scram(ScramPassword),
    OAuthBearer(Box<TokenSource>, Extensions),
}

/// The names of the settings for a login, which differ between tools and nodes. Errors contain them.
#[derive(Clone, Copy, Debug)]
pub struct LoginKeys<'a> {
    /// Such as `sasl.mechanism`.
    pub mechanism: &'a str,
    /// Such as `sasl.jaas.config`.
    pub jaas: &'a str,
}

impl LoginKeys<'static> {
    /// The names in the settings of a tool.
    pub const OF_CLIENT: Self = LoginKeys { mechanism: SASL_MECHANISM.name, jaas: SASL_JAAS_CONFIG.name };
}

impl Login {
    /// Reads the credentials. `from_file` has the modules of a JAAS file, which apply if the JAAS setting is absent.
    pub(super) fn new(keys: LoginKeys<'_>, settings: Lookup<'_>, from_file: &[LoginModule]) -> Result<Login, String> {
        let LoginKeys { mechanism: mechanism_key, jaas: jaas_key } = keys;
        let mechanism = settings(mechanism_key).unwrap_or("GSSAPI");
        let class = module_class(mechanism).ok_or_else(|| {
            let origin = if settings(mechanism_key).is_some() { "" } else { ", the default," };
            format!("the SASL mechanism {mechanism}{origin} is not supported: set {mechanism_key} to {MECHANISMS}")
        })?;

        let module = match settings(jaas_key) {
            Some(line) => Some(LoginModule::parse(line).map_err(|error| format!("{jaas_key} is invalid: {error}"))?),
            None => from_file.iter().find(|module| module.class == class).cloned(),
        };

        let (credentials, remedy) = if mechanism == "OAUTHBEARER" {
            let source = Box::new(TokenSource::new(settings, module.as_ref())?);
            let remedy =
                "Check the expiry, the issuer, the audience and the groups of the token. The broker logs the cause"
                    .to_owned();
            (Credentials::OAuthBearer(source, extensions(module.as_ref(), jaas_key)?), remedy)
        } else {
            let credentials = module.and_then(|module| with_password(mechanism, &module)).ok_or_else(|| {
                format!(
                    "{mechanism} needs a user: set {jaas_key}={class} required username=\"NAME\" password=\"PASSWORD\";"
                )
            })?;
            (credentials, format!("Check the username and the password in {jaas_key}"))
        };

        Ok(Login { mechanism: mechanism.to_owned(), mechanism_key: mechanism_key.to_owned(), credentials, remedy })
    }

    /// A password uses `scram`, or else PLAIN.
    pub(super) fn of_proof(proof: Proof, scram: Option<ScramMechanism>) -> Login {
        let (mechanism, credentials) = match (proof, scram) {
            (Proof::Password(user, password), None) => ("PLAIN", Credentials::Plain { user, password }),
            (Proof::Password(user, password), Some(scram)) => {
                (scram.name(), Credentials::Scram(ScramPassword::new(scram, &user, password, false)))
            }
            (Proof::Token(token), _) => {
                ("OAUTHBEARER", Credentials::OAuthBearer(Box::new(TokenSource::Fixed(token)), Extensions::default()))
            }
        };

        let remedy = "Check the name and the password, or the token".to_owned();
        Login { mechanism: mechanism.to_owned(), mechanism_key: SASL_MECHANISM.name.to_owned(), credentials, remedy }
    }

    pub(super) async fn proof(&self) -> Result<Proof, ClientError> {
        Ok(match &self.credentials {
            Credentials::Plain { user, password } => Proof::Password(user.clone(), password.clone()),
            Credentials::Scram(password) => password.proof(),
            Credentials::OAuthBearer(source, _) => Proof::Token(source.token().await?),
        })
    }

    pub(super) fn scram_user(&self) -> Option<&str> {
        let Credentials::Scram(password) = &self.credentials else { return None };
        Some(password.user())
    }

    pub(crate) fn mechanism(&self) -> &str {
        &self.mechanism
    }

    pub(crate) fn mechanism_key(&self) -> &str {
        &self.mechanism_key
    }

    pub(crate) fn remedy(&self) -> &str {
        &self.remedy
    }

    /// Returns a new exchange with its first message.
    pub(crate) async fn start(&self) -> Result<(Exchange<'_>, Secret), ClientError> {
        Ok(match &self.credentials {
            Credentials::Plain { user, password } => Exchange::plain(user, password),
            Credentials::Scram(password) => Exchange::scram(password, random()),
            Credentials::OAuthBearer(source, extensions) => Exchange::oauth_bearer(&source.token().await?, extensions),
        })
    }
}

/// Returns the class of Kafka's login module for a supported mechanism.
fn module_class(mechanism: &str) -> Option<&'static str> {
    match mechanism {
        "PLAIN" => Some("org.apache.kafka.common.security.plain.PlainLoginModule"),
        "OAUTHBEARER" => Some("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"),
        other => ScramMechanism::from_name(other).map(|_| "org.apache.kafka.common.security.scram.ScramLoginModule"),
    }
}

fn with_password(mechanism: &str, module: &LoginModule) -> Option<Credentials> {
    let user = module.text("username")?;
    let password = module.option("password")?.clone();
    let is_token = module.text("tokenauth").is_some_and(|text| text.eq_ignore_ascii_case("true"));
    Some(match ScramMechanism::from_name(mechanism) {
        Some(mechanism) => Credentials::Scram(ScramPassword::new(mechanism, user, password, is_token)),
        None => Credentials::Plain { user: user.to_owned(), password },
    })
}

/// Reads the options `extension_NAME`.
fn extensions(module: Option<&LoginModule>, jaas_key: &str) -> Result<Extensions, String> {
    let mut extensions = Extensions::default();
    for (key, value) in module.into_iter().flat_map(LoginModule::options) {
        let Some(name) = key.strip_prefix("extension_") else { continue };
        if !extensions.add(name, value.expose()) {
            return Err(format!(
                "{jaas_key} has the invalid extension {key}: use letters in names and ASCII in values"
            ));
        }
    }
    Ok(extensions)
}

fn random() -> [u8; 24] {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).expect("the operating system provides random numbers");
    bytes
}

#[cfg(test)]
mod tests {
    use config::Properties;

    use super::*;

    fn login(text: &str) -> Result<Login, String> {
        let properties = Properties::parse(text).unwrap();
        Login::new(LoginKeys::OF_CLIENT, &|key| properties.get(key), &[])
    }

    #[test]
    fn an_error_names_the_missing_setting() {
        assert!(
            login("").unwrap_err().contains("GSSAPI, the default, is not supported: set sasl.mechanism to PLAIN, ")
        );
        assert!(login("sasl.mechanism=PLAIN").unwrap_err().contains("set sasl.jaas.config=org.apache.kafka."));
        assert!(login("sasl.mechanism=OAUTHBEARER").unwrap_err().contains("sasl.oauthbearer.token.endpoint.url"));
    }

    #[test]
    fn no_password_appears_in_an_error_or_in_debug_output() {
        for mechanism in ["PLAIN", "SCRAM-SHA-512", "OAUTHBEARER"] {
            let text = format!(
                "sasl.mechanism={mechanism}\nsasl.oauthbearer.token.endpoint.url=http://h/\n\
                 sasl.jaas.config=M required username=a password=hunter2 clientId=a clientSecret=hunter2"
            );
            assert!(!login(&text).unwrap_err().contains("hunter2"));
            assert!(!format!("{:?}", login(&format!("{text};")).unwrap()).contains("hunter2"));
        }
    }
}
