//! The clients that requested subscriptions, and the limits for their next requests.
//! Pure: the caller passes the time and the ids.

use std::net::SocketAddr;

use config::ClientAttribute;
use host::HashMap;
use indexmap::IndexMap;
use protocol::messages::PushTelemetryRequest;
use protocol::{ErrorCode, Uuid};

use super::subscriptions::{MergedSubscription, Subscriptions};

/// The limit for remembered clients. Above it, the oldest entry is evicted.
pub(crate) const INSTANCES_MAX: usize = 16_384;
/// The memory of a remembered client. Only an operator's subscription can enlarge it.
pub(crate) const INSTANCE_BYTES: usize = 256;
/// A client is removed if it sends no request for this time and for three push intervals.
const SILENCE_MIN_MS: i64 = 60_000;
/// The compression codecs that a push can use, by id.
const COMPRESSIONS: std::ops::RangeInclusive<i8> = 0..=4;

/// The attributes of a client.
pub(crate) struct Client<'a> {
    pub(crate) instance_id: Uuid,
    pub(crate) client_id: &'a str,
    pub(crate) software_name: &'a str,
    pub(crate) software_version: &'a str,
    pub(crate) address: SocketAddr,
    pub(crate) connection_id: u64,
}

/// The subscription that a client receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subscribed {
    pub(crate) subscription_id: i32,
    pub(crate) metrics: Vec<String>,
    pub(crate) push_interval_ms: i32,
}

/// A remembered client.
struct Instance {
    subscription: MergedSubscription,
    subscription_id: i32,
    subscriptions_version: u64,
    connection_id: u64,
    /// None if the client never did.
    last_get_ms: Option<i64>,
    last_push_ms: Option<i64>,
    last_seen_ms: i64,
    terminating: bool,
    last_error: ErrorCode,
}

impl Instance {
    fn is_silent(&self, uptime_ms: i64) -> bool {
        let timeout_ms = SILENCE_MIN_MS.max(i64::from(self.subscription.push_interval_ms) * 3);
        uptime_ms.saturating_sub(self.last_seen_ms) > timeout_ms
    }

    fn is_due(&self, last_ms: Option<i64>, uptime_ms: i64) -> bool {
        let interval_ms = i64::from(self.subscription.push_interval_ms);
        last_ms.is_none_or(|last_ms| uptime_ms.saturating_sub(last_ms) >= interval_ms)
    }

    fn may_get(&mut self, uptime_ms: i64) -> Result<(), ErrorCode> {
        if self.is_due(self.last_get_ms.max(self.last_push_ms), uptime_ms) {
            self.last_get_ms = Some(uptime_ms);
            return Ok(());
        }
        // After these errors, the client requests its new subscription at once.
        match self.last_error {
            ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType => Ok(()),
            _ => Err(ErrorCode::ThrottlingQuotaExceeded),
        }
    }

    fn may_push(&mut self, request: &PushTelemetryRequest, bytes_max: usize, uptime_ms: i64) -> Result<(), ErrorCode> {
        if self.terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        // The first push after a subscription is sent at a random time within the interval.
        let due = self.last_get_ms > self.last_push_ms || self.is_due(self.last_push_ms, uptime_ms);
        if due {
            self.last_push_ms = Some(uptime_ms);
        } else if !request.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if request.subscription_id != self.subscription_id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        if !COMPRESSIONS.contains(&request.compression_type) {
            return Err(ErrorCode::UnsupportedCompressionType);
        }
        if request.metrics.len() > bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        Ok(())
    }
}

/// All remembered clients.
#[derive(Default)]
pub(super) struct Instances {
    by_id: IndexMap<Uuid, Instance>,
    by_connection: HashMap<u64, Uuid>,
}

impl Instances {
    pub(super) fn get(
        &mut self,
        subscriptions: &Subscriptions,
        client: &Client<'_>,
        uptime_ms: i64,
    ) -> Result<Subscribed, ErrorCode> {
        let instance = self.find_or_make(subscriptions, client, uptime_ms);
        instance.may_get(uptime_ms)?;
        instance.last_error = ErrorCode::None;
        Ok(Subscribed {
            subscription_id: instance.subscription_id,
            metrics: instance.subscription.metrics.clone(),
            push_interval_ms: instance.subscription.push_interval_ms,
        })
    }

