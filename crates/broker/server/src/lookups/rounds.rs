//! Asks the leaders for the waiting keys of a topic, and answers such questions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::reading::LiveOffsets;
use futures::future::join_all;
use lookup::{Obstacle, View};
use protocol::messages::{FindValuesRequest, FindValuesResponse, RoundFinding, RoundKey, RoundQuestion, RoundReply};
use protocol::{ErrorCode, Uuid};
use quota::Holder;
use replica::Replica;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::pools::owner;
use super::request::{KEYS_MAX, reserve};
use super::{Lookups, indexed, is_enabled, newest_metadata};
use crate::membership::quorum_read::confirm_metadata;
use crate::node::broker_channel::OTHER_VERSION;
use crate::partitions::Partition;
use crate::security::shares::Shares;

const WAITERS_MAX: usize = 128;
/// The time for a broker's own work. It ends before [`REPLY_TIMEOUT`], so that the reason arrives.
pub(super) const WORK_TIMEOUT: Duration = Duration::from_secs(3);
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);
pub(super) const CHANGING: &str = "the topic or its setting yeoul.get.enable is changing";

/// A request that waits for a round.
pub(super) struct Waiter {
    pub(super) keys: Vec<RoundKey>,
    pub(super) result: oneshot::Sender<Result<Vec<RoundFinding>, Obstacle>>,
}

/// Runs one round at a time. So each round starts after its requests have arrived.
pub(super) async fn run(lookups: &Arc<Lookups>, topic_id: Uuid, mut arrivals: mpsc::UnboundedReceiver<Waiter>) {
    let mut waiters: Vec<Waiter> = Vec::new();
    while !waiters.is_empty() || arrivals.recv_many(&mut waiters, WAITERS_MAX).await > 0 {
        waiters.retain(|waiter| !waiter.result.is_closed());
        if waiters.is_empty() {
            continue;
        }

        // The keys of one request must show one moment, so they have their own round.
        if waiters[0].keys.len() > 1 {
            let Waiter { keys, result } = waiters.remove(0);
            let _ = result.send(round(lookups, Arc::new(RoundQuestion { topic_id, keys, is_one_moment: true })).await);
            continue;
        }

        let keys: Vec<_> = waiters.iter().take_while(|it| it.keys.len() == 1).map(|it| it.keys[0].clone()).collect();
        let count = keys.len();
        let results: Vec<_> =
            match round(lookups, Arc::new(RoundQuestion { topic_id, keys, is_one_moment: false })).await {
                Ok(findings) => findings.into_iter().take(count).map(|finding| Ok(vec![finding])).collect(),
                Err(obstacle) => vec![Err(obstacle); count],
            };
        for (waiter, result) in waiters.drain(..results.len()).zip(results) {
            let _ = waiter.result.send(result);
        }
    }
}

async fn round(lookups: &Arc<Lookups>, question: Arc<RoundQuestion>) -> Result<Vec<RoundFinding>, Obstacle> {
    confirm_metadata(&lookups.node, &lookups.membership).await?;
    let newest = newest_metadata(&lookups.node);
    let topic = newest.image.topics.by_id(question.topic_id).ok_or(CHANGING)?;
    let view = view_of(lookups, &newest.image.cluster, topic)?;
    let owner = Holder::from(owner(&lookups.node, &topic.name));
    let asks = Vec::from_iter(view.nodes.iter().map(|node_id| ask(lookups, *node_id, &owner, Arc::clone(&question))));
    view.verdict(join_all(asks).await)
}

pub(super) fn view_of(
    lookups: &Lookups,
    cluster: &metadata::Cluster,
    topic: &metadata::Topic,
) -> Result<View, Obstacle> {
    Ok(View::of(cluster, topic)?.with_erasures(lookups.partitions.erasures.digest(topic.id)))
}

async fn ask(lookups: &Arc<Lookups>, node_id: i32, owner: &Holder, question: Arc<RoundQuestion>) -> Option<RoundReply> {
    let replies = &lookups.pools.replies;
    if node_id == lookups.node.id {
        return Some(counted(replies, owner, reply(lookups, question).await));
    }
    let holder = format!("{owner} at broker {node_id}");
    let _turn = timeout(REPLY_TIMEOUT, lookups.pools.questions.take(&holder)).await.ok()?;
    let request = FindValuesRequest { sender: lookups.node.proof(), question: Arc::unwrap_or_clone(question) };
    match Box::pin(lookups.node.ask_node(node_id, &request, REPLY_TIMEOUT)).await {
        Err(ErrorCode::UnsupportedVersion) => {
            Some(RoundReply { obstacle: format!("the process {OTHER_VERSION}"), ..RoundReply::default() })
        }
        response => Some(counted(replies, owner, response.ok()?.reply)),
    }
}

/// Drops the whole reply if the owner has no room for it, because its records share one buffer.
fn counted(replies: &Shares, owner: &Holder, mut reply: RoundReply) -> RoundReply {
    for record in reply.findings.iter_mut().flat_map(|it| &mut it.records) {
        if let Err(obstacle) = reserve(replies, owner, record) {
            return RoundReply { obstacle: obstacle.reason, ..RoundReply::default() };
        }
    }
    reply
}

