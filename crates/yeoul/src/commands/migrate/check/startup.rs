//! The server's own verdict on the properties of a node.

use config::{BrokerConfig, ConfigError, Properties};
use server::{Secrets, security_errors};

/// The result of the checks that `yeoul server` makes before it opens the log directories.
#[derive(Debug)]
pub struct Startup {
    pub setting_errors: Vec<ConfigError>,
    pub security_errors: Vec<ConfigError>,
    /// The configuration without the invalid settings. None if it needs them.
    pub config: Option<BrokerConfig>,
}

impl Startup {
    /// Reads files only with [`Secrets::Readable`].
    pub fn of(properties: &Properties, secrets: Secrets) -> Startup {
        let config = usable_config(properties);
        let errors_of = |properties| BrokerConfig::new(properties).err().unwrap_or_default();
        let first = errors_of(properties);
        // The server finds a missing store only after the other settings are valid.
        let mut later = config.as_ref().map(|config| errors_of(&config.values().file)).unwrap_or_default();
        later.retain(|error| first.iter().all(|known| known.message != error.message));
        Startup {
            setting_errors: [first, later].concat(),
            security_errors: config.iter().flat_map(|config| security_errors(config, secrets)).collect(),
            config,
        }
    }
}

/// Leaves out invalid settings, so that they do not hide the problems of the listeners.
pub fn usable_config(properties: &Properties) -> Option<BrokerConfig> {
    let mut usable = properties.clone();
    // The server checks single values first, and then their combinations.
    for _ in 0..3 {
        let errors = match BrokerConfig::of_stopped_node(&usable) {
            Ok((config, _)) => return Some(config),
            Err(errors) => errors,
        };
        let invalid: Vec<&str> = errors.iter().filter_map(|error| named_key(&usable, &error.message)).collect();
        usable = usable.iter().filter(|(key, _)| !invalid.contains(key)).collect();
    }
    None
}

/// Returns the first word of a message that is a key of the properties.
pub fn named_key<'a>(properties: &Properties, message: &'a str) -> Option<&'a str> {
    let words = message.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter));
    words.map(|word| word.trim_matches('.')).find(|word| properties.get(word).is_some())
}
