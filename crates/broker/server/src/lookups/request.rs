//! Repeats rounds for one request, until it has a proven answer or its time is up.

use std::iter::zip;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use config::keys::topic::REMOTE_STORAGE_ENABLE;
use lookup::Obstacle;
use metadata::growth::Growth;
use metadata::{ConfigResource, Topic};
use protocol::messages::{ExpirySetting, FurtherValue, GetValueRequest, GetValueResponse, RoundFinding, ValueRecord};
use protocol::view::Progress;
use protocol::{ApiError, ErrorCode};
use quorum::CommittedImage;
use quota::Holder;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::list::{check_age, expiry_settings};
use super::pools::COUNTED_BYTES_MIN;
use super::replica_index::HEADER_BYTES;
use super::rounds::{CHANGING, WORK_TIMEOUT, Waiter, live_offsets};
use super::{Lookups, keys};
use super::{indexed, is_enabled, newest_metadata};
use crate::membership::quorum_read::{confirm_metadata, confirms_leaders};
use crate::node::internal_topics::is_internal;
use crate::node::{Node, Retry, overrides_in, topic_settings};
use crate::security::shares::{Lease, Shares};

pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// The keys of one request.
pub const KEYS_MAX: usize = 1000;
const KEY_BYTES_MAX: usize = 4096;
const WAIT_MS_MAX: i32 = 5000;
const NO_ROOM: &str = "too many large values are in progress";
pub(super) const RETRY: Retry = Retry::exponential(Duration::from_millis(1), Duration::from_millis(32));

/// Returns a response with an error.
pub(crate) fn refusal(error: ErrorCode, message: String) -> GetValueResponse {
    GetValueResponse { error_code: error.code(), error_message: Some(message), ..GetValueResponse::default() }
}

/// Answers a request whose sender may read the topic. Also returns the bytes of the batches that it has read.
pub(crate) async fn get(
    lookups: &Arc<Lookups>,
    holder: Holder,
    request: &GetValueRequest,
) -> (GetValueResponse, usize) {
    if request.asks_for_expiry {
        return (describe_expiry(lookups, &request.topic).await, 0);
    }
    if request.counts_expiries {
        return (super::puts::count_expiries(lookups, &request.topic).await, 0);
    }
    if request.lists_offsets {
        let live_offsets = timeout(WORK_TIMEOUT, live_offsets(lookups, &request.topic)).await.ok().flatten();
        let bytes = live_offsets.as_ref().map_or(0, Bytes::len);
        return (GetValueResponse { live_offsets, ..GetValueResponse::default() }, bytes);
    }

    let mut lookup = Lookup { lookups, holder, request, read_bytes: 0 };
    let response = lookup.run().await.unwrap_or_else(|error| refusal(error.code, error.into_message()));
    (response, lookup.read_bytes)
}

/// Tells a reading when the topic's values expire, because its user may lack DescribeConfigs. It needs no round.
/// `pending` says that the metadata of this broker can name former leaders.
async fn describe_expiry(lookups: &Lookups, name: &str) -> GetValueResponse {
    let node = &lookups.node;
    let pending = !confirms_leaders(node, &lookups.membership).await;
    let newest = newest_metadata(node);
    if newest.image.topics.by_name(name).is_none() {
        let message = format!("This broker does not know the topic {name:.249}. If the topic is new, try again");
        return refusal(ErrorCode::UnknownTopicOrPartition, message);
    }

    let settings = overrides_in(&newest, &ConfigResource::topic(name));
    let told = expiry_settings(&settings, &topic_settings(&newest, &node.config(), name));
    let expiry_settings = Some(told.into_iter().map(|(name, value)| ExpirySetting { name, value }).collect());
    GetValueResponse { expiry_settings, pending, ..GetValueResponse::default() }
}

struct Lookup<'a> {
    lookups: &'a Arc<Lookups>,
    holder: Holder,
    request: &'a GetValueRequest,
    read_bytes: usize,
}