/// Answers the question of another broker.
pub(crate) async fn answer(
    lookups: &Arc<Lookups>,
    request: FindValuesRequest,
) -> Result<FindValuesResponse, ErrorCode> {
    if request.question.keys.len() > KEYS_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(FindValuesResponse { error_code: 0, reply: reply(lookups, Arc::new(request.question)).await })
}

async fn reply(lookups: &Arc<Lookups>, question: Arc<RoundQuestion>) -> RoundReply {
    let outcome = timeout(WORK_TIMEOUT, look_up(lookups, question)).await;
    match outcome.unwrap_or_else(|_| Err("the disk or the schema registry does not answer in time".into())) {
        Ok(reply) => reply,
        Err(Obstacle { reason, is_lasting }) => RoundReply { obstacle: reason, is_lasting, ..RoundReply::default() },
    }
}

async fn look_up(lookups: &Arc<Lookups>, question: Arc<RoundQuestion>) -> Result<RoundReply, Obstacle> {
    let newest = newest_metadata(&lookups.node);
    let image = &newest.image;
    // A new process can have older metadata than the previous one, which may have led.
    lookups.membership.incarnation.registration(image).ok_or("the metadata is still loading")?;
    let known = image.topics.by_id(question.topic_id).filter(|it| is_enabled(image, &it.name)).ok_or(CHANGING)?;
    let view = Bytes::copy_from_slice(&view_of(lookups, &image.cluster, known)?.digest);
    let led = led_partitions(lookups, known)?;

    let mut indexes = Arc::clone(&indexed(lookups, known).indexes).lock_owned().await;
    let thread = lookups.pools.reads.take(&owner(&lookups.node, &known.name)).await;
    let lookups = Arc::clone(lookups);
    let found = tasks::spawn_blocking(move || {
        // The work continues after a timeout.
        let _thread = thread;
        if question.is_one_moment {
            return indexes.find_at_once(&lookups, &led, &question.keys);
        }
        indexes.find(&lookups, &led, &question.keys)
    });
    let findings = found.await.map_err(|error| error.to_string())??;
    Ok(RoundReply { view, findings, ..RoundReply::default() })
}

/// Returns the offsets of a topic's values at one moment, if this broker leads its only partition. Those of a view
/// include its progress record.
///
/// It needs no round: the reader has confirmed this leader, and the moment is after that.
pub(super) async fn live_offsets(lookups: &Arc<Lookups>, name: &str) -> Option<Bytes> {
    let newest = newest_metadata(&lookups.node);
    let configs = &newest.image.configs;
    let known = newest.image.topics.by_name(name).filter(|_| configs.has_puts(name) || configs.is_view(name))?;
    let partition = led_partitions(lookups, known).ok()?.pop()?;

    let mut indexes = Arc::clone(&indexed(lookups, known).indexes).lock_owned().await;
    let thread = lookups.pools.reads.take(&owner(&lookups.node, name)).await;
    let lookups = Arc::clone(lookups);
    let encoded = tasks::spawn_blocking(move || {
        let _thread = thread;
        let offsets = indexes.with_current(&lookups, &partition, |replica, _| {
            let mut offsets = replica.index.live_offsets();
            offsets.extend(replica.progress().map(|(offset, _)| *offset));
            Ok((!replica.precedes_erasure).then_some(offsets))
        });
        // Puts need not wait for the sort.
        drop(indexes);
        offsets.ok()?.map(LiveOffsets::encode)
    });
    encoded.await.ok()?
}

pub(super) fn led_partitions(lookups: &Lookups, topic: &metadata::Topic) -> Result<Vec<Arc<Partition>>, String> {
    let own = topic.partitions().filter(|(_, known)| known.leading_broker() == Some(lookups.node.id));
    own.map(|(number, known)| {
        let served = lookups.partitions.served.get(topic.id, number).filter(|it| it.leader_epoch == known.leader_epoch);
        let served = served.ok_or("has no open log yet, or still loads its backup");
        served.and_then(checked).map_err(|why| format!("partition {number} {why}"))
    })
    .collect()
}

/// Fails unless the local log has all acknowledged records below its high watermark.
fn checked(partition: Arc<Partition>) -> Result<Arc<Partition>, &'static str> {
    if !partition.has_enough_in_sync() {
        return Err("has fewer in-sync replicas than min.insync.replicas");
    }
    if partition.log.local_log_start_offset() > partition.log_start_offset() {
        return Err("has records that are only in the tier");
    }
    partition.check(Replica::check_latest_offset).or(Err("has a new leader, which waits for its followers"))?;
    Ok(partition)
}

#[cfg(test)]
mod tests {
    use protocol::messages::ValueRecord;

    use super::*;

    #[test]
    fn a_reply_counts_for_its_owner_until_a_request_takes_its_record() {
        let pools = crate::lookups::pools::Pools::default();
        let record = ValueRecord { value: Some(vec![0_u8; 40 << 20].into()), ..ValueRecord::default() };
        let findings = vec![RoundFinding { records: vec![record], ..RoundFinding::default() }];
        let reply = RoundReply { findings, ..RoundReply::default() };
        let receive = |owner: &str| counted(&pools.replies, &owner.into(), reply.clone());

        let mut first = receive("a");
        assert_eq!(["a", "b"].map(|it| receive(it).obstacle.is_empty()), [false, true]);
        reserve(&pools.answers, &"reader".into(), &mut first.findings[0].records[0]).unwrap();
        assert!(receive("a").obstacle.is_empty());
    }
}
