//! Stores the ends of the old partitions after a [growth that keeps the order of keys](metadata::growth).
//!
//! The leader of each old partition measures the end in its log, and appends it to a setting of the topic. So the end
//! does not depend on the timestamps of producers, and all coordinators see the same end, also after a failover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::keys::topic::YEOUL_GROWTH_ENDS;
use metadata::growth::{Growth, Parent};
use metadata::{Image, ResourceType, Topic};
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{ErrorCode, Listener, Uuid};
use storage::ReadLimit;

use crate::coordinators::share::window::Window;
use crate::node::{Node, Phase, Retry};
use crate::partitions::{Partition, Partitions};

const PAUSE: Duration = Duration::from_millis(500);
const RETRY: Retry = Retry::after(Duration::from_secs(5));
/// The operation of IncrementalAlterConfigs that extends a list.
const APPEND: i8 = 2;

/// A topic with the parents that this broker leads, and that may have records with moved keys.
type Grown = (Arc<Topic>, Vec<Parent>);
/// The log end offsets at the end of the delay, by topic id, partition and leader epoch.
/// They wait for open transactions.
type LogEnds = BTreeMap<(Uuid, i32, i32), i64>;

/// Starts the task, which runs until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Arc<Partitions>) {
    let work = run(Arc::clone(node), Arc::clone(partitions));
    node.scheduler.spawn("partition-growth", Phase::Broker, work);
}

async fn run(node: Arc<Node>, partitions: Arc<Partitions>) {
    let mut published = node.published.clone();
    let mut log_ends = LogEnds::new();
    let mut retry = RETRY;
    loop {
        let current = node.published();
        let grown = grown_topics(&current.image, node.id);
        if grown.is_empty() && published.wait_for(|newer| newer.offset != current.offset).await.is_err() {
            return;
        }
        drop(current);

        let earlier = std::mem::take(&mut log_ends);
        for (topic, parents) in grown {
            if let Err(reason) = update(&node, &partitions, &topic, parents, &earlier, &mut log_ends).await {
                if retry.should_warn() {
                    let hint = "the brokers need a controller, and the permission AlterConfigs on the topic";
                    tracing::warn!(
                        topic = &*topic.name,
                        reason,
                        hint,
                        "cannot store the ends of old partitions, so groups wait; retrying"
                    );
                }
                retry.wait().await;
            }
        }

        tokio::time::sleep(PAUSE).await;
    }
}

fn grown_topics(image: &Image, node_id: i32) -> Vec<Grown> {
    let of_topic = |topic: &Arc<Topic>| {
        let is_led = |parent: &Parent| topic.partition(parent.partition).is_some_and(|found| found.leader == node_id);
        let parents: Vec<_> =
            Growth::of(image, topic)?.all_parents().filter(|it| it.end != Some(0) && is_led(it)).collect();
        (!parents.is_empty()).then(|| (Arc::clone(topic), parents))
    };
    let configured = image.configs.of_type(ResourceType::TOPIC);
    configured.filter_map(|resource| of_topic(image.topics.by_name(&resource.name)?)).collect()
}

/// Stores the ends that have become known, or that are no longer in the log.
async fn update(
    node: &Node,
    partitions: &Partitions,
    topic: &Topic,
    parents: Vec<Parent>,
    earlier: &LogEnds,
    waiting: &mut LogEnds,
) -> Result<(), String> {
    let mut found = Vec::new();
    for parent in parents {
        let Ok(led) = partitions.by_name(&topic.name, parent.partition) else { continue };
        let log = &led.log;
        let key = (topic.id, parent.partition, led.leader_epoch);
        match parent.end {
            // librdkafka commits only after a record, so it would never reach an end before the log start.
            Some(end) if end <= led.log_start_offset() => found.push((parent, led, 0)),
            // Only an unclean election shortens a log that far.
            Some(end) if end <= log.log_end_offset() => {}
            None if node.host.clock.now_ms() < parent.step.due_ms() => {}
            _ => {
                let log_end = *waiting.entry(key).or_insert(earlier.get(&key).copied().unwrap_or(log.log_end_offset()));
                found.extend(last_record_end(partitions, &led, log_end).await.map(|end| (parent, led, end)));
            }
        }
    }

    if found.is_empty() {
        return Ok(());
    }

    // A former leader lacks the records of its successor.
    node.catch_up().await.map_err(|error| error.to_string())?;
    let is_current =
        |led: &Partition| partitions.served.current(led).is_some_and(|now| now.leader_epoch == led.leader_epoch);
    let ends: Vec<_> =
        found.iter().filter(|(_, led, _)| is_current(led)).map(|(parent, _, end)| parent.end_text(*end)).collect();
    if ends.is_empty() { Ok(()) } else { store(node, topic, ends.join(",")).await }
}

/// Returns the offset after the last committed record below `log_end`, or 0. Groups need not commit markers and aborted
/// records. `None` while a transaction below `log_end` is open, or if a read fails.
async fn last_record_end(partitions: &Partitions, led: &Arc<Partition>, log_end: i64) -> Option<i64> {
    if led.log.last_stable_offset() < log_end {
        return None;
    }

    let mut end = log_end;
    let mut length = 1_i64;
    while end > led.log_start_offset() {
        let start = (end - length).max(led.log_start_offset());
        let mut offset = start;
        let mut found = None;
        while offset < end {
            let window = Window::read(partitions.reader(), led, offset, ReadLimit::LastStable, false).await.ok()?;
            found = window.record_ends().take_while(|record_end| *record_end <= log_end).last().or(found);
            offset = Some(window.end_offset()).filter(|next| *next > offset)?;
        }
        if found.is_some() {
            return found;
        }
        end = start;
        length = length.saturating_mul(2);
    }
    Some(0)
}

async fn store(node: &Node, topic: &Topic, ends: String) -> Result<(), String> {
    let config = AlterableConfig {
        name: YEOUL_GROWTH_ENDS.name.to_owned(),
        config_operation: APPEND,
        value: Some(ends.clone()),
    };
    let resource = AlterConfigsResource {
        resource_type: ResourceType::TOPIC.0,
        resource_name: topic.name.to_string(),
        configs: vec![config],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };

    let sent = node.change_or_ask(&request, |context| {
        controller::incremental_alter_configs(context, &request, Listener::Controller, node.host.clock.now_ms())
    });
    let response = node.applied(sent.await.map_err(|error| error.to_string())?).await;
    if let Some(failed) = response.responses.into_iter().find(|result| result.error_code != 0) {
        return Err(failed.error_message.unwrap_or_else(|| ErrorCode::from(failed.error_code).message().to_owned()));
    }
    tracing::info!(
        topic = &*topic.name,
        ends,
        "stored how far groups must read old partitions before they get the new ones"
    );
    Ok(())
}
