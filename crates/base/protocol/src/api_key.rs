//! The API keys of the protocol and their properties.

use std::fmt;

include!(concat!(env!("OUT_DIR"), "/api_keys.rs"));

/// An API key.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ApiKey(pub i16);

/// Versions from `min` to `max`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The first version.
    pub min: i16,
    /// The last version.
    pub max: i16,
}

impl VersionRange {
    /// Whether the range contains this version.
    pub fn contains(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Returns the versions in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = i16> + use<> {
        self.min..=self.max
    }
}

/// The types of listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// A broker listener.
    Broker,
    /// A controller listener.
    Controller,
}

struct Facts {
    key: i16,
    name: &'static str,
    versions: VersionRange,
    flexible_from: Option<i16>,
    unstable: bool,
    broker: bool,
    controller: bool,
    forwardable: bool,
}

impl ApiKey {
    /// Returns all API keys of Kafka 4.4 in ascending order, including retired ones.
    pub fn all() -> impl DoubleEndedIterator<Item = ApiKey> {
        FACTS.iter().map(|facts| ApiKey(facts.key)).filter(|key| !key.is_private())
    }

    /// Whether the key is in the range of Yeoul's own APIs, far above the keys of Apache Kafka and of its
    /// distributions.
    pub const fn is_private(self) -> bool {
        self.0 >= 29_000
    }

    /// Returns the keys of Yeoul's own APIs in ascending order.
    pub fn private() -> impl Iterator<Item = ApiKey> {
        FACTS.iter().map(|facts| ApiKey(facts.key)).filter(|key| key.is_private())
    }

    /// Whether the key is in the range of `schemas/reports.txt`: the findings for Yeoul's commands.
    pub const fn is_report(self) -> bool {
        matches!(self.0, 29_200..29_300)
    }

    /// Whether the key is in the range of `schemas/nodes.txt`: the requests that only Yeoul's nodes may send.
    pub const fn is_between_nodes(self) -> bool {
        matches!(self.0, 29_300..29_400)
    }

    /// Returns Kafka's name, for example `OffsetForLeaderEpoch`, or `Unknown` if Kafka 4.4 does not have this key.
    pub fn name(self) -> &'static str {
        self.facts().map_or("Unknown", |facts| facts.name)
    }

    /// Returns the versions of Kafka 4.4. `None` for an unknown or retired key.
    ///
    /// Brokers still advertise version 0 of Produce, because old versions of librdkafka require it.
    pub fn versions(self) -> Option<VersionRange> {
        self.facts().map(|facts| facts.versions).filter(|versions| versions.max >= 0)
    }

    /// Returns the first version with compact lengths and tagged fields, if there is one.
    pub fn flexible_from(self) -> Option<i16> {
        self.facts().and_then(|facts| facts.flexible_from)
    }

    /// Whether this version has compact lengths and tagged fields.
    pub fn is_flexible(self, version: i16) -> bool {
        self.flexible_from().is_some_and(|from| version >= from)
    }

    /// Whether the newest version may still change. Brokers do not advertise such a version by default.
    pub fn is_latest_version_unstable(self) -> bool {
        self.facts().is_some_and(|facts| facts.unstable)
    }

    /// Whether listeners of this type serve the API.
    pub fn is_served_on(self, listener: Listener) -> bool {
        self.facts().is_some_and(|facts| match listener {
            Listener::Broker => facts.broker,
            Listener::Controller => facts.controller,
        })
    }

    /// Whether a broker forwards the request to the controller (KIP-590).
    pub fn is_forwardable(self) -> bool {
        self.facts().is_some_and(|facts| facts.forwardable)
    }

    // Kafka's keys have no gaps, so such a key is also its index in the table.
    fn facts(self) -> Option<&'static Facts> {
        let indexed =
            usize::try_from(self.0).ok().and_then(|index| FACTS.get(index)).filter(|facts| facts.key == self.0);
        indexed.or_else(|| FACTS.iter().rfind(|facts| facts.key == self.0))
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.facts() {
            Some(facts) => f.pad(facts.name),
            None => write!(f, "Unknown({})", self.0),
        }
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}({})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_its_index_in_the_table() {
        assert_eq!(ApiKey::all().count(), 95);
        for (index, key) in ApiKey::all().enumerate() {
            assert_eq!(usize::try_from(key.0), Ok(index));
        }
    }

    #[test]
    fn a_retired_or_unknown_key_has_no_versions() {
        for key in [ApiKey::LEADER_AND_ISR, ApiKey::CONTROLLED_SHUTDOWN, ApiKey(95), ApiKey(-1), ApiKey(i16::MAX)] {
            assert_eq!(key.versions(), None, "{key}");
        }
    }

    #[test]
    fn the_totals_are_those_of_kafka_4_4() {
        let on = |listener| ApiKey::all().filter(|key| key.is_served_on(listener)).count();
        assert_eq!((on(Listener::Broker), on(Listener::Controller)), (79, 42));
        let pairs = ApiKey::all().filter_map(ApiKey::versions).map(|range| range.iter().count()).sum::<usize>();
        assert_eq!(pairs, 309);
    }
}
