//! Sends the requests about erasures, and waits for their effects.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use client::erasure::{Pages, with_flags};
use client::reading::Remote;
use client::{ClientError, Cluster, Connection};
use protocol::messages::{
    ConfirmErasureRequest, ConfirmErasureResponse, DescribeErasuresRequest, DescribedErasure, EraseRecordsRequest,
    EraseRecordsResponse, ErasurePlace,
};
use protocol::{ApiError, ApiKey, ErrorCode, Request, Uuid};
use tokio::time::{Instant, sleep, timeout};

use super::{Failure, Receipt};

pub(super) const POLL: Duration = Duration::from_millis(100);
const SHORT_POLL: Duration = Duration::from_millis(10);
/// The time limit for an answer that the erasure does not need.
const PATIENCE: Duration = Duration::from_secs(3);
/// The last version of OffsetFetch that names topics.
const OFFSET_FETCH_VERSION: i16 = 9;

/// A client that may send Yeoul's own requests.
pub struct Client {
    pub(super) cluster: Cluster,
    pub(super) source: Remote,
    /// What a search is doing at the moment.
    pub progress: Rc<RefCell<String>>,
    /// The first broker gets the next request. It moves to the end if it fails. `None` stands for any broker.
    pub(super) routes: Vec<Option<i32>>,
    /// The connection flags for suggested commands.
    pub flags: String,
}

impl Client {
    /// `flags` connect the commands that an error or a notice suggests, each after a space.
    pub async fn new(mut cluster: Cluster, flags: String) -> Result<Client, Failure> {
        if cluster.any_connection().await?.version::<DescribeErasuresRequest>(0).is_err() {
            return Err(Failure::refused(
                "This node cannot erase records: it is Apache Kafka, an older Yeoul, or no broker. All nodes must run Yeoul",
            ));
        }

        // With the addresses of all brokers, the client survives the loss of this one.
        let ids = cluster.metadata(Some(&[]), false).await?.brokers.into_iter().map(|it| Some(it.node_id));
        let source = Remote::new(&cluster);
        Ok(Client { cluster, source, routes: ids.chain([None]).rev().collect(), flags, progress: Rc::default() })
    }

    /// Sends a request once, to a broker or to any broker. Returns `None` if no response arrives within a few seconds.
    pub(super) async fn send<R: Request>(&mut self, node_id: Option<i32>, request: &R) -> Option<R::Response> {
        let version = if R::API_KEY == ApiKey::OFFSET_FETCH { OFFSET_FETCH_VERSION } else { R::MAX_VERSION };
        let connection = timeout(PATIENCE, self.connection(node_id)).await;
        connection.ok()?.ok()?.call_within(request, version, PATIENCE).await.ok()
    }

    /// Repeats a request while its error is temporary.
    /// Each attempt uses another broker, because one can be cut off from the controller.
    pub(super) async fn call<R: Request>(
        &mut self,
        request: &R,
        error: fn(&R::Response) -> (i16, Option<String>),
    ) -> Result<R::Response, ClientError> {
        let deadline = Instant::now() + self.patience();
        loop {
            let failure = match self.call_once(request).await.map(|response| (error(&response), response)) {
                Ok(((0, _), response)) => return Ok(response),
                Ok(((code, message), _)) => ClientError::Refused(ApiError {
                    code: code.into(),
                    message: message.filter(|text| !text.is_empty()),
                }),
                Err(failure) => failure,
            };

            let is_deleted =
                matches!(failure.code(), Some(ErrorCode::InconsistentTopicId | ErrorCode::UnknownTopicOrPartition));
            if is_deleted || !failure.is_retriable() || Instant::now() >= deadline {
                return Err(failure);
            }

            self.routes.rotate_left(1);
            sleep(POLL).await;
        }
    }

