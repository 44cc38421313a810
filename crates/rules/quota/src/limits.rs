//! The configured quotas, and their precedence.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The resource that a quota of a user or a client id limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Bytes of Produce requests per second.
    Produce,
    /// Bytes of fetched records per second.
    Fetch,
    /// Processing time, in percent of a thread.
    Request,
    /// Created and deleted partitions per second.
    ControllerMutation,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Kind; 4] = [Kind::Produce, Kind::Fetch, Kind::Request, Kind::ControllerMutation];

    /// Returns the key in AlterClientQuotas.
    pub fn key(self) -> &'static str {
        match self {
            Kind::Produce => "producer_byte_rate",
            Kind::Fetch => "consumer_byte_rate",
            Kind::Request => "request_percentage",
            Kind::ControllerMutation => "controller_mutation_rate",
        }
    }

    /// Returns the kind with this key.
    pub fn from_key(key: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.key() == key)
    }
}

/// The user or the client id of an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name<'a> {
    /// Only this name.
    Exact(&'a str),
    /// The default for names that have no quota. Each name has a separate rate.
    Default,
    /// The entity has no such part. All names share a rate.
    Absent,
}

/// The clients for which an operator sets a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entity<'a> {
    /// The name of the principal, without `User:`.
    pub user: Name<'a>,
    /// The client id.
    pub client_id: Name<'a>,
}

/// The clients that share a rate. `None` stands for all users or all client ids.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The limited resource.
    pub kind: Kind,
    /// The name of the principal.
    pub user: Option<Arc<str>>,
    /// The client id.
    pub client_id: Option<Arc<str>>,
}

/// The quota that applies to a client.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    /// The clients that share the quota.
    pub owner: Owner,
    /// The limit, in the unit of the [`Kind`].
    pub limit: f64,
}

/// Values by the [`Name`] of an entity's part.
#[derive(Debug, Default)]
struct ByName<T> {
    exact: BTreeMap<Box<str>, T>,
    default: T,
    absent: T,
}

impl<T: Default> ByName<T> {
    fn entry(&mut self, name: Name<'_>) -> &mut T {
        match name {
            Name::Exact(name) => self.exact.entry(name.into()).or_default(),
            Name::Default => &mut self.default,
            Name::Absent => &mut self.absent,
        }
    }

    /// Returns the values for a name in the order of precedence, each with whether the name has a separate rate.
    ///
    /// As in Kafka, an empty name does not match the default.
    fn candidates(&self, name: &str) -> impl Iterator<Item = (&T, bool)> {
        let separate = self.exact.get(name).into_iter().chain((!name.is_empty()).then_some(&self.default));
        separate.map(|value| (value, true)).chain([(&self.absent, false)])
    }
}

/// All quotas of a cluster.
#[derive(Debug, Default)]
pub struct Limits {
    /// By kind, user and client id.
    clients: [ByName<ByName<Option<f64>>>; Kind::ALL.len()],
    has_client_quotas: bool,
    /// `None` is the default for all addresses.
    connection_rates: BTreeMap<Option<IpAddr>, f64>,
}

impl Limits {
    /// Sets a quota of a user, a client id, or both.
    pub fn set(&mut self, entity: Entity<'_>, kind: Kind, limit: f64) {
        *self.clients[kind as usize].entry(entity.user).entry(entity.client_id) = Some(limit);
        self.has_client_quotas = true;
    }

    /// Sets the new connections per second of an address. `None` sets the default.
    pub fn set_connection_rate(&mut self, address: Option<IpAddr>, limit: f64) {
        self.connection_rates.insert(address, limit);
    }

    /// Whether any user or client id has a quota.
    pub fn has_client_quotas(&self) -> bool {
        self.has_client_quotas
    }

    /// Returns the quota of a client. The user takes precedence over the default user, and that over no user. Client
    /// ids follow the same order within each of the three.
    pub fn of_client(&self, kind: Kind, user: &str, client_id: &Arc<str>) -> Option<Quota> {
        self.clients[kind as usize].candidates(user).find_map(|(of_user, has_user)| {
            let (limit, has_id) =
                of_user.candidates(client_id).find_map(|(limit, has_id)| Some(((*limit)?, has_id)))?;
            let user = has_user.then(|| user.into());
            let client_id = has_id.then(|| Arc::clone(client_id));
            Some(Quota { owner: Owner { kind, user, client_id }, limit })
        })
    }

    /// Returns the new connections per second that an address may open.
    pub fn connection_rate(&self, address: IpAddr) -> Option<f64> {
        self.connection_rates.get(&Some(address)).or_else(|| self.connection_rates.get(&None)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::Name::{Absent, Default, Exact};
    use super::*;

    /// Kafka's documented order, with whether the user and the client id have a separate rate.
    const PRECEDENCE: [(Name<'_>, Name<'_>, bool, bool); 8] = [
        (Exact("ann"), Exact("app"), true, true),
        (Exact("ann"), Default, true, true),
        (Exact("ann"), Absent, true, false),
        (Default, Exact("app"), true, true),
        (Default, Default, true, true),
        (Default, Absent, true, false),
        (Absent, Exact("app"), false, true),
        (Absent, Default, false, true),
    ];

    #[test]
    fn the_most_specific_entity_of_any_combination_decides_the_limit_and_the_sharing() {
        for combination in 0..1_u32 << PRECEDENCE.len() {
            let mut limits = Limits::default();
            limits.set(Entity { user: Exact("bob"), client_id: Absent }, Kind::Fetch, 99.0);
            for (level, (user, client_id, ..)) in (0..).zip(PRECEDENCE) {
                if combination >> level & 1 == 1 {
                    limits.set(Entity { user, client_id }, Kind::Fetch, f64::from(level));
                }
            }
            let found = limits.of_client(Kind::Fetch, "ann", &"app".into());
            let found = found.map(|Quota { owner, limit }| (limit, owner.user.is_some(), owner.client_id.is_some()));
            let first = combination.trailing_zeros();
            assert_eq!(found, PRECEDENCE.get(first as usize).map(|level| (f64::from(first), level.2, level.3)));
            assert_eq!(limits.of_client(Kind::Produce, "ann", &"app".into()), None);
        }
    }

    #[test]
    fn an_empty_client_id_has_only_the_quota_of_its_user() {
        let mut limits = Limits::default();
        limits.set(Entity { user: Absent, client_id: Default }, Kind::Produce, 1.0);
        assert_eq!(limits.of_client(Kind::Produce, "ann", &"".into()), None);
        limits.set(Entity { user: Default, client_id: Absent }, Kind::Produce, 2.0);
        assert_eq!(limits.of_client(Kind::Produce, "ann", &"".into()).map(|quota| quota.limit), Some(2.0));
    }

    #[test]
    fn the_quota_of_an_address_takes_precedence_over_the_default() {
        let mut limits = Limits::default();
        let address = |last: u8| IpAddr::from([10, 0, 0, last]);
        limits.set_connection_rate(Some(address(1)), 5.0);
        assert_eq!(limits.connection_rate(address(2)), None);
        limits.set_connection_rate(None, 1.0);
        assert_eq!([1, 2].map(|last| limits.connection_rate(address(last))), [Some(5.0), Some(1.0)]);
        assert!(!limits.has_client_quotas());
    }
}
