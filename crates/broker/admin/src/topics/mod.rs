//! Operations on topics. Those that delete messages share the [`Loss`] of their plans.

pub mod create;
pub mod delete;
pub mod delete_records;
mod extents;
pub mod grow;
mod loss;
mod readers;
mod retention;
pub mod settings;
pub mod views;

use std::time::Duration;

use client::{Backoff, ClientError, ClientOptions, Cluster};
use protocol::messages::metadata_response::MetadataResponseTopic as Topic;
use protocol::{ApiError, ErrorCode, Uuid};
use text::shell_word;
use thiserror::Error;

pub use extents::Unavailable;
pub use loss::{GroupLoss, Loss};
pub use readers::Doubt;
pub use retention::Held;

/// A plan waits this long for a broker, and then says what it does not know.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to DeleteRecords has no message, so this names each cause of `POLICY_VIOLATION`.
pub const POLICIES: &str = "A topic refuses the deletion if it is protected, if it is only compacted, or if it has \
    lookups and several partitions. `yeoul configs TOPIC` shows its settings. To delete one key of a \
    compacted topic, write a tombstone.";

/// The failure of an operation on a topic.
pub type Failure = crate::Failure<Refusal>;

/// Why an operation on a topic has no plan, or was not applied.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("the topic was deleted and created again after the preview")]
    Recreated,
    #[error("the topic has changed after the preview. Try again")]
    Changed,
    #[error("group {} would lose more records than at the time of the preview. Try again", shell_word(.group))]
    FurtherLoss { group: String },
    #[error("it is protected until you set yeoul.deletion.protection=false")]
    Protected,
    #[error("it is an internal topic")]
    Internal,
    #[error("it has lookups, and an older value in another partition could return. Write a tombstone for a key")]
    JoinedPartitions,
    #[error("it is only compacted. Add `delete` to its cleanup.policy, or write a tombstone for a key")]
    OnlyCompacted,
    #[error("{POLICIES}")]
    Policy,
    #[error("it has no partition {partition}")]
    NoPartition { partition: i32 },
    #[error("partition {partition} needs an offset from 0 to {end}")]
    OutOfRange { partition: i32, end: i64 },
    #[error("nothing was deleted. {}", Unavailable::sentences(.0))]
    Unavailable(Vec<Unavailable>),
    #[error("some partitions did not confirm the deletion. {}", Unavailable::sentences(.0))]
    Unconfirmed(Vec<Unavailable>),
    #[error(
        "Nothing was changed, because this cluster cannot keep the order of keys: its controller is not Yeoul. \
         Stop the producers, let all groups catch up, and run the command without --keep-key-order."
    )]
    NoKeyOrder,
    #[error("Topic {topic} has grown, but another controller took over and did not keep the order of keys.")]
    KeyOrderLost { topic: String },
    #[error(
        "Nothing was changed, because the Kafka Streams application {} reads topic {topic}. Its state for a key would \
         stay in the old partition. Copy the records to a new topic with more partitions, and reset the application.",
        shell_word(.group)
    )]
    StreamsInput { group: String, topic: String },
    #[error("Nothing was changed, because a Kafka Streams application can read the topic. {0}")]
    UnknownReaders(Doubt),
}

fn refuse<T>(refusal: Refusal) -> Result<T, Failure> {
    Err(Failure::Refused(refusal))
}

fn check(code: i16, message: Option<String>) -> Result<(), ClientError> {
    match ErrorCode::from(code) {
        ErrorCode::None => Ok(()),
        code => Err(ApiError { code, message: message.filter(|message| !message.is_empty()) }.into()),
    }
}

async fn find(cluster: &mut Cluster, name: &str) -> Result<Topic, ClientError> {
    let topic = cluster.metadata(Some(&[name.to_owned()]), false).await?.topics.pop().unwrap_or_default();
    check(topic.error_code, None)?;
    if topic.partitions.is_empty() {
        return Err(ClientError::refused(ErrorCode::LeaderNotAvailable));
    }
    Ok(topic)
}

/// Like [`find`], but fails unless it is still the topic of a plan.
async fn find_planned(cluster: &mut Cluster, name: &str, id: Uuid) -> Result<Topic, Failure> {
    let topic = find(cluster, name).await?;
    if topic.topic_id == id { Ok(topic) } else { refuse(Refusal::Recreated) }
}

/// Returns a client that sends each request once. A repeated change would fail because of its own effect.
fn without_retries(cluster: &Cluster) -> Cluster {
    // `retry_for` also limits the first attempt, so it stays, and no pause fits into it.
    let pause = cluster.options().retry_for * 2;
    cluster.with_options(ClientOptions {
        retry_backoff: Backoff { first: pause, max: pause },
        ..cluster.options().clone()
    })
}

/// Limits the time for a request with its retries.
async fn in_time<T>(request: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    let silence = ClientError::TimedOut { api: "a request", after: ANSWER_TIMEOUT };
    tokio::time::timeout(ANSWER_TIMEOUT, request).await.unwrap_or(Err(silence))
}