    async fn call_once<R: Request>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        self.connection(self.routes[0]).await?.call(request).await
    }

    async fn connection(&mut self, node_id: Option<i32>) -> Result<Connection, ClientError> {
        match node_id {
            Some(id) => self.cluster.node(id).await,
            None => self.cluster.any_connection().await,
        }
    }

    /// Each retry has the same id, so the controller stores the erasure once.
    pub(super) async fn erase(&mut self, request: &EraseRecordsRequest) -> Result<EraseRecordsResponse, Failure> {
        let answer = self.call(request, |it| (it.error_code, it.error_message.clone())).await;
        let reason = |error| with_flags(&format!("Topic `{}`: {error}", request.topic_name), &self.flags);
        answer.map_err(reason).map_err(Failure::Refused)
    }

    /// Lets the controller check all requests before it executes one. Returns whether they will raise the feature.
    pub(super) async fn validate(&mut self, requests: &[EraseRecordsRequest]) -> Result<bool, Failure> {
        let mut raises_feature = false;
        let planned_erasures = i32::try_from(requests.len()).unwrap_or(i32::MAX);
        let entries: usize = requests.iter().map(|request| request.entries.len()).sum();
        let planned_entries = i32::try_from(entries).unwrap_or(i32::MAX);

        for request in requests.iter().cloned() {
            let request = EraseRecordsRequest { validate_only: true, planned_erasures, planned_entries, ..request };
            raises_feature |= self.erase(&request).await?.raised_feature;
        }
        Ok(raises_feature)
    }

    /// Waits a short time until each broker knows a change of an erasure. Returns the brokers that do not.
    pub(super) async fn wait_for_brokers(
        &mut self,
        id: Uuid,
        has_change: impl Fn(&DescribedErasure) -> bool,
    ) -> Vec<i32> {
        let request = DescribeErasuresRequest { erasure_id: id, ..Default::default() };
        let mut late = Vec::new();
        for broker in self.cluster.metadata(Some(&[]), false).await.unwrap_or_default().brokers {
            let deadline = Instant::now() + PATIENCE;
            loop {
                match self.send(Some(broker.node_id), &request).await {
                    Some(response) if response.erasures.iter().any(&has_change) => break,
                    Some(_) if Instant::now() < deadline => sleep(SHORT_POLL).await,
                    _ => break late.push(broker.node_id),
                }
            }
        }
        late
    }

    /// Drops the erasures of a topic with their receipts. Unless `executes`, it only counts them.
    pub async fn drop_receipts(
        &mut self,
        topic: &str,
        forgets_tables: bool,
        executes: bool,
    ) -> Result<ConfirmErasureResponse, ClientError> {
        let request = ConfirmErasureRequest {
            node_id: ErasurePlace::TABLE,
            dropped_topic: topic.to_owned(),
            forgets_tables,
            previews_drop: !executes,
            ..Default::default()
        };
        self.call(&request, |it| (it.error_code, it.error_message.clone())).await
    }

    /// Ends the wait of an erasure for the table. Returns the brokers that do not know that yet.
    pub async fn skip_table(&mut self, id: Uuid, forgotten_location: Option<String>) -> Result<Vec<i32>, Failure> {
        let request = ConfirmErasureRequest {
            erasure_ids: vec![id],
            node_id: ErasurePlace::TABLE,
            skips_table: true,
            location: forgotten_location.unwrap_or_default(),
            ..Default::default()
        };

        let answer = self.call(&request, |it| (it.error_code, it.error_message.clone())).await;
        answer
            .map_err(|error| Failure::Refused(with_flags(&format!("Cannot skip the table: {error}"), &self.flags)))?;
        let is_skipped = |erasure: &DescribedErasure| {
            erasure
                .places
                .iter()
                .all(|place| (place.node_id, place.state) != (ErasurePlace::TABLE, ErasurePlace::PENDING))
        };
        Ok(self.wait_for_brokers(id, is_skipped).await)
    }

    /// Ends the wait of an erasure for a view. Returns the brokers that do not know that yet.
    pub async fn skip_view(&mut self, id: Uuid, view: &str) -> Result<Vec<i32>, Failure> {
        let request = ConfirmErasureRequest::of_view(id, view, false);
        let answer = self.call(&request, |it| (it.error_code, it.error_message.clone())).await;
        answer.map_err(|error| Failure::Refused(format!("Cannot skip the view: {error}")))?;
        Ok(self.wait_for_brokers(id, |erasure| !erasure.places.iter().any(|place| place.awaits_view(view))).await)
    }

    /// The id zero selects all erasures.
    pub(super) async fn describe(
        &mut self,
        erasure_id: Uuid,
        include_entries: bool,
    ) -> Result<Vec<DescribedErasure>, ClientError> {
        let mut pages = Pages::new(erasure_id, include_entries);
        while let Some(request) = pages.request() {
            let response = self.call(request, |it| (it.error_code, it.error_message.clone())).await?;
            pages.accept(response);
        }
        Ok(pages.finish())
    }

    /// Returns the receipts, the oldest first. The id zero selects all.
    pub async fn receipts(&mut self, id: Uuid, include_entries: bool) -> Result<Vec<Receipt>, ClientError> {
        Ok(self.describe(id, include_entries).await?.iter().map(|it| Receipt::new(it, &self.flags)).collect())
    }

    /// Returns a receipt with its entries.
    pub async fn receipt(&mut self, id: Uuid) -> Result<Receipt, Failure> {
        match self.receipts(id, true).await?.pop() {
            // The id zero has selected all erasures.
            Some(receipt) if !id.is_zero() => Ok(receipt),
            _ => Err(self.unknown(id)),
        }
    }

    /// Returns for how long the client repeats a request.
    pub fn patience(&self) -> Duration {
        self.cluster.options().retry_for
    }

    /// Returns the failure for an id without a receipt.
    pub fn unknown(&self, id: Uuid) -> Failure {
        Failure::refused(format_args!(
            "The cluster has no erasure {id}, or you may not describe its topic. It keeps a receipt for 30 days. `yeoul erase{} --list` lists them",
            self.flags
        ))
    }
}