impl Lookup<'_> {
    async fn run(&mut self) -> Result<GetValueResponse, ApiError> {
        validate(self.request).map_err(|message| ApiError::new(ErrorCode::InvalidRequest, message))?;
        let (topic, mut findings) = self.first_findings().await?;
        let awaited = Vec::from_iter(findings.iter().map(|finding| finding.undecided.clone()));
        let is_pending =
            |findings: &[RoundFinding]| zip(&awaited, findings).any(|(own, it)| lookup::is_pending(own, it));
        let deadline = Instant::now() + Duration::from_millis(self.request.wait_ms.unsigned_abs().into());
        let mut retry = RETRY;
        while is_pending(&findings) && Instant::now() < deadline && !self.lookups.node.stopping.get() {
            let _ = timeout_at(deadline, retry.wait()).await;
            retry.back_off();
            if let Ok(Ok(later)) = timeout_at(deadline, self.round(&topic)).await {
                findings = later;
            }
        }

        let node = &self.lookups.node;
        let settings = indexed(self.lookups, &topic).settings(node);
        let staleness = if settings.is_view { self.staleness(&findings[0], settings.view_age_max_ms)? } else { None };
        let mut answers = Vec::new();
        for (awaited, mut finding) in zip(&awaited, findings) {
            let pending = lookup::is_pending(awaited, &finding);
            if let Some(retention_ms) = settings.retention_ms {
                let expired_below_ms = node.host.clock.now_ms().saturating_sub(retention_ms);
                lookup::drop_expired(&mut finding, expired_below_ms, topic.partition_count())
                    .map_err(|obstacle| self.give_up(&obstacle))?;
            }
            lookup::check_former_retention(&finding, settings.expired_ms)
                .map_err(|obstacle| self.give_up(&obstacle))?;
            answers.push(lookup::response(finding, pending));
        }

        self.lookups.answered.fetch_add(1, Ordering::Relaxed);
        let mut answers = answers.into_iter();
        let first = answers.next().unwrap_or_default();
        let further =
            |it: GetValueResponse| FurtherValue { record: it.record, pending: it.pending, conflicts: it.conflicts };
        let staleness = staleness.unwrap_or_default();
        Ok(GetValueResponse { further_values: answers.map(further).collect(), staleness, ..first })
    }

    /// Returns why a view is too old, or fails unless the request accepts that.
    fn staleness(&self, finding: &RoundFinding, age_max_ms: i64) -> Result<Option<String>, ApiError> {
        let progress = Progress {
            as_of_ms: Some(finding.view_as_of_ms).filter(|ms| *ms >= 0),
            cause: Some(finding.view_cause.clone()).filter(|cause| !cause.is_empty()),
        };
        let staleness = progress.staleness(age_max_ms, self.lookups.node.host.clock.now_ms());
        check_age(staleness, self.request.accepts_stale)
            .map_err(|reason| self.give_up(&Obstacle { reason, is_lasting: true }))
    }

    async fn first_findings(&mut self) -> Result<(Arc<Topic>, Vec<RoundFinding>), ApiError> {
        let deadline = Instant::now() + PATIENCE;
        let mut retry = RETRY;
        let mut obstacle = Obstacle::from("a broker or the schema registry does not answer");
        while let Ok(attempt) = timeout_at(deadline, self.attempt()).await {
            match attempt {
                Ok(outcome) => return outcome,
                Err(newer) => obstacle = newer,
            }

            if self.lookups.node.stopping.get() {
                obstacle = Obstacle { reason: "this broker is stopping. Ask another one".to_owned(), is_lasting: true };
            }
            if obstacle.is_lasting || Instant::now() + retry.pause() >= deadline {
                break;
            }
            retry.wait().await;
            retry.back_off();
        }
        Err(self.give_up(&obstacle))
    }

    /// Counts a lookup without a proven answer, and returns its error.
    fn give_up(&self, obstacle: &Obstacle) -> ApiError {
        self.lookups.unavailable.fetch_add(1, Ordering::Relaxed);
        let advice = if obstacle.is_lasting { "" } else { ". Try again, or run `yeoul status`" };
        let message = format!("The value in the topic {} is unknown: {}{advice}", self.request.topic, obstacle.reason);
        let is_stopping = self.lookups.node.stopping.get();
        let code = if is_stopping { ErrorCode::BrokerNotAvailable } else { ErrorCode::LeaderNotAvailable };
        ApiError::new(code, message)
    }

    async fn attempt(&mut self) -> Result<Result<(Arc<Topic>, Vec<RoundFinding>), ApiError>, Obstacle> {
        let mut topic = self.topic();
        // Another broker can have created or changed the topic a moment ago.
        if topic.is_err() {
            let _turn = self.lookups.pools.refusals.take(&self.holder).await;
            confirm_metadata(&self.lookups.node, &self.lookups.membership).await?;
            topic = self.topic();
        }
        match topic {
            Ok(topic) => Ok(Ok((Arc::clone(&topic), self.round(&topic).await?))),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    async fn round(&mut self, topic: &Topic) -> Result<Vec<RoundFinding>, Obstacle> {
        let mut keys = Vec::new();
        for (key, is_text) in keys_of(self.request) {
            keys.push(keys::forms(self.lookups, &topic.name, key, is_text).await?);
        }
        let (result, received) = oneshot::channel();
        indexed(self.lookups, topic).waiting.send(Waiter { keys, result }).or(Err(CHANGING))?;
        let mut findings = received.await.or(Err(CHANGING))??;

        for finding in &mut findings {
            self.read_bytes = self.read_bytes.saturating_add(usize::try_from(finding.read_bytes).unwrap_or(0));
            if let Some(record) = finding.records.first_mut() {
                reserve(&self.lookups.pools.answers, &self.holder, record)?;
            }
        }
        if let Some(failed) = findings.iter().find(|finding| !finding.obstacle.is_empty()) {
            return Err(Obstacle { reason: failed.obstacle.clone(), is_lasting: failed.is_lasting });
        }
        if findings.len() <= self.request.further_keys.len() {
            return Err("an older leader has not read all keys at once".into());
        }
        Ok(findings)
    }

    fn topic(&self) -> Result<Arc<Topic>, ApiError> {
        let name = &self.request.topic;
        let newest = newest_metadata(&self.lookups.node);
        let Some(topic) = newest.image.topics.by_name(name) else {
            let message = format!("The topic {name:.249} does not exist. `yeoul topics list` shows the topics");
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        if is_enabled(&newest.image, name) {
            return Ok(Arc::clone(topic));
        }

        let message = if is_internal(name) || name == registry::TOPIC {
            format!("The internal topic {name} cannot have yeoul.get.enable")
        } else {
            format!(
                "The topic {name} lacks yeoul.get.enable=true. {}",
                how_to_enable(&self.lookups.node, &newest, topic)
            )
        };
        Err(ApiError::new(ErrorCode::InvalidConfig, message))
    }
}

/// Returns the advice for a topic without lookups. It names all that its command deletes.
fn how_to_enable(node: &Node, newest: &CommittedImage, topic: &Topic) -> String {
    let name = &topic.name;
    let second_topic =
        "write the current values to a second topic with cleanup.policy=compact and yeoul.get.enable=true";
    let command = |policy: &str| {
        format!(
            "run this as a user with AlterConfigs: `yeoul topics alter {name} --bootstrap-server BROKER \
             --config {policy}yeoul.get.enable=true --execute`"
        )
    };

    if topic_settings(newest, &node.config(), name).cleanup_policy.compact {
        format!(
            "The setting deletes nothing, and ends each retention but the topic's own retention.ms. To add it, {}",
            command("")
        )
    } else if newest.image.configs.of_topic(name).get(REMOTE_STORAGE_ENABLE) == Some(true) {
        format!("Lookups need compaction, which a tiered topic cannot have. So {second_topic}")
    } else if Growth::of(&newest.image, topic).is_some() {
        format!(
            "Lookups need compaction, which would keep the old values of the keys that a growth has moved. So {second_topic}"
        )
    } else {
        format!(
            "Lookups need compaction, which deletes the history of each key, and deletes and rejects records without a \
             key. It also replaces the retention by age and size. To keep this topic as it is, {second_topic}. \
             To compact it instead, {}",
            command("cleanup.policy=compact --config ")
        )
    }
}

/// The key of a record, with the record's share of the memory for answers.
struct Reserved {
    key: Bytes,
    _lease: Lease,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.key
    }
}

/// Whether the record of a lookup has 32 KiB or more. It then holds a share of the memory for answers.
pub fn is_large_record(record: &ValueRecord) -> bool {
    memory_bytes(record) >= COUNTED_BYTES_MIN
}

pub(super) fn memory_bytes(record: &ValueRecord) -> usize {
    let size = |key: &Bytes, value: &Option<Bytes>| key.len() + value.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|it| HEADER_BYTES + size(&it.key, &it.value)).sum();
    size(&record.key, &record.value) + headers
}

