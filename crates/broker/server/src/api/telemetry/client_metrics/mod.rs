//! Client metrics subscriptions (KIP-714).
//!
//! Yeoul does not forward client metrics yet. Like Apache Kafka without a receiver, it does not advertise the two APIs,
//! so clients do not use them. Requests are still handled according to the protocol: pushed metrics are checked and
//! dropped.

mod instances;
mod subscriptions;

use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::compression::{Compression, decompress};
use protocol::messages::PushTelemetryRequest;

pub(crate) use instances::{Client, INSTANCE_BYTES, INSTANCES_MAX, Subscribed};
use instances::{Instances, is_reserved};
use protocol::Uuid;
use quorum::CommittedImage;
use subscriptions::Subscriptions;

/// The client metrics state of a broker.
#[derive(Default)]
pub(crate) struct ClientMetrics {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    subscriptions: Subscriptions,
    instances: Instances,
}

impl ClientMetrics {
    /// Returns the metrics that a client must push, and the interval.
    pub(crate) fn get(
        &self,
        committed: &CommittedImage,
        client: &Client<'_>,
        uptime_ms: i64,
    ) -> Result<Subscribed, ErrorCode> {
        let State { subscriptions, instances } = &mut *self.state.lock();
        subscriptions.follow(committed);
        instances.get(subscriptions, client, uptime_ms)
    }

    /// Checks pushed metrics. Their limit is `bytes_max`, also after decompression.
    pub(crate) fn push(
        &self,
        committed: &CommittedImage,
        client: &Client<'_>,
        request: &PushTelemetryRequest,
        bytes_max: usize,
        uptime_ms: i64,
    ) -> Result<(), ErrorCode> {
        if is_reserved(client.instance_id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let allowed = {
            let State { subscriptions, instances } = &mut *self.state.lock();
            subscriptions.follow(committed);
            instances.push(subscriptions, client, request, bytes_max, uptime_ms)
        };
        let outcome = allowed.and_then(|()| check_payload(request, bytes_max));
        self.state.lock().instances.note_outcome(client.instance_id, outcome);
        outcome
    }

    /// Returns the number of remembered clients.
    pub(crate) fn count(&self) -> usize {
        self.state.lock().instances.len()
    }

    /// Removes the client of a closed connection.
    pub(crate) fn forget_connection(&self, connection_id: u64) {
        self.state.lock().instances.forget_connection(connection_id);
    }
}

fn check_payload(request: &PushTelemetryRequest, bytes_max: usize) -> Result<(), ErrorCode> {
    let compression = u8::try_from(request.compression_type).ok().and_then(Compression::from_id);
    match compression {
        None | Some(Compression::None) => Ok(()),
        Some(_) if request.metrics.is_empty() => Ok(()),
        Some(compression) => {
            let metrics = decompress(compression, &request.metrics, bytes_max);
            metrics.map(drop).map_err(|_| ErrorCode::InvalidRecord)
        }
    }
}

/// Returns a random id for a client without one.
pub(crate) fn draw_instance_id(random: &dyn host::Random) -> Uuid {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    Uuid::from_random(bytes)
}

#[cfg(test)]
mod tests;