    pub(super) fn push(
        &mut self,
        subscriptions: &Subscriptions,
        client: &Client<'_>,
        request: &PushTelemetryRequest,
        bytes_max: usize,
        uptime_ms: i64,
    ) -> Result<(), ErrorCode> {
        let instance = self.find_or_make(subscriptions, client, uptime_ms);
        let allowed = instance.may_push(request, bytes_max, uptime_ms);
        instance.terminating = request.terminating;
        allowed
    }

    /// Stores the result of a client's last push.
    pub(super) fn note_outcome(&mut self, instance_id: Uuid, outcome: Result<(), ErrorCode>) {
        if let Some(instance) = self.by_id.get_mut(&instance_id) {
            instance.last_error = outcome.err().unwrap_or(ErrorCode::None);
        }
    }

    pub(super) fn forget_connection(&mut self, connection_id: u64) {
        if let Some(instance_id) = self.by_connection.remove(&connection_id) {
            self.by_id.shift_remove(&instance_id);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    #[cfg(test)]
    pub(super) fn connections(&self) -> usize {
        self.by_connection.len()
    }

    /// Returns the entry of a client. Creates a new one if the subscriptions have changed since, or if the client was
    /// inactive for long.
    fn find_or_make(&mut self, subscriptions: &Subscriptions, client: &Client<'_>, uptime_ms: i64) -> &mut Instance {
        let id = client.instance_id;
        let stale =
            |known: &Instance| known.subscriptions_version != subscriptions.version() || known.is_silent(uptime_ms);
        if self.by_id.get(&id).is_none_or(stale) {
            self.forget(id);
            self.make_room(client.connection_id);
            self.by_connection.insert(client.connection_id, id);
        }
        let instance = self.by_id.entry(id).or_insert_with(|| made(subscriptions, client, uptime_ms));
        instance.last_seen_ms = uptime_ms;
        instance
    }

    fn forget(&mut self, id: Uuid) {
        if let Some(known) = self.by_id.shift_remove(&id)
            && self.by_connection.get(&known.connection_id) == Some(&id)
        {
            self.by_connection.remove(&known.connection_id);
        }
    }

    /// A connection with many ids displaces its own previous id, and not the other clients.
    fn make_room(&mut self, connection_id: u64) {
        if let Some(own) = self.by_connection.get(&connection_id).copied().filter(|_| self.by_id.len() >= INSTANCES_MAX)
        {
            self.forget(own);
        }
        while self.by_id.len() >= INSTANCES_MAX {
            let Some(first) = self.by_id.keys().next().copied() else { return };
            self.forget(first);
        }
    }
}

fn made(subscriptions: &Subscriptions, client: &Client<'_>, uptime_ms: i64) -> Instance {
    let subscription = merged_subscription(subscriptions, client);
    Instance {
        subscription_id: subscription_id(&subscription, client.instance_id),
        subscription,
        subscriptions_version: subscriptions.version(),
        connection_id: client.connection_id,
        last_get_ms: None,
        last_push_ms: None,
        last_seen_ms: uptime_ms,
        terminating: false,
        last_error: ErrorCode::None,
    }
}

fn merged_subscription(subscriptions: &Subscriptions, client: &Client<'_>) -> MergedSubscription {
    let instance_id = client.instance_id.to_string();
    let address = client.address.ip().to_string();
    let port = client.address.port().to_string();
    subscriptions.of(|attribute| match attribute {
        ClientAttribute::InstanceId => instance_id.as_str(),
        ClientAttribute::ClientId => client.client_id,
        ClientAttribute::SoftwareName => client.software_name,
        ClientAttribute::SoftwareVersion => client.software_version,
        ClientAttribute::SourceAddress => address.as_str(),
        ClientAttribute::SourcePort => port.as_str(),
    })
}

/// Returns an id that depends on the client and on the requested metrics.
fn subscription_id(subscription: &MergedSubscription, instance_id: Uuid) -> i32 {
    let text = format!("{:?}{}", subscription.metrics, subscription.push_interval_ms);
    let id = u128::from_be_bytes(instance_id.0);
    let folded = (id ^ (id >> 32) ^ (id >> 64) ^ (id >> 96)) as u32;
    (crc32c::crc32c(text.as_bytes()) ^ folded) as i32
}

/// Whether the id is reserved, so that no client can use it.
pub(super) fn is_reserved(id: Uuid) -> bool {
    id.is_zero() || id == Uuid::METADATA_TOPIC_ID
}
