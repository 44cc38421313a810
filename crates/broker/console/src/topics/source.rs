//! Lets a [reading](client::reading) send its requests as the viewer.

use std::time::Duration;

use client::reading::{Lack, Leaders, ReadError, Source};
use client::{ClientError, Partition};
use protocol::{ErrorCode, Request, Uuid};

use super::leaders::{Failure, reasons, unavailable};
use super::messages::FETCH_TIMEOUT;
use crate::prelude::*;

/// A new leader needs a moment to open its log.
const LEADER_PATIENCE: Duration = Duration::from_millis(300);

impl Source for Context {
    async fn confirm(&mut self, _: &str) -> Result<bool, ReadError> {
        Ok(self.inspector().confirms_leaders().await)
    }

    async fn leaders(&mut self, topic: &str) -> Result<Leaders, ReadError> {
        let image = self.inspector().image();
        let topic = image.topics.by_name(topic).ok_or(ReadError::Deleted)?;

        let mut partitions = Vec::new();
        for (partition, known) in topic.partitions() {
            // The image keeps a fenced broker as the leader of a partition with one replica.
            let leader = known.leading_broker().filter(|leader| image.cluster.is_active(*leader)).unwrap_or(-1);
            partitions.push(Partition { partition, leader, leader_epoch: known.leader_epoch });
        }
        Ok(Leaders { topic_id: topic.id, partitions })
    }

    async fn send<R: Request>(&mut self, leader: i32, request: &R) -> Result<R::Response, ClientError> {
        let response = self.inspector().send_within(self.viewer(), leader, request, FETCH_TIMEOUT).await;
        response.map_err(|error| match error.code() {
            Some(code) => ClientError::refused(code),
            None => ClientError::Disconnected(format!("broker {leader}")),
        })
    }

    fn patience(&self, error: &ClientError) -> Duration {
        // A quota or the store delays the records. The time limit of the page ends these attempts.
        if error.code() == Some(ErrorCode::OffsetNotAvailable) { Duration::MAX } else { LEADER_PATIENCE }
    }

    fn may_have_erasure(&self, topic_id: Uuid, after_ms: i64) -> bool {
        let image = self.inspector().image();
        image.erasures.iter().any(|it| it.request.topic_id == topic_id && it.request.time_ms > after_ms)
    }
}

/// The records of an open transaction are not committed, so an answer is whole without them.
pub(super) fn is_harmless(lack: &Lack) -> bool {
    matches!(lack, Lack::OpenTransaction { .. })
}

/// Returns an error whose text starts with the `outcome`.
pub(super) fn unread(cx: &Context, outcome: &Html, error: ReadError) -> Error {
    let (partition, failure) = match error {
        ReadError::Partition { partition, leader: ..0, .. } => (partition, Failure { broker: None, error: None }),
        ReadError::Partition { partition, leader, error } => {
            (partition, Failure { broker: Some(leader), error: error.code() })
        }
        error => {
            return Error::conflict(html! { (outcome) " " (t!(cx, "Cause: {reason}.", reason = error.to_string())) });
        }
    };
    Error::unavailable(html! { (outcome) (reasons(cx, &unavailable(&[(partition, failure)].into()))) })
}

/// The same for a lack.
pub(super) fn lacking(cx: &Context, outcome: &Html, lack: Lack) -> Error {
    let reason = t!(cx, "Cause: {reason}.", reason = lack.to_string());
    Error::unavailable(
        html! { (outcome) " " (reason) " " (t!(cx, "Check the problems on the overview, and try again.")) },
    )
}
