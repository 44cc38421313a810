//! Saves a message in another topic before a group skips it. [`admin::groups::skip::save_topic`] has the rules.

use std::sync::Arc;

use admin::groups::skip::save_topic::{Settings, Source, like_sources};
use client::{NewTopic, partition_for_key};
use metadata::Topic;
use protocol::ErrorCode;
use protocol::messages::ConfirmErasureRequest;

use super::draft::Draft;
use super::{COPY_BYTES_MAX, any_led_partition, produce, whole_draft};
use crate::prelude::*;
use crate::topics::create::create_as;
use crate::topics::leaders::{check, send};
use crate::topics::messages::{Encoding, Transaction, read_one};
use crate::topics::settings::describe;

/// A copy that the viewer may make, and that its topic keeps.
pub(crate) struct PlannedCopy {
    source: Arc<Topic>,
    partition: i32,
    offset: i64,
    target: String,
    /// `None` if the target exists.
    missing: Option<NewTopic>,
    draft: Draft,
    timestamp_ms: i64,
}

impl PlannedCopy {
    /// Changes nothing. Returns `None` if the offset has no committed message, as at the marker of a transaction.
    pub(crate) async fn new(
        cx: &Context,
        source: &str,
        partition: i32,
        offset: i64,
        target: &str,
    ) -> Result<Option<PlannedCopy>> {
        let source = topic_named(cx, source)?;
        let found = match read_one(cx, Arc::clone(&source), partition, offset, COPY_BYTES_MAX, Encoding::Stored).await {
            Err(error) if error.status == StatusCode::NOT_FOUND => return Ok(None),
            found => found?,
        };
        match found.transaction {
            Some(Transaction::Aborted) => return Ok(None),
            Some(Transaction::Pending) => {
                return Err(Error::conflict(t!(
                    cx,
                    "An open transaction precedes or contains the message. Wait for its end."
                )));
            }
            Some(Transaction::Unknown) => {
                return Err(Error::conflict(t!(
                    cx,
                    "A damaged batch precedes this message, so the outcome of its transaction is unknown."
                )));
            }
            Some(Transaction::Committed) | None => {}
        }

        let timestamp_ms = found.stored_timestamp;
        let draft = whole_draft(cx, found)?;
        let missing = check_target(cx, &source, target, timestamp_ms).await?;
        Ok(Some(PlannedCopy { source, partition, offset, target: target.to_owned(), missing, draft, timestamp_ms }))
    }

    pub(crate) fn creates_topic(&self) -> bool {
        self.missing.is_some()
    }

    /// Returns the address of the copy when all in-sync replicas have it.
    pub(crate) async fn save(self, cx: &Context) -> Result<Url> {
        if let Some(topic) = self.missing {
            create_as(cx, topic, false).await?;
        }

        // Register first. Otherwise the receipt of an erasure in the source could omit the copy.
        let request = ConfirmErasureRequest::of_copy(-1, &self.source.name, &self.target);
        let response = send(cx, &request).await?;
        check(&t!(cx, "The message was not produced."), response.error_code, response.error_message.as_deref())?;
        // An erasure since the plan did not know of the copy, so the message must still exist.
        read_one(cx, self.source, self.partition, self.offset, COPY_BYTES_MAX, Encoding::Stored).await?;

        let target = topic_named(cx, &self.target)?;
        let partition = match &self.draft.key {
            Some(key) => partition_for_key(key, target.partition_count() as i32),
            None => any_led_partition(cx, &target),
        };
        let offset = produce(cx, &target, partition, self.timestamp_ms, &self.draft).await?;
        Ok(urls::topic(&self.target).with("partition", partition).with("offset", offset))
    }
}

/// Checks that the target keeps the copy, or that the viewer can create it. Returns the topic to create.
async fn check_target(cx: &Context, source: &Topic, target: &str, timestamp_ms: i64) -> Result<Option<NewTopic>> {
    cx.require(Operation::Write, ResourceType::Topic, target)?;

    if topic_named(cx, target).is_ok() {
        let settings = settings_of(cx, target).await?;
        if settings.hazard().is_some() || settings.expired_timestamps(cx.now_ms).contains(&timestamp_ms) {
            return Err(Error::conflict(t!(
                cx,
                "Compaction or retention in {topic} could delete the copy. Change [its settings](url).",
                topic = name(target),
                url = urls::topic(target).join("settings")
            )));
        }
        return Ok(None);
    }

    let replicas = source.partitions().map(|(_, partition)| partition.replicas.len()).min();
    let replicas = replicas.map(|count| count.max(cx.inspector().replicas_min()));
    let settings = settings_of(cx, &source.name).await.ok();
    let topic =
        NewTopic { name: target.to_owned(), partitions: Some(1), ..like_sources(&[Source { replicas, settings }]) };
    create_as(cx, topic.clone(), true).await?;
    Ok(Some(topic))
}

async fn settings_of(cx: &Context, topic: &str) -> Result<Settings> {
    let rows = describe(cx, topic).await?;
    Ok(Settings(rows.into_iter().filter_map(|row| Some((row.name, row.value?))).collect()))
}

fn topic_named(cx: &Context, topic: &str) -> Result<Arc<Topic>> {
    let code = ErrorCode::UnknownTopicOrPartition;
    let found = cx.inspector().image().topics.by_name(topic).cloned();
    found.ok_or_else(|| Error::kafka(code, html! { (name(topic)) ": " (code.message()) }))
}
