//! The settings table, generated from `schemas/settings.tsv`.

use std::borrow::Cow;

/// The kind of resource to which a setting belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// A node: its properties file or dynamic settings.
    Broker,
    /// A topic.
    Topic,
    /// A consumer, share or streams group.
    Group,
    /// A client metrics subscription.
    ClientMetrics,
    /// A quota for a user or a client id.
    Quota,
}

/// The type of a value, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean,
    /// Text.
    String,
    /// 32 bits.
    Int,
    /// 16 bits.
    Short,
    /// 64 bits.
    Long,
    /// A 64-bit floating-point number.
    Double,
    /// Strings separated by commas.
    List,
    /// The name of a Java class.
    Class,
    /// Text that is never shown.
    Password,
}

impl Kind {
    /// Kafka's number in DescribeConfigs responses from version 3 on.
    pub fn code(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }
}

/// The default value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// The setting is required.
    Required,
    /// No value. Often another setting applies then.
    Null,
    /// This value.
    Value(&'static str),
}

impl Preset {
    /// The default as text, if there is one.
    pub fn value(self) -> Option<&'static str> {
        match self {
            Preset::Value(value) => Some(value),
            Preset::Required | Preset::Null => None,
        }
    }
}

/// The valid values of a setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bounds {
    /// All values of the type.
    Any,
    /// All values except the empty one.
    NonEmpty,
    /// Numbers from `min` to `max`, inclusive.
    Range {
        /// The minimum, as text.
        min: Option<&'static str>,
        /// The maximum, as text.
        max: Option<&'static str>,
    },
    /// 1 to 9, or -1 for the codec's default.
    GzipLevel,
    /// One of these strings; each element of a list.
    OneOf(&'static [&'static str]),
    /// One of these strings in any case; each element of a list.
    OneOfIgnoringCase(&'static [&'static str]),
    /// `*`, or `partition:broker` pairs.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
    /// The [steps of a back-off](crate::backoff_steps_ms). Their type is a string, because a list loses repetitions.
    Backoff,
}

/// The importance in Kafka's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// Should be set deliberately.
    High,
    /// Useful to know.
    Medium,
    /// Rarely changed.
    Low,
}

/// How a setting can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Only in the properties file.
    ReadOnly,
    /// At runtime, for one broker.
    PerBroker,
    /// At runtime, for one broker or as the default of all brokers.
    ClusterWide,
    /// At runtime, for each topic, group or other resource.
    PerTopic,
}

/// Whether Yeoul follows a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// It does.
    Supported,
    /// Not yet: the setting belongs to a feature that Yeoul lacks, such as Kerberos.
    Missing,
    /// Never: the setting concerns Java, or tunes a mechanism of Apache Kafka.
    Needless,
}

/// A row of the table.
#[derive(Debug, PartialEq)]
pub struct Setting {
    /// The kind of resource to which the setting belongs.
    pub scope: Scope,
    /// Kafka's key.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default value.
    pub default: Preset,
    /// The valid values.
    pub bounds: Bounds,
    /// Kafka's importance.
    pub importance: Importance,
    /// How the setting can change.
    pub update: Update,
    /// The broker settings from which a topic setting gets its default, in order of precedence.
    pub synonyms: &'static [&'static str],
    /// Whether Kafka omits the setting from its documentation and from DescribeConfigs.
    pub internal: bool,
    /// Whether Yeoul follows the setting.
    pub support: Support,
    doc: &'static str,
}

include!(concat!(env!("OUT_DIR"), "/settings.rs"));

impl Setting {
    /// Whether the setting has its effect in Yeoul.
    pub fn is_supported(&self) -> bool {
        self.support == Support::Supported
    }

