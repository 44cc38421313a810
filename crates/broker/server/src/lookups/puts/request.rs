//! Passes a put to the leader, until it has an answer or its time is up.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use lookup::Obstacle;
use lookup::put::{PUT_BYTES_MAX, size_bytes};
use metadata::{Image, PUT_VERSION, Topic};
use protocol::messages::{ForwardPutRequest, ForwardPutResponse, ForwardedPut, PutValuesRequest, PutValuesResponse};
use protocol::{ErrorCode, ledger};
use quota::Holder;
use tokio::time::{Instant, timeout_at};

use super::rounds::submit;
use super::{Attempt, CHANGING, failure, not_written, unknown_outcome, validate_put};
use crate::lookups::pools::owner;
use crate::lookups::request::{PATIENCE, RETRY};
use crate::lookups::rounds::view_of;
use crate::lookups::{Lookups, newest_metadata};
use crate::membership::quorum_read::confirm_metadata;
use crate::node::broker_channel::{NOT_SENT, OTHER_VERSION};

/// A shorter attempt would often turn a known obstacle into an unknown outcome.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(250);
const NEEDS_LEVEL: &str = "`id`, `reason`, `expires`, `if_present` and a condition without an action need level 2 of \
                           yeoul.put.version. Upgrade all nodes, and run `yeoul features --bootstrap-server BROKER \
                           upgrade --feature yeoul.put.version=2`";

/// The client of a put, as this broker has authenticated it.
pub(crate) struct Sender<'a> {
    pub(crate) principal: &'a str,
    pub(crate) holder: Holder,
}

/// Answers a request whose sender may read and write the topic.
pub(crate) async fn put(lookups: &Arc<Lookups>, sender: &Sender<'_>, request: &PutValuesRequest) -> PutValuesResponse {
    if let Err(invalid) = validate_put(request) {
        return not_written(ErrorCode::InvalidRequest, &invalid.message);
    }
    if size_bytes(&request.writes) > PUT_BYTES_MAX {
        return not_written(ErrorCode::MessageTooLarge, "the put exceeds 64 KiB");
    }

    let response = repeat_attempts(lookups, sender, request).await;
    lookups.put_counts.add(&response);
    response
}

async fn repeat_attempts(lookups: &Arc<Lookups>, sender: &Sender<'_>, request: &PutValuesRequest) -> PutValuesResponse {
    let deadline = Instant::now() + PATIENCE;
    let mut retry = RETRY;
    loop {
        let Obstacle { reason, is_lasting } = match attempt(lookups, sender, request, deadline).await {
            Ok(response) => return response,
            Err(obstacle) => obstacle,
        };

        if lookups.node.stopping.get() {
            return not_written(ErrorCode::BrokerNotAvailable, "this broker is stopping. Ask another one");
        }
        if is_lasting {
            return PutValuesResponse { is_lasting, ..not_written(ErrorCode::LeaderNotAvailable, &reason) };
        }
        if Instant::now() + retry.pause() + ATTEMPT_TIME_MIN >= deadline {
            return not_written(ErrorCode::LeaderNotAvailable, &format!("{reason}. Try again, or run `yeoul status`"));
        }
        retry.wait().await;
        retry.back_off();
    }
}

/// Each wait has its own timeout, because only its step knows whether the put may be written.
async fn attempt(
    lookups: &Arc<Lookups>,
    sender: &Sender<'_>,
    request: &PutValuesRequest,
    deadline: Instant,
) -> Attempt {
    let node = &lookups.node;
    let mut newest = newest_metadata(node);
    let lacks_level = |image: &Image| image.features.level(PUT_VERSION) < ledger::LEVEL && request.needs_ledger();
    // Another broker can have created the topic, or raised the level, a moment ago.
    if !newest.image.configs.has_puts(&request.topic) || lacks_level(&newest.image) {
        let confirmation = async {
            let _turn = lookups.pools.refusals.take(&sender.holder).await;
            confirm_metadata(node, &lookups.membership).await
        };
        timeout_at(deadline, confirmation).await.or(Err("the controllers do not answer in time"))??;
        newest = newest_metadata(node);
    }
    let image: &Image = &newest.image;
    let Some(topic) = image.topics.by_name(&request.topic).filter(|it| image.configs.has_puts(&it.name)) else {
        return Ok(without_puts(image, &request.topic));
    };
    if lacks_level(image) {
        return Ok(not_written(ErrorCode::UnsupportedVersion, NEEDS_LEVEL));
    }

    let erasures = lookups.partitions.erasures.digest(topic.id);
    let view = view_of(lookups, &image.cluster, topic)?;
    let leader_id = *view.nodes.first().ok_or(CHANGING)?;
    let view = Bytes::copy_from_slice(&view.digest);
    let PutValuesRequest { writes, id, reason, .. } = request.clone();
    let user = sender.principal.to_owned();
    let put = ForwardedPut { topic_id: topic.id, view, timeout_ms: 0, writes, id, reason, user };
    let response = if leader_id == node.id {
        submit(lookups, put, deadline).await?
    } else {
        Box::pin(forward(lookups, topic, leader_id, put, deadline)).await?
    };

    // A refusal and a repetition show stored values, and have waited for the round's commit.
    let shows_values = response.refusal.is_some() || response.is_repeated;
    if shows_values && lookups.partitions.erasures.digest(topic.id) != erasures {
        return Err("an erasure has begun".into());
    }
    Ok(response)
}

