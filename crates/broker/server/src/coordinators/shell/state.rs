//! The differences between the kinds of coordinators.

use bytes::Bytes;
use coordinator::{LogRecord, SizeChanges};
use coordinator_runtime::ReplicatedState;
use protocol::EncodeError;

/// A replicated state that lives in the partitions of an internal topic. It contains its settings.
pub trait CoordinatorState:
    ReplicatedState<
        Record: LogRecord + Send,
        Request: Send,
        Reply: Send,
        Message: Send,
        Inverse: Send,
        Timer: Send,
        Live: Send,
    > + Send
    + 'static
{
    /// The internal topic.
    const TOPIC: &str;

    /// Encodes the records of a decision. `now_ms` is the time in milliseconds since 1970.
    ///
    /// # Errors
    /// If one record cannot be encoded. None of the records is appended then.
    fn to_batches(&self, records: &[Self::Record], now_ms: i64) -> Result<Vec<Bytes>, EncodeError>;

    /// Applies `max.message.bytes` of the topic.
    fn limit_batches(&mut self, batch_bytes_max: usize);

    /// Sets the bytes by which the next decisions may enlarge the state. `None` if no client causes them.
    fn limit_growth(&mut self, _room: Option<usize>) {}

    /// Returns the keys whose size may have changed since the last call.
    fn take_resized(_live: &mut Self::Live) -> SizeChanges {
        SizeChanges::default()
    }

    /// Returns the estimated memory of a key in bytes. 0 if the key does not exist.
    fn key_bytes(&self, _live: &Self::Live, _key: &str) -> usize {
        0
    }

    /// Returns how long replies wait for the followers.
    fn commit_timeout_ms(&self) -> i64;

    /// Returns the key that determines the partition of a request. `None` if the sender must name the partition.
    fn key(request: &Self::Request) -> Option<&str>;

    /// Answers a request to all partitions for an empty partition, which then needs no coordinator.
    /// `None` for other requests.
    fn reply_if_empty(request: &Self::Request) -> Option<Self::Reply>;

    /// Whether the request fails at once while the partition has too few in-sync replicas.
    fn needs_replicas(request: &Self::Request) -> bool;

    /// Whether an [announcement](super::TopicCoordinators::announce) with this reply is missing in the log.
    fn must_repeat(_reply: &Self::Reply) -> bool {
        false
    }
}
