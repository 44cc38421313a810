//! The types and names of entities that have configs. Pure.

use crate::terminal::failure::Failure;

/// A type of entity that has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityType {
    Topics,
    Clients,
    Users,
    Brokers,
    Ips,
    ClientMetrics,
    Groups,
    BrokerLoggers,
}

impl EntityType {
    const ALL: [EntityType; 8] = [
        EntityType::BrokerLoggers,
        EntityType::Topics,
        EntityType::Clients,
        EntityType::Users,
        EntityType::Brokers,
        EntityType::Ips,
        EntityType::ClientMetrics,
        EntityType::Groups,
    ];

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            EntityType::Topics => "topics",
            EntityType::Clients => "clients",
            EntityType::Users => "users",
            EntityType::Brokers => "brokers",
            EntityType::Ips => "ips",
            EntityType::ClientMetrics => "client-metrics",
            EntityType::Groups => "groups",
            EntityType::BrokerLoggers => "broker-loggers",
        }
    }

    /// Returns the singular of the name.
    pub fn singular(self) -> &'static str {
        self.name().trim_end_matches('s')
    }

    /// Finds the type by its name, or returns Kafka's error.
    pub fn parse(name: &str) -> Result<EntityType, Failure> {
        EntityType::ALL.into_iter().find(|known| known.name() == name).ok_or_else(|| {
            let known = EntityType::ALL.map(EntityType::name).join(", ");
            Failure::Usage(format!(
                "Invalid entity type {name}, the entity type must be one of {known} with a --bootstrap-server or \
                 --bootstrap-controller argument"
            ))
        })
    }

    /// Returns whether the type has a default entity.
    pub fn has_defaults(self) -> bool {
        self == EntityType::Brokers || self.has_quotas()
    }

    /// Returns whether the configs of this type are quotas.
    pub fn has_quotas(self) -> bool {
        matches!(self, EntityType::Clients | EntityType::Users | EntityType::Ips)
    }

    /// Returns whether the entity name is a broker ID.
    pub fn has_broker_id(self) -> bool {
        matches!(self, EntityType::Brokers | EntityType::BrokerLoggers)
    }
}

/// The name of an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// The default entity, whose configs apply to all entities of the type.
    Default,
    /// A single entity.
    Named(String),
}

impl Name {
    /// Parses a name. The empty name is the default entity.
    pub fn of(name: &str) -> Name {
        match name {
            "" => Name::Default,
            name => Name::Named(name.to_owned()),
        }
    }

    /// Returns the name, or `None` for the default entity.
    pub fn named(&self) -> Option<&str> {
        match self {
            Name::Default => None,
            Name::Named(name) => Some(name),
        }
    }
}

/// An entity with quotas: a user, a client, a client of a user, or an IP address.
/// `None` means all entities of the type.
pub type ClientEntity = Vec<(EntityType, Option<Name>)>;
