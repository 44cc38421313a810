//! The requests with which the runner of a view follows erasures. The caller repeats them after an error.

use protocol::Uuid;
use protocol::messages::{
    ConfirmErasureRequest, DescribeErasuresRequest, DescribedErasure, EraseRecordsRequest, ErasureEntry,
};
use protocol::records::{ALL_KEYS, UNSEEN};

use super::Pages;
use crate::error::check;
use crate::{ClientError, Cluster, Connection};

impl Cluster {
    /// Returns the erasures that one broker knows. Apache Kafka has none.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn erasures(&mut self, include_entries: bool) -> Result<Vec<DescribedErasure>, ClientError> {
        let broker = self.erasure_connection().await?;
        if broker.version::<DescribeErasuresRequest>(0).is_err() {
            return Ok(Vec::new());
        }

        let mut pages = Pages::new(Uuid::ZERO, include_entries);
        while let Some(request) = pages.request() {
            let response = broker.call(request).await?;
            check(response.error_code, response.error_message.as_deref())?;
            pages.accept(response);
        }
        Ok(pages.finish())
    }

    /// Erases all keys of a view below `start_offset`, to which DeleteRecords has moved the log's start.
    ///
    /// # Errors
    /// The client lacks Read or Delete on the view, or the cluster has no room for an erasure.
    pub async fn erase_deleted_rows(
        &mut self,
        erasure_id: Uuid,
        view: &str,
        start_offset: i64,
        reason: &str,
    ) -> Result<(), ClientError> {
        let topic = self.metadata(Some(&[view.to_owned()]), false).await?.topics.pop().unwrap_or_default();
        check(topic.error_code, None)?;

        let leader_epoch = topic.partitions.first().map_or(0, |partition| partition.leader_epoch);
        let offset = start_offset - 1;
        let entry = ErasureEntry { offset, leader_epoch, timestamp: UNSEEN, key_hash: ALL_KEYS, ..Default::default() };
        let request = EraseRecordsRequest {
            erasure_id,
            topic_id: topic.topic_id,
            topic_name: view.to_owned(),
            reason: reason.to_owned(),
            entries: vec![entry],
            ..Default::default()
        };
        let response = self.erasure_connection().await?.call(&request).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    /// Ends the wait of an erasure for a view. See [`ConfirmErasureRequest::of_view`].
    ///
    /// # Errors
    /// The client lacks Alter on the erasure's topic, or the controller is unreachable.
    pub async fn confirm_view(&mut self, erasure_id: Uuid, view: &str, is_covered: bool) -> Result<(), ClientError> {
        let request = ConfirmErasureRequest::of_view(erasure_id, view, is_covered);
        let response = self.erasure_connection().await?.call(&request).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    pub(super) async fn erasure_connection(&mut self) -> Result<Connection, ClientError> {
        self.any_connection().await?.for_own_requests().await
    }
}
