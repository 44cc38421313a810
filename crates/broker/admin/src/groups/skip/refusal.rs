//! Why a skip has no plan, or has not moved its group.

use std::sync::Arc;

use client::ClientError;
use protocol::TopicPartition;
use thiserror::Error;

use super::range::{name, names};
use super::save_topic::Hazard;

/// The reason. Only after [`Refusal::Unconfirmed`] can the group have moved.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error(
        "The members of this group are no plain consumers, as in Kafka Streams. Stop them, and use --reset-offsets."
    )]
    NoConsumers,
    #[error("This broker cannot move a running group. Stop the members, and use --reset-offsets.")]
    Unsupported,
    #[error("The group has neither offsets nor assigned partitions.")]
    NoPartitions,
    #[error("The group has neither offsets nor members for the topic {0}.")]
    ForeignTopic(String),
    #[error("--records and --to-offset apply to a single partition, but {} are selected. Name it, as in --topic {}.", .0, name(.1))]
    SeveralPartitions(usize, TopicPartition),
    #[error("Cannot read the offsets: {0}")]
    UnknownOffsets(#[from] crate::groups::Failure),
    #[error(
        "{} ends at offset {log_end}, or an open transaction starts there, so the records up to {end} cannot be saved. \
         Use --to-latest.",
        name(.partition)
    )]
    BeyondEnd { partition: TopicPartition, end: i64, log_end: i64 },
    #[error(
        "The group has no offset in {}, so its next record is unknown. Find the offset in the member's log, and pass the \
         next offset to --to-offset.",
        name(.0)
    )]
    UnknownPosition(TopicPartition),
    #[error(
        "The group has no offset in {}. A skip causes a rebalance, after which members with auto.offset.reset=latest miss the unread \
         records there.\nWait for a commit, or save those records too: use --to-latest without --topic. If the members have \
         auto.offset.reset=earliest, or do not need those records, add --force.",
        names(.0)
    )]
    Exposed(Vec<TopicPartition>),

    #[error(
        "Cannot save the records in {0}: the group reads this topic, so it would get them again. Choose another --save-to."
    )]
    ReadsCopy(Arc<str>),
    #[error("Cannot save the records in {0}: {1}. Choose another --save-to.")]
    Hazard(Arc<str>, Hazard),
    #[error("The records are older than retention.ms of {0}, which would delete them.")]
    Expired(Arc<str>),
    #[error("Cannot save the records in {0}: they need a max.message.bytes of up to {1}.")]
    TooLarge(Arc<str>, usize),
    #[error("Cannot save the records in {0}: {1}")]
    Unsaved(Arc<str>, Arc<ClientError>),
    #[error(transparent)]
    Unreadable(#[from] crate::Failure<String>),

    #[error("Another skip of this group is in progress. If it was interrupted, try again in a minute.")]
    Claimed,
    #[error("An earlier skip has not ended. {0}")]
    Waiting(String),
    #[error("The group has just moved, by itself or by another skip or reset. Check its offsets.")]
    Outdated,
    #[error("The records are saved, but the group may not have moved: {0}\nA second run saves the records again.")]
    Unconfirmed(ClientError),
}