    /// The description. For unsupported settings it says that Yeoul ignores them.
    pub fn doc(&self) -> Cow<'static, str> {
        if self.is_supported() {
            Cow::Borrowed(self.doc)
        } else {
            Cow::Owned(format!("{} Yeoul ignores this setting.", self.doc))
        }
    }

    /// The description alone.
    pub(crate) fn summary(&self) -> &'static str {
        self.doc
    }

    /// Whether Apache Kafka lacks the setting, and so rejects it for a topic.
    pub fn is_extension(&self) -> bool {
        self.name.starts_with("yeoul.") || self.name.starts_with("confluent.")
    }

    /// Whether the brokers keep their own state in the setting.
    /// See `docs/internals/decisions/operations.md#yeouls-own-topic-settings`.
    pub fn is_state(&self) -> bool {
        use crate::keys::topic;

        let names = [
            topic::YEOUL_COMPACTION_LAG_LOWEST_MS.name,
            topic::YEOUL_GET_EXPIRED_MS.name,
            topic::YEOUL_GROWTH_COMPACTED_MS.name,
            topic::YEOUL_GROWTH_ENDS.name,
            topic::YEOUL_GROWTH_STEPS.name,
            topic::YEOUL_REGISTRY_HIGHEST_ID.name,
            topic::YEOUL_RESTORE_ORIGINS.name,
        ];
        names.contains(&self.name)
    }

    /// Whether the value is hidden in responses and logs.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }
}

/// The settings of a scope, sorted by name.
pub fn settings(scope: Scope) -> &'static [Setting] {
    match scope {
        Scope::Broker => BROKER,
        Scope::Topic => TOPIC,
        Scope::Group => GROUP,
        Scope::ClientMetrics => CLIENT_METRICS,
        Scope::Quota => QUOTA_USER_CLIENT,
    }
}

/// The row of a key, if the key is known.
pub fn setting(scope: Scope, name: &str) -> Option<&'static Setting> {
    let rows = settings(scope);
    rows.binary_search_by(|row| row.name.cmp(name)).ok().map(|at| &rows[at])
}

/// The known key that is closest to `name`, if the difference is small enough for a typing error.
pub fn nearest(scope: Scope, name: &str) -> Option<&'static str> {
    closest(name, settings(scope).iter().map(|row| row.name))
}

/// The name that is closest to `written`, if the difference is small enough for a typing error.
pub fn closest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let distance_max = 1 + written.len() / 6;
    // The lengths exclude most names, and they bound the work for a very long text.
    let near = names.into_iter().filter(|name| name.len().abs_diff(written.len()) <= distance_max);
    let distances = near.map(|name| (strsim::osa_distance(name, written), name));
    distances.min().filter(|(distance, _)| *distance <= distance_max).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCOPES: [Scope; 5] = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics, Scope::Quota];

    #[test]
    fn every_row_is_found_by_its_name() {
        for scope in SCOPES {
            for row in settings(scope) {
                assert_eq!(setting(scope, row.name), Some(row));
            }
        }
        assert_eq!(settings(Scope::Broker).len(), 421);
        assert_eq!(settings(Scope::Topic).len(), 72);
    }

    #[test]
    fn every_default_is_valid() {
        for row in SCOPES.into_iter().flat_map(settings) {
            if let Some(value) = row.default.value() {
                assert!(crate::value::parse(row, value).is_ok(), "{} = {value}", row.name);
            }
        }
    }

    #[test]
    fn every_row_has_a_description() {
        for row in SCOPES.into_iter().flat_map(settings) {
            assert!(row.doc.ends_with('.'), "{}", row.name);
        }
    }

    #[test]
    fn a_misspelled_key_finds_the_closest_key() {
        assert_eq!(nearest(Scope::Broker, "num.partition"), Some("num.partitions"));
        assert_eq!(nearest(Scope::Broker, "advertised.listener"), Some("advertised.listeners"));
        assert_eq!(nearest(Scope::Topic, "retention.mss"), Some("retention.ms"));
        assert_eq!(nearest(Scope::Broker, "my.own.plugin.setting"), None);
    }
}
