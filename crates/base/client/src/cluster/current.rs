//! Finds a broker with current metadata. [`super::known`] has the rules.

use std::time::Duration;

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ApiError, ErrorCode};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::Cluster;
use super::known::Answer;
use crate::connection::{Connection, locked};
use crate::error::{ClientError, check};

/// The message of the retriable NOT_CONTROLLER with which a broker or the client rejects an outdated state.
pub const OUTDATED_BROKER: &str =
    "the broker has lost contact with its cluster, and may have missed changes. Run `yeoul status`";

/// How long silent brokers delay a client that needs a second opinion.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(2);

fn outdated() -> ClientError {
    ClientError::Refused(ApiError::new(ErrorCode::NotController, OUTDATED_BROKER))
}

pub(super) fn metadata_request(topics: Option<&[String]>, may_create: bool) -> MetadataRequest {
    let named = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..MetadataRequestTopic::default() };
    let topics = topics.map(|topics| topics.iter().map(named).collect());
    MetadataRequest {
        topics,
        allow_auto_topic_creation: may_create,
        confirm_controller: true,
        ..MetadataRequest::default()
    }
}

pub(super) async fn ask(
    broker: &Connection,
    request: &MetadataRequest,
    limit: Duration,
) -> Result<Answer, ClientError> {
    let metadata = broker.call_within(request, i16::MAX, limit).await?;
    check(metadata.error_code, None)?;
    Ok(Answer { address: broker.origin().0.to_owned(), metadata, has_all_topics: request.topics.is_none() })
}

impl Cluster {
    /// Like [`any_connection`](Cluster::any_connection), but leaves a broker that has lost contact with its cluster if
    /// another answers.
    ///
    /// # Errors
    /// Also those of one Metadata request.
    pub async fn current_connection(&mut self) -> Result<Connection, ClientError> {
        let any = self.any_connection().await?;
        if any.version::<MetadataRequest>(i16::MAX).is_err() {
            return Ok(any);
        }
        let request = metadata_request(Some(&[]), false);
        let (connection, _) = self.best_answer_once(&request, self.retry_deadline()).await?;
        Ok(connection)
    }

    /// Like [`metadata`](Cluster::metadata), for decisions that old metadata would make wrong.
    /// Also returns the broker's connection.
    ///
    /// # Errors
    /// Also NOT_CONTROLLER if each reachable broker may have missed changes.
    pub async fn confirmed_metadata(
        &mut self,
        topics: Option<&[String]>,
    ) -> Result<(Connection, MetadataResponse), ClientError> {
        let (connection, answer) = self.best_answer(&metadata_request(topics, false), self.retry_deadline()).await?;
        if !answer.is_confirmed() {
            return Err(outdated());
        }
        Ok((connection, answer.metadata))
    }

    /// Stores the leader epoch of a record of a known topic.
    /// Metadata with an older epoch then needs the agreement of most brokers.
    pub fn know_leader_epoch(&mut self, topic: &str, partition: i32, epoch: i32) {
        locked(&self.known).raise_epoch(topic, partition, epoch);
    }

    pub(super) async fn best_answer(
        &mut self,
        request: &MetadataRequest,
        deadline: Instant,
    ) -> Result<(Connection, Answer), ClientError> {
        loop {
            match self.best_answer_once(request, deadline).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                answer => return answer,
            }
        }
    }

    async fn best_answer_once(
        &mut self,
        request: &MetadataRequest,
        deadline: Instant,
    ) -> Result<(Connection, Answer), ClientError> {
        let mut connection = self.any_connection().await?;
        let mut answer = ask(&connection, request, self.limit(deadline)).await?;

        if !locked(&self.known).trusts(&answer) {
            (connection, answer) =
                self.ask_others(request, connection, answer).await.inspect_err(|error| self.warn(error))?;
            if self.usable(&answer.address).is_none() {
                self.connections.insert(answer.address.clone(), connection.clone());
            }
        }

        locked(&self.known).accept(&answer);
        self.remember(&answer.metadata);
        Ok((connection, answer))
    }

    async fn ask_others(
        &self,
        request: &MetadataRequest,
        connection: Connection,
        first: Answer,
    ) -> Result<(Connection, Answer), ClientError> {
        let mut addresses = self.all_addresses();
        addresses.extend(first.brokers());
        addresses.remove(&first.address);

        let mut attempts = JoinSet::new();
        for address in addresses {
            let opening = self.watch(&address, Duration::ZERO).open();
            let request = request.clone();
            attempts.spawn(timeout(SECOND_OPINION_TIMEOUT, async move {
                let connection = opening.await?;
                let answer = ask(&connection, &request, SECOND_OPINION_TIMEOUT).await?;
                Ok::<_, ClientError>((connection, answer))
            }));
        }

        let mut connections = vec![connection];
        let mut answers = vec![first];
        while let Some(attempt) = attempts.join_next().await {
            // A broker that fails or stays silent has no opinion.
            let Ok(Ok(Ok((connection, answer)))) = attempt else { continue };
            if locked(&self.known).trusts(&answer) {
                return Ok((connection, answer));
            }
            connections.push(connection);
            answers.push(answer);
        }

        let best = locked(&self.known).choose(&answers).ok_or_else(outdated)?;
        Ok((connections.swap_remove(best), answers.swap_remove(best)))
    }
}
