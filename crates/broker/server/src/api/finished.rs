//! Processing after the response is sent: metrics, and the log of slow requests.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol::ApiKey;

use super::Throttle;
use crate::Broker;
use crate::meters::LogPermit;
use crate::meters::slow::{Slowness, slowness};
use crate::network::{Finish, Peer};

/// The information that is kept until the response is sent. None if the request header could not be read.
pub(crate) type Ticket = Option<RequestInfo>;

/// The header of a request, for metrics and logs.
pub(crate) struct RequestInfo {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) client_id: Arc<str>,
    /// Without the length field.
    pub(super) request_bytes: usize,
    pub(super) throttle: Option<Arc<Throttle>>,
}

/// Counts a finished request, and logs it if it was slow.
pub(super) fn note(broker: &Broker, peer: &Peer, request: &RequestInfo, finish: &Finish) {
    // A report waits for a sample on purpose.
    if request.key.is_report() {
        return;
    }
    broker.meters.api(request.key).note(request.version, request.request_bytes, finish);
    if matches!(request.key, ApiKey::FETCH | ApiKey::SHARE_FETCH)
        && let Some((time, quota)) = request.throttle.as_ref().and_then(|throttle| throttle.delay())
    {
        let now = broker.node.host.clock.monotonic().as_secs();
        broker.meters.readers.of(&request.client_id, peer.address.ip(), now).note_throttle(time, quota, now);
    }
    log_if_slow(broker, peer, request, finish);
}

fn log_if_slow(broker: &Broker, peer: &Peer, request: &RequestInfo, finish: &Finish) {
    let Some(slow_from) = broker.node.config.load().monitoring.slow_request else { return };
    // Check the total time first: it is short for most requests.
    if finish.timing.total() < slow_from {
        return;
    }

    let paused = broker.node.health.pause.within(finish.timing.total(), broker.node.host.clock.uptime_ms());
    let slowness = slowness(request.key, finish).with_pause(paused);
    if slowness.took >= slow_from {
        broker.meters.slow_requests.fetch_add(1, Ordering::Relaxed);
        if let Some(LogPermit { suppressed }) = broker.meters.slow.admit(broker.node.host.clock.monotonic()) {
            log_slow_request(peer, request, finish, &slowness, suppressed);
        }
    }
}

fn log_slow_request(
    peer: &Peer,
    request: &RequestInfo,
    finish: &Finish,
    slowness: &Slowness,
    suppressed: Option<NonZeroU64>,
) {
    let timing = &finish.timing;
    let millis = |duration: std::time::Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    tracing::warn!(
        api = request.key.name(),
        version = request.version,
        client = &*request.client_id,
        address = %peer.address,
        topic = finish.notes.subject.as_deref(),
        took_ms = millis(slowness.took),
        mostly = slowness.mostly.description(),
        request_queue_ms = millis(timing.request_queue()),
        local_ms = millis(timing.local()),
        disk_ms = millis(slowness.disk),
        followers_ms = millis(finish.notes.followers),
        response_queue_ms = millis(timing.response_queue()),
        send_ms = millis(timing.response_send()),
        awaited_ms = millis(slowness.awaited),
        bytes = finish.response_bytes,
        suppressed,
        "slow request"
    );
}
