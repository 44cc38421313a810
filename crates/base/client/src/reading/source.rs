//! The way to the leaders of a topic.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::GetValueRequest;
use protocol::{ErrorCode, Request, Uuid};
use tokio::time::{Instant, sleep};

use super::{RETRY_PAUSE, ReadError};
use crate::cluster::partitions;
use crate::error::check;
use crate::{ClientError, Cluster, Connection, Partition, REPORT_CLIENT_ID};

/// The last version of Fetch that names topics. ListOffsets has no later version.
const VERSION_MAX: i16 = 12;
/// A lookup waits as long for the controllers.
const CONFIRMATION_PATIENCE: Duration = Duration::from_secs(5);

/// The id of a topic, and the leaders of its partitions.
#[derive(Clone, Debug, Default)]
pub struct Leaders {
    /// A topic that is created again has another id.
    pub topic_id: Uuid,
    /// Sorted by number.
    pub partitions: Vec<Partition>,
}

impl Leaders {
    pub(super) fn of(&self, partition: i32) -> Partition {
        match self.partitions.binary_search_by_key(&partition, |it| it.partition) {
            Ok(index) => self.partitions[index],
            Err(_) => Partition { partition, leader: -1, leader_epoch: -1 },
        }
    }
}

/// Sends the requests of a reading.
pub trait Source {
    /// Returns whether [`Source::leaders`] has each change that was committed before this source was created.
    fn confirm(&mut self, topic: &str) -> impl Future<Output = Result<bool, ReadError>>;

    /// Returns the newest known leaders, or [`ReadError::Deleted`].
    fn leaders(&mut self, topic: &str) -> impl Future<Output = Result<Leaders, ReadError>>;

    /// Sends a request once. Fetch needs version 12.
    fn send<R: Request>(&mut self, leader: i32, request: &R) -> impl Future<Output = Result<R::Response, ClientError>>;

    /// Returns for how long a reading repeats a request that has this temporary error.
    fn patience(&self, error: &ClientError) -> Duration;

    /// Returns false if it knows without a request that a topic has no erasure after this time.
    fn may_have_erasure(&self, _topic_id: Uuid, _after_ms: i64) -> bool {
        true
    }
}

pub(super) async fn send<R: Request>(
    source: &mut impl Source,
    leader: i32,
    request: &R,
) -> Result<R::Response, ClientError> {
    if leader < 0 {
        return Err(ClientError::refused(ErrorCode::LeaderNotAvailable));
    }
    source.send(leader, request).await
}

/// A source over TCP. Create one for each question, because it confirms the leaders only once.
#[derive(Debug)]
pub struct Remote {
    /// The client that sends the requests.
    pub cluster: Cluster,
    is_confirmed: Option<bool>,
    /// The connections for Yeoul's own APIs, by broker.
    private: BTreeMap<i32, Connection>,
}

impl Remote {
    /// Shares the connections of a client.
    pub fn new(cluster: &Cluster) -> Remote {
        Remote { cluster: cluster.share_connections(), is_confirmed: None, private: BTreeMap::new() }
    }
}

impl Source for Remote {
    /// The broker that answers also gets the next request for metadata.
    async fn confirm(&mut self, topic: &str) -> Result<bool, ReadError> {
        let request = GetValueRequest { topic: topic.to_owned(), asks_for_expiry: true, ..Default::default() };
        let began = Instant::now();
        loop {
            if let Some(is_confirmed) = self.is_confirmed {
                return Ok(is_confirmed);
            }
            match self.cluster.get_value(&request).await {
                Ok(response) if response.pending && began.elapsed() < CONFIRMATION_PATIENCE => sleep(RETRY_PAUSE).await,
                Ok(response) => self.is_confirmed = Some(!response.pending),
                // Apache Kafka has no lookups. There, only the epochs count.
                Err(ClientError::UnsupportedApi(_)) => self.is_confirmed = Some(true),
                Err(error) if error.is_denied() => return Err(ReadError::Denied),
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn leaders(&mut self, topic: &str) -> Result<Leaders, ReadError> {
        let found = self.cluster.metadata(Some(&[topic.to_owned()]), false).await?.topics.pop().unwrap_or_default();
        if found.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Err(ReadError::Deleted);
        }
        check(found.error_code, None)?;
        if found.partitions.is_empty() {
            return Err(ClientError::refused(ErrorCode::LeaderNotAvailable).into());
        }
        Ok(Leaders { topic_id: found.topic_id, partitions: partitions(&found) })
    }

    async fn send<R: Request>(&mut self, leader: i32, request: &R) -> Result<R::Response, ClientError> {
        let limit = self.cluster.limit(self.cluster.retry_deadline());
        let connection = self.cluster.node(leader).await?;
        if !R::API_KEY.is_private() {
            return connection.call_within(request, VERSION_MAX, limit).await;
        }

        // A broker lists Yeoul's own APIs only for this client id.
        let private = match self.private.remove(&leader) {
            Some(kept) => kept,
            None => connection.open_as(REPORT_CLIENT_ID).await?,
        };
        let response = private.call_within(request, VERSION_MAX, limit).await;
        if matches!(response, Ok(_) | Err(ClientError::UnsupportedApi(_))) {
            self.private.insert(leader, private);
        }
        response
    }

    fn patience(&self, _: &ClientError) -> Duration {
        self.cluster.options().retry_for
    }
}
