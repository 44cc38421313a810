//! A node with new log directories takes the place of a dead node with the same node id.
//!
//! | module | task |
//! |---|---|
//! | `rules` | whether the replacement is safe (pure) |
//! | `preparation` | before the start: copies the metadata log, applies the rules, and formats the directories. Or it sets a damaged metadata log aside |
//! | `completion` | after the start: replaces the voter, and reports the progress of the replicas |
//!
//! No file records the progress. Each step reads it from the directories and the metadata, so a restart continues the
//! replacement.

mod completion;
mod preparation;
mod rules;

use std::time::Duration;

use client::{ClientOptions, Connection, describe_quorum_request};
use config::BrokerConfig;
use config::keys::broker::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS;
use protocol::messages::describe_quorum_response::PartitionData;
use quorum::Quorum;
use tokio::time::sleep;

pub(crate) use completion::{complete, join_voters};
pub(crate) use preparation::Preparation;
pub use preparation::check_empty_node;
use rules::{Obstacle, Survey};

use crate::node::Retry;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before another attempt.
const RETRY: Retry = Retry::after(Duration::from_millis(250));

/// The options for the replacement of a dead node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Replacement {
    /// Continue even if only the dead node had all records of some partitions.
    pub accepts_data_loss: bool,
}

/// Watches the quorum for so long that each running node fetches.
async fn survey(quorum: &Quorum, config: &BrokerConfig, options: &ClientOptions) -> Result<Survey, Obstacle> {
    let before = describe(quorum, options).await.ok_or(Obstacle::NoLeader)?;
    sleep(Duration::from_millis(config.values().long(CONTROLLER_QUORUM_FETCH_TIMEOUT_MS).unsigned_abs()) * 3 / 2).await;
    Survey::new(before, describe(quorum, options).await.ok_or(Obstacle::NoLeader)?)
}

async fn describe(quorum: &Quorum, options: &ClientOptions) -> Option<PartitionData> {
    let leader = quorum.leadership().get().address?;
    let connection = Connection::open(&leader.to_string(), options.clone()).await.ok()?;
    let response = connection.call(&describe_quorum_request()).await.ok()?;
    response.topics.into_iter().flat_map(|topic| topic.partitions).find(|partition| partition.error_code == 0)
}