fn without_puts(image: &Image, name: &str) -> PutValuesResponse {
    if image.topics.by_name(name).is_none() {
        let reason = format!("the topic {name:.249} does not exist. `yeoul topics list` shows the topics");
        return not_written(ErrorCode::UnknownTopicOrPartition, &reason);
    }

    let reason = format!(
        "the topic {name} lacks yeoul.put.enable=true, which only a new topic can get: `yeoul topics create NAME \
         --puts`"
    );
    not_written(ErrorCode::InvalidConfig, &reason)
}

async fn forward(lookups: &Lookups, topic: &Topic, leader_id: i32, put: ForwardedPut, deadline: Instant) -> Attempt {
    let holder = format!("puts of {} at broker {leader_id}", owner(&lookups.node, &topic.name));
    let turn = timeout_at(deadline - ATTEMPT_TIME_MIN, lookups.pools.questions.take(&holder)).await;
    let _turn = turn.map_err(|_| format!("too many puts wait for broker {leader_id}"))?;

    let time_limit = deadline.saturating_duration_since(Instant::now());
    let put = ForwardedPut { timeout_ms: time_limit.as_millis() as i32, ..put };
    let request = ForwardPutRequest { sender: lookups.node.proof(), put };
    let response = match lookups.node.ask_node(leader_id, &request, time_limit).await {
        Ok(response) => response.outcome,
        Err(ErrorCode::UnsupportedVersion) => return Err(format!("broker {leader_id} {OTHER_VERSION}").into()),
        Err(NOT_SENT) => return Err(format!("broker {leader_id} accepts no connection").into()),
        // The check of the sender precedes all work.
        Err(ErrorCode::ClusterAuthorizationFailed) => {
            return Err(format!("broker {leader_id} does not accept this broker").into());
        }
        Err(_) => return Ok(unknown_outcome(&format!("broker {leader_id} does not answer"))),
    };

    if response.error_code != ErrorCode::LeaderNotAvailable.code() {
        return Ok(response);
    }
    let reason = format!("on broker {leader_id}, {}", response.error_message.unwrap_or_default());
    Err(Obstacle { reason, is_lasting: response.is_lasting })
}

/// Answers the put that another broker has forwarded. An obstacle travels as `LEADER_NOT_AVAILABLE`.
pub(crate) async fn answer_forwarded(
    lookups: &Arc<Lookups>,
    ForwardPutRequest { put, .. }: ForwardPutRequest,
) -> Result<ForwardPutResponse, ErrorCode> {
    let ForwardedPut { writes, id, reason, .. } = put.clone();
    let request = PutValuesRequest { writes, id, reason, ..Default::default() };
    if validate_put(&request).is_err() || size_bytes(&put.writes) > PUT_BYTES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }

    let time_limit = Duration::from_millis(u64::try_from(put.timeout_ms).unwrap_or(0)).min(PATIENCE);
    let response = match submit(lookups, put, Instant::now() + time_limit).await {
        Ok(response) => response,
        Err(Obstacle { reason, is_lasting }) => {
            PutValuesResponse { is_lasting, ..failure(ErrorCode::LeaderNotAvailable, reason) }
        }
    };
    Ok(ForwardPutResponse { error_code: 0, outcome: response })
}
