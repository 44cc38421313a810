//! Settings of groups (KIP-848, KIP-932, KIP-1071).

use crate::BrokerConfig;
use crate::layers::{Layers, Overrides};
use crate::setting::{Scope, Setting, setting, settings};
use crate::value::{Value, parse};

/// Checks each setting of a group, also against the limits of the broker.
/// Errors are Kafka's messages for INVALID_CONFIG.
pub fn validate_group_configs(broker: &BrokerConfig, overrides: &Overrides) -> Result<(), String> {
    if let Some(name) = overrides.keys().find(|name| setting(Scope::Group, name).is_none()) {
        return Err(format!("Unknown group config name: {name}"));
    }

    let group = Group { layers: broker.values(), overrides };
    for row in settings(Scope::Group) {
        if let Some(text) = overrides.get(row.name) {
            parse(row, text)?;
        }
    }
    for row in settings(Scope::Group) {
        group.check_bounds(row).map_err(OutOfBounds::for_client)?;
    }
    for kind in ["consumer", "share", "streams"] {
        group.check_session(kind)?;
    }
    Ok(())
}

/// Returns the names of the broker's settings that limit a setting of a group.
pub fn group_bounds(name: &str) -> Vec<String> {
    let names = ["min", "max"].into_iter().filter_map(|side| bound_name(name, side));
    names.filter(|bound| setting(Scope::Broker, bound).is_some()).collect()
}

fn bound_name(name: &str, side: &str) -> Option<String> {
    let (kind, rest) = name.split_once('.')?;
    Some(format!("group.{kind}.{side}.{}", rest.trim_start_matches("num.")))
}

/// A rule that distributes partitions among the members of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Gives all members the same number of partitions, and moves as few as possible.
    Uniform,
    /// Splits each topic into ranges, so that a member reads the same partition numbers of topics with equal sizes.
    Range,
}

impl Assignor {
    /// The name that clients request with `group.remote.assignor`.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Reads an entry of `group.consumer.assignors`: a name, or the name of Kafka's class.
    pub(crate) fn parse(entry: &str) -> Option<Assignor> {
        match entry {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(Assignor::Uniform),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(Assignor::Range),
            _ => None,
        }
    }
}

/// The directions in which a group with members can change its protocol. An empty group can always change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Neither direction. Classic members cannot join a consumer group.
    Disabled,
    /// From classic to consumer.
    Upgrade,
    /// From consumer to classic.
    Downgrade,
    /// Both directions.
    Bidirectional,
}

impl MigrationPolicy {
    /// Reads a valid value of the setting, in any case.
    pub(crate) fn parse(text: &str) -> MigrationPolicy {
        match text.trim().to_ascii_lowercase().as_str() {
            "disabled" => MigrationPolicy::Disabled,
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            _ => MigrationPolicy::Bidirectional,
        }
    }

    /// Whether a classic group can become a consumer group.
    pub fn allows_upgrade(self) -> bool {
        matches!(self, MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional)
    }

    /// Whether a consumer group can become a classic group.
    pub fn allows_downgrade(self) -> bool {
        matches!(self, MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional)
    }
}

/// Checks the broker's defaults for groups against the broker's limits.
pub(crate) fn check_defaults(layers: &Layers) -> Result<(), String> {
    let none = Overrides::new();
    let group = Group { layers, overrides: &none };
    for row in settings(Scope::Group) {
        group.check_bounds(row).map_err(OutOfBounds::for_operator)?;
    }
    Ok(())
}

struct Group<'a> {
    layers: &'a Layers,
    overrides: &'a Overrides,
}

