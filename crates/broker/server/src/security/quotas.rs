//! The client quotas of a node: the limits from the metadata, and the measured rates.
//! The rules are in the crate `quota`.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use config::BrokerConfig;
use config::keys::broker::*;
use config::keys::{Key, OfBroker};
use host::Clock;
use host::threads::Mutex;
use metadata::{ClientQuotas, QuotaEntity};
use quota::{Entity, Kind, Limits, Name, Quota, Usage, Window};

/// The quotas of a node.
pub(crate) struct Quotas {
    /// Whether any user or client id has a quota. Without quotas, a request reads only this flag.
    limits_clients: AtomicBool,
    limits: ArcSwap<Limits>,
    usage: Mutex<Usage>,
    /// From `quota.window.*`.
    pub(crate) window: Window,
    clock: Arc<dyn Clock>,
}

impl Quotas {
    pub(crate) fn new(config: &BrokerConfig, clock: Arc<dyn Clock>) -> Quotas {
        let mutation_window = window(config, CONTROLLER_QUOTA_WINDOW_NUM, CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS);
        let window = window(config, QUOTA_WINDOW_NUM, QUOTA_WINDOW_SIZE_SECONDS);
        let usage = Mutex::new(Usage::new(window, mutation_window));
        Quotas { limits_clients: AtomicBool::new(false), limits: ArcSwap::default(), usage, window, clock }
    }

    /// Replaces the limits. The measured rates remain.
    pub(crate) fn apply(&self, quotas: &ClientQuotas) {
        let mut limits = Limits::default();
        for (entity, key, limit) in quotas.iter() {
            if add(&mut limits, entity, key, limit).is_none() {
                let hint = "set the quota for an IP address instead of a host name, or remove it with `yeoul configs`";
                tracing::warn!(?entity, key, hint, "a quota in the cluster metadata has no effect");
            }
        }
        let limits_clients = limits.has_client_quotas();
        self.limits.store(Arc::new(limits));
        self.limits_clients.store(limits_clients, Ordering::Release);
        if !limits_clients {
            self.usage.lock().clear_clients();
        }
    }

    /// Whether any user or client id has a quota.
    pub(crate) fn limits_clients(&self) -> bool {
        self.limits_clients.load(Ordering::Acquire)
    }

    /// Returns the quota that applies to a client.
    pub(crate) fn of_client(&self, kind: Kind, user: &str, client_id: &Arc<str>) -> Option<Quota> {
        self.limits.load().of_client(kind, user, client_id)
    }

    /// Passes the rates and the current time to a function. Other requests with a quota wait meanwhile.
    pub(crate) fn with_usage<T>(&self, act: impl FnOnce(&mut Usage, Duration) -> T) -> T {
        let mut usage = self.usage.lock();
        act(&mut usage, self.clock.monotonic())
    }

    /// Counts a new connection. If it exceeds `connection_creation_rate`, returns the delay before it must close.
    pub(crate) fn connect(&self, address: IpAddr) -> Result<(), Duration> {
        let address = address.to_canonical();
        let Some(limit) = self.limits.load().connection_rate(address) else { return Ok(()) };
        self.with_usage(|usage, now| usage.connect(address, limit, now))
    }
}

fn window(config: &BrokerConfig, samples: Key<OfBroker, i32>, sample_seconds: Key<OfBroker, i32>) -> Window {
    let number = |key: Key<OfBroker, i32>| config.get(key).unsigned_abs();
    Window { samples: number(samples), sample: Duration::from_secs(number(sample_seconds).into()) }
}

/// Returns `None` if the quota cannot be enforced. Only Apache Kafka writes such quotas.
fn add(limits: &mut Limits, entity: &QuotaEntity, key: &str, limit: f64) -> Option<()> {
    let name = |kind: &str| match entity.iter().find(|(known, _)| known == kind) {
        Some((_, Some(name))) => Name::Exact(name),
        Some((_, None)) => Name::Default,
        None => Name::Absent,
    };
    match name("ip") {
        Name::Exact(name) => limits.set_connection_rate(Some(controller::quota_address(name)?), limit),
        Name::Default => limits.set_connection_rate(None, limit),
        Name::Absent => {
            limits.set(Entity { user: name("user"), client_id: name("client-id") }, Kind::from_key(key)?, limit);
        }
    }
    Some(())
}
