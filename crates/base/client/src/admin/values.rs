//! The current value of a key, and puts. Only Yeoul's brokers have them. See `docs/reference/keys.md`.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::{FurtherValue, GetValueRequest, GetValueResponse, PutValuesRequest, PutValuesResponse};

use crate::cluster::leader_of;
use crate::error::check;
use crate::{ClientError, Cluster, Connection, REPORT_CLIENT_ID};

/// A broker tries for 5 s to prove its answer, and waits up to 5 s for a transaction.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// Returns the answer for each key of a lookup. An older broker answers only the first key.
pub fn split_answers(mut response: GetValueResponse) -> Vec<GetValueResponse> {
    let further = std::mem::take(&mut response.further_values);
    let as_of_ms = response.as_of_ms;
    let whole = |FurtherValue { record, pending, conflicts }| GetValueResponse {
        record,
        pending,
        conflicts,
        as_of_ms,
        ..Default::default()
    };
    std::iter::once(response).chain(further.into_iter().map(whole)).collect()
}

impl Cluster {
    /// Asks any broker for the newest record of a key. If that broker stops or fails, it asks another one.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka. UNKNOWN_TOPIC_OR_PARTITION, INVALID_CONFIG for a topic
    /// without `yeoul.get.enable`, or LEADER_NOT_AVAILABLE without a proven answer. The broker has retried already.
    pub async fn get_value(&mut self, request: &GetValueRequest) -> Result<GetValueResponse, ClientError> {
        let deadline = self.retry_deadline();
        let response = loop {
            match self.get_value_once(request).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                Ok(it) if it.error_code == ErrorCode::BrokerNotAvailable.code() && self.pause(deadline).await => {}
                response => break response?,
            }
        };
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }

    async fn get_value_once(&mut self, request: &GetValueRequest) -> Result<GetValueResponse, ClientError> {
        let broker = self.current_connection().await?.for_own_requests().await?;
        broker.call_within(request, i16::MAX, self.options().request_timeout + HOLD_MAX).await
    }

    /// Returns a view's `as_of_ms`, which is `None` before its first rows, and why it is too old to answer, if it is.
    ///
    /// # Errors
    /// Those of a [lookup](Cluster::get_value).
    pub async fn view_age(&mut self, view: &str) -> Result<(Option<i64>, Option<String>), ClientError> {
        let key = protocol::view::PROGRESS_KEY.into();
        let request = GetValueRequest { topic: view.to_owned(), key, accepts_stale: true, ..Default::default() };
        let GetValueResponse { as_of_ms, staleness, .. } = self.get_value(&request).await?;
        Ok((Some(as_of_ms).filter(|ms| *ms >= 0), Some(staleness).filter(|text| !text.is_empty())))
    }

    /// Returns the number of waiting expiries of a topic with puts.
    /// Returns `None` if its leader does not tell, as to a user without `Read`.
    pub async fn expiry_count(&mut self, topic: &str) -> Option<i64> {
        let leader_id = leader_of(&self.partitions(topic, false).await.ok()?, 0).ok()?;
        let leader = self.node(leader_id).await.ok()?.open_as(REPORT_CLIENT_ID).await.ok()?;
        let request = GetValueRequest { topic: topic.to_owned(), counts_expiries: true, ..Default::default() };
        Some(leader.call(&request).await.ok()?.expiry_count).filter(|count| *count >= 0)
    }

    /// Sends a put to any broker. Repeats a put with an id until it has a decision, or its time is up. Repeats any
    /// other put only if it was not sent, or if a stopping broker has not appended it.
    ///
    /// The caller must check the response. Its error is REQUEST_TIMED_OUT if the put may be written, also after a lost
    /// connection. POLICY_VIOLATION comes with a refusal. UNSUPPORTED_VERSION means that a field needs a higher level
    /// of `yeoul.put.version`, and DUPLICATE_RESOURCE that the id belongs to other writes.
    ///
    /// # Errors
    /// Only if nothing was written, such as [`ClientError::UnsupportedApi`] from Apache Kafka.
    pub async fn put_values(&mut self, request: &PutValuesRequest) -> Result<PutValuesResponse, ClientError> {
        self.put_values_through(&mut None, request).await
    }

    /// Like [`Cluster::put_values`], for a series of puts with ids. `kept` saves them a connection and a login each.
    ///
    /// # Errors
    /// Only if nothing was written.
    pub async fn put_values_through(
        &mut self,
        kept: &mut Option<Connection>,
        request: &PutValuesRequest,
    ) -> Result<PutValuesResponse, ClientError> {
        let deadline = self.retry_deadline();
        let has_id = request.id.is_some();
        let mut unknown_outcome = None;
        loop {
            let outcome = self.put_values_once(kept, request).await;
            let may_repeat = match &outcome {
                Err(error) => error.is_retriable(),
                Ok(response) => match ErrorCode::from(response.error_code) {
                    ErrorCode::None | ErrorCode::PolicyViolation | ErrorCode::DuplicateResource => return outcome,
                    ErrorCode::RequestTimedOut => {
                        unknown_outcome = Some(response.clone());
                        has_id
                    }
                    ErrorCode::LeaderNotAvailable => has_id && !response.is_lasting,
                    ErrorCode::ThrottlingQuotaExceeded => has_id,
                    ErrorCode::BrokerNotAvailable => true,
                    _ => false,
                },
            };

            *kept = None;
            if !(may_repeat && self.pause(deadline).await) {
                // A later attempt that has written nothing says nothing about an earlier one.
                return unknown_outcome.map_or(outcome, Ok);
            }
        }
    }

    /// Fails only before it sends the request.
    async fn put_values_once(
        &mut self,
        kept: &mut Option<Connection>,
        request: &PutValuesRequest,
    ) -> Result<PutValuesResponse, ClientError> {
        let broker = match kept {
            Some(broker) => broker,
            None => kept.insert(self.current_connection().await?.open_as(REPORT_CLIENT_ID).await?),
        };
        // An older broker would skip a new condition, because it has a tag.
        if request.needs_ledger() && broker.version::<PutValuesRequest>(i16::MAX)? == 0 {
            return Ok(PutValuesResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                error_message: Some("Nothing was written: this broker is too old for a field of the put".to_owned()),
                ..PutValuesResponse::default()
            });
        }

        // With an id, another broker can answer in place of a silent one.
        let limit = if request.id.is_some() { HOLD_MAX } else { self.options().request_timeout + HOLD_MAX };
        match broker.call_within(request, i16::MAX, limit).await {
            Ok(response) => {
                broker.throttle(response.throttle_time_ms);
                Ok(response)
            }
            Err(error @ (ClientError::UnsupportedApi(_) | ClientError::Encode(_))) => Err(error),
            Err(error) => Ok(PutValuesResponse {
                error_code: ErrorCode::RequestTimedOut.code(),
                error_message: Some(format!("The put may be written, even later: {error}")),
                ..PutValuesResponse::default()
            }),
        }
    }
}