impl Group<'_> {
    /// The effective value of a numeric setting.
    fn number(&self, row: &Setting) -> Option<i64> {
        let own = self.overrides.get(row.name).and_then(|text| parse(row, text).ok());
        match own {
            Some(Value::Number(number)) => Some(number),
            Some(_) => None,
            None => self.number_of_broker(&format!("group.{}", row.name)),
        }
    }

    /// The names of the broker's defaults and limits derive from the name of the group's setting.
    /// Not every setting has them.
    fn number_of_broker(&self, name: &str) -> Option<i64> {
        match parse(setting(Scope::Broker, name)?, self.layers.lookup(name)?) {
            Ok(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    fn check_bounds(&self, row: &'static Setting) -> Result<(), OutOfBounds> {
        let Some(number) = self.number(row) else { return Ok(()) };
        let least = self.bound(row.name, "min");
        let most = self.bound(row.name, "max");
        let too_small = least.as_ref().is_some_and(|(_, least)| number < *least);
        let too_large = most.as_ref().is_some_and(|(_, most)| number > *most);
        if too_small || too_large { Err(OutOfBounds { name: row.name, too_small, least, most }) } else { Ok(()) }
    }

    /// The broker setting that limits a group setting, and its value.
    fn bound(&self, name: &str, side: &str) -> Option<(String, i64)> {
        let bound = bound_name(name, side)?;
        let value = self.number_of_broker(&bound)?;
        Some((bound, value))
    }

    fn check_session(&self, kind: &str) -> Result<(), String> {
        let named = |rest: &str| setting(Scope::Group, &format!("{kind}.{rest}"));
        let (Some(session), Some(heartbeat)) = (named("session.timeout.ms"), named("heartbeat.interval.ms")) else {
            return Ok(());
        };
        match (self.number(session), self.number(heartbeat)) {
            (Some(timeout), Some(interval)) if timeout <= interval => {
                Err(format!("{} must be greater than {}", session.name, heartbeat.name))
            }
            _ => Ok(()),
        }
    }
}

/// A value outside the broker's limits. Kafka describes it differently to a client and when a broker starts.
struct OutOfBounds {
    name: &'static str,
    too_small: bool,
    least: Option<(String, i64)>,
    most: Option<(String, i64)>,
}

impl OutOfBounds {
    /// The message for a client that changes the setting of a group.
    fn for_client(self) -> String {
        let limits = match (self.least, self.most) {
            (Some((_, least)), Some((_, most))) => format!("in the range {least} to {most} inclusive."),
            (Some((_, least)), None) => format!("greater than or equal to {least}"),
            (None, most) => format!("less than or equal to {}", most.map_or(i64::MAX, |(_, most)| most)),
        };
        format!("{} must be {limits}", self.name)
    }

    /// The message for an operator who sets the default in the broker's file.
    fn for_operator(self) -> String {
        let (side, bound) = if self.too_small { ("greater", self.least) } else { ("less", self.most) };
        format!(
            "group.{} must be {side} than or equal to {}",
            self.name,
            bound.map_or_else(String::new, |(name, _)| name)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(extra: &[(&str, &str)], pairs: &[(&str, &str)]) -> String {
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        for (key, value) in extra.iter() {
            properties.set(*key, *value);
        }
        let (broker, _) = BrokerConfig::new(&properties).expect("the settings are valid");
        let overrides = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        validate_group_configs(&broker, &overrides).err().unwrap_or_default()
    }

    #[test]
    fn invalid_settings_are_rejected_with_apache_kafkas_messages() {
        let range =
            |name: &str, least: i64, most: i64| format!("{name} must be in the range {least} to {most} inclusive.");
        let duration = "Invalid value by_duration:-PT1H for configuration share.auto.offset.reset: Invalid value \
                        `by_duration:-PT1H` for configuration share.auto.offset.reset. The value must be either 'earliest', \
                        'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.";
        let recorded = [
            ("consumer.session.timeout.ms", "5", range("consumer.session.timeout.ms", 45_000, 60_000)),
            ("consumer.session.timeout.ms", "500000", range("consumer.session.timeout.ms", 45_000, 60_000)),
            ("consumer.heartbeat.interval.ms", "99000", range("consumer.heartbeat.interval.ms", 5000, 15_000)),
            ("share.partition.max.record.locks", "100000", range("share.partition.max.record.locks", 100, 4000)),
            ("share.record.lock.duration.ms", "1000", range("share.record.lock.duration.ms", 15_000, 60_000)),
            ("share.delivery.count.limit", "11", range("share.delivery.count.limit", 2, 10)),
            (
                "streams.num.standby.replicas",
                "3",
                "streams.num.standby.replicas must be less than or equal to 2".to_owned(),
            ),
            ("streams.assignment.interval.ms", "999999", range("streams.assignment.interval.ms", 0, 15_000)),
            ("foo", "1", "Unknown group config name: foo".to_owned()),
            ("share.auto.offset.reset", "by_duration:-PT1H", duration.to_owned()),
            ("consumer.session.timeout.ms", "50000", String::new()),
            ("streams.initial.rebalance.delay.ms", "999999", String::new()),
            ("share.auto.offset.reset", "by_duration:PT1H", String::new()),
        ];
        for (name, value, message) in recorded {
            assert_eq!(error(&[], &[(name, value)]), message, "{name}={value}");
        }
    }

    #[test]
    fn the_defaults_for_groups_are_checked_against_the_limits() {
        let check = |name: &str, value: &str| {
            let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
            properties.set(name, value);
            BrokerConfig::new(&properties).map(drop).map_err(|errors| errors[0].message.clone())
        };
        assert_eq!(
            check("group.share.session.timeout.ms", "5"),
            Err("group.share.session.timeout.ms must be greater than or equal to group.share.min.session.timeout.ms"
                .into())
        );
        assert_eq!(check("group.share.session.timeout.ms", "50000"), Ok(()));
    }

    #[test]
    fn the_session_timeout_must_be_greater_than_the_heartbeat_interval() {
        let file = [("group.consumer.min.session.timeout.ms", "1000")];
        let pairs = [("consumer.heartbeat.interval.ms", "15000"), ("consumer.session.timeout.ms", "15000")];
        assert_eq!(
            error(&file, &pairs),
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms"
        );
    }
}