/// Counts a large record as long as it exists. It can wait for a transaction, a quota and a decoder.
pub(super) fn reserve(answers: &Shares, holder: &Holder, record: &mut ValueRecord) -> Result<(), Obstacle> {
    let bytes = memory_bytes(record);
    if bytes >= COUNTED_BYTES_MIN {
        let mut lease = answers.admit(Arc::clone(holder)).ok_or(NO_ROOM)?;
        if !lease.grow_to(bytes) {
            return Err(NO_ROOM.into());
        }
        // The copy ends an earlier lease, so a slow request does not use the share of the topic's owner.
        record.key = Bytes::from_owner(Reserved { key: Bytes::copy_from_slice(&record.key), _lease: lease });
    }
    Ok(())
}

/// Returns each key, and whether it is a text.
fn keys_of(request: &GetValueRequest) -> Vec<(&[u8], bool)> {
    let mut keys = vec![(&request.key[..], request.is_text)];
    keys.extend(request.further_keys.iter().map(|key| (&key.text[..], !key.is_exact)));
    keys
}

fn validate(request: &GetValueRequest) -> Result<(), &'static str> {
    if request.further_keys.len() >= KEYS_MAX {
        return Err("A lookup has at most 1,000 keys");
    }
    for (key, is_text) in keys_of(request) {
        if key.len() > KEY_BYTES_MAX {
            return Err("The key exceeds 4 KiB");
        }
        if is_text && str::from_utf8(key).is_err() {
            return Err("The key is not UTF-8. Give a binary key as hexadecimal digits");
        }
    }
    if (0..=WAIT_MS_MAX).contains(&request.wait_ms) { Ok(()) } else { Err("wait_ms must be between 0 and 5000") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_records_keep_their_memory_and_displace_neither_small_ones_nor_those_of_another_principal() {
        let memory = crate::lookups::pools::Pools::default().answers;
        let record = |bytes: usize| ValueRecord { value: Some(vec![0_u8; bytes].into()), ..ValueRecord::default() };
        let fits = |holder: &str, bytes| reserve(&memory, &holder.into(), &mut record(bytes)).is_ok();
        let mut first = record(75 << 20);
        reserve(&memory, &"a".into(), &mut first).unwrap();
        assert_eq!([fits("a", COUNTED_BYTES_MIN), fits("a", 100), fits("b", 32 << 20)], [false, true, true]);
        drop(first);
        assert!(fits("a", COUNTED_BYTES_MIN));
    }
}
