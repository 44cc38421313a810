//! Sends the requests about erasures, and waits for their effects.

use std::time::Duration;

use admin::erasure::{Receipt, State, Transport};
use client::erasure::{Pages, with_flags};
use client::reading::Remote;
use client::{ClientError, ClientOptions, Cluster, Connection, REPORT_CLIENT_ID};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use protocol::messages::{
    ConfirmErasureRequest, DescribeErasuresRequest, DescribedErasure, EraseRecordsRequest, EraseRecordsResponse,
    ErasureEntry, ErasurePlace,
};
use protocol::{ApiError, ApiKey, ErrorCode, Request, Uuid};
use tokio::time::{Instant, sleep, timeout};
use yeoul_tools::connection::{Brokers, Settings, connect};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say, say_text};
use yeoul_tools::terminal::progress::waiting;

use super::{Erasure, text};

pub const POLL: Duration = Duration::from_millis(100);
const SHORT_POLL: Duration = Duration::from_millis(10);
/// The time limit for an answer that the erasure does not need.
const PATIENCE: Duration = Duration::from_secs(3);
/// A healthy lake reports within this time. Until then, `--wait` does not advise deleting its table.
const LAKE_PATIENCE: Duration = Duration::from_secs(30);
/// The last version of OffsetFetch that names topics.
const OFFSET_FETCH_VERSION: i16 = 9;

/// A client that may send Yeoul's own requests.
pub struct Client {
    pub cluster: Cluster,
    pub source: Remote,
    pub registry: formats::remote::Client,
    /// The first broker gets the next request. It moves to the end if it fails. `None` stands for any broker.
    routes: Vec<Option<i32>>,
    /// The connection flags for suggested commands.
    pub flags: String,
}

impl Transport for Client {
    async fn send<R: Request>(&mut self, node_id: Option<i32>, request: &R) -> Option<R::Response> {
        let version = if R::API_KEY == ApiKey::OFFSET_FETCH { OFFSET_FETCH_VERSION } else { R::MAX_VERSION };
        let connection = timeout(PATIENCE, self.connection(node_id)).await;
        connection.ok()?.ok()?.call_within(request, version, PATIENCE).await.ok()
    }
}

impl Client {
    pub async fn connect(brokers: &Brokers, registry: &RegistryFlag) -> Result<Client, Failure> {
        let settings = Settings::read(brokers.command_config.as_deref(), &[])?;
        let options = settings.client(REPORT_CLIENT_ID, DEFAULT_API_TIMEOUT_MS)?;
        let options = ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..options };
        let mut cluster = connect(&brokers.bootstrap_server, options).await?;
        if cluster.any_connection().await?.version::<DescribeErasuresRequest>(0).is_err() {
            return Err(Failure::failed(
                "This node cannot erase records: it is Apache Kafka, an older Yeoul, or no broker. All nodes must run Yeoul",
            ));
        }

        // With the addresses of all brokers, the command survives the loss of this one.
        let ids = cluster.metadata(Some(&[]), false).await?.brokers.into_iter().map(|it| Some(it.node_id));
        let registry = registry.client(&settings, &cluster)?;
        let source = Remote::new(&cluster);
        Ok(Client { cluster, source, registry, routes: ids.chain([None]).rev().collect(), flags: brokers.flags() })
    }

    /// Repeats a request while its error is temporary.
    /// Each attempt uses another broker, because one can be cut off from the controller.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        error: fn(&R::Response) -> (i16, Option<String>),
    ) -> Result<R::Response, ClientError> {
        let deadline = Instant::now() + self.cluster.options().retry_for;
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
    pub async fn erase(&mut self, request: &EraseRecordsRequest) -> Result<EraseRecordsResponse, Failure> {
        let answer =
            waiting("asking the controller", self.call(request, |it| (it.error_code, it.error_message.clone()))).await;
        let reason = |error| with_flags(&format!("Topic `{}`: {error}", request.topic_name), &self.flags);
        answer.map_err(reason).map_err(Failure::Failed)
    }

    /// Lets the controller check all requests before it executes one. Returns whether they will raise the feature.
    pub async fn validate(&mut self, requests: &[EraseRecordsRequest]) -> Result<bool, Failure> {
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

    /// Adds each accepted request to `erasures`, also if a later one fails.
    /// Returns when the reachable brokers hide the records.
    pub async fn execute(
        &mut self,
        requests: &[EraseRecordsRequest],
        erasures: &mut Vec<Erasure>,
    ) -> Result<(), Failure> {
        for (index, request) in requests.iter().enumerate() {
            let id = request.erasure_id;
            let topic = request.topic_name.clone();
            if let Err(failure) = self.erase(request).await {
                let reason = failure.into_reason();
                let count = requests.len();
                return Err(Failure::Failed(format!(
                    "{reason}\nThe controller has confirmed {index} of {count} requests. Remove the cause, and repeat the command for the rest."
                )));
            }

            let records = ErasureEntry::record_count(&request.entries);
            erasures.push(Erasure {
                id,
                topic,
                state: State::Pending,
                records,
                dead_letter_topics: request.dead_letter_topics.clone(),
                is_earlier: false,
            });
        }

        // Brokers apply the metadata log in order, so the last erasure stands for all.
        if let Some(last) = requests.last() {
            self.wait_for_brokers(last.erasure_id, |_| true).await;
        }
        Ok(())
    }

    /// Waits a short time until each broker knows a change of an erasure.
    async fn wait_for_brokers(&mut self, erasure_id: Uuid, has_change: fn(&DescribedErasure) -> bool) {
        let request = DescribeErasuresRequest { erasure_id, ..Default::default() };
        let brokers = self.cluster.metadata(Some(&[]), false).await.unwrap_or_default().brokers;
        for id in brokers.iter().map(|broker| broker.node_id) {
            let deadline = Instant::now() + PATIENCE;
            loop {
                match self.send(Some(id), &request).await {
                    Some(response) if response.erasures.iter().any(has_change) => break,
                    Some(_) if Instant::now() < deadline => sleep(SHORT_POLL).await,
                    _ => {
                        say(format_args!(
                            "Broker {id} is late or unreachable. It applies the request when it catches up."
                        ));
                        break;
                    }
                }
            }
        }
    }

    pub async fn skip_table(&mut self, id: Uuid, forgotten_location: Option<String>) -> Result<(), Failure> {
        let request = ConfirmErasureRequest {
            erasure_ids: vec![id],
            node_id: ErasurePlace::TABLE,
            skips_table: true,
            location: forgotten_location.unwrap_or_default(),
            ..Default::default()
        };

        let answer = self.call(&request, |it| (it.error_code, it.error_message.clone())).await;
        answer.map_err(|error| Failure::Failed(with_flags(&format!("Cannot skip the table: {error}"), &self.flags)))?;
        let is_skipped = |erasure: &DescribedErasure| {
            erasure
                .places
                .iter()
                .all(|place| (place.node_id, place.state) != (ErasurePlace::TABLE, ErasurePlace::PENDING))
        };
        self.wait_for_brokers(id, is_skipped).await;
        Ok(())
    }

    /// The id zero selects all erasures.
    pub async fn describe(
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

    pub async fn receipts(&mut self, id: Uuid, include_entries: bool) -> Result<Vec<Receipt>, ClientError> {
        Ok(self.describe(id, include_entries).await?.iter().map(|it| Receipt::new(it, &self.flags)).collect())
    }

    pub async fn receipt(&mut self, id: Uuid) -> Result<Receipt, Failure> {
        match self.receipts(id, true).await?.pop() {
            // The id zero has selected all erasures.
            Some(receipt) if !id.is_zero() => Ok(receipt),
            _ => Err(self.unknown(id)),
        }
    }

    /// Prints each change until no place is pending. An outage of any length does not end the wait.
    pub async fn wait(&mut self, id: Uuid) -> Result<Receipt, Failure> {
        let mut shown = String::new();
        let mut known_at = Instant::now();
        let started = Instant::now();
        loop {
            match self.receipts(id, false).await.map(|mut receipts| receipts.pop()) {
                Ok(Some(receipt)) if receipt.state != State::Pending => return Ok(receipt),
                Ok(Some(receipt)) => {
                    let progress = text::progress(&receipt, started.elapsed() >= LAKE_PATIENCE);
                    if progress != shown {
                        say_text(&progress);
                    }
                    shown = progress;
                    known_at = Instant::now();
                }
                // A broker that has just started can be behind.
                Ok(None) if known_at.elapsed() < self.cluster.options().retry_for => {}
                Ok(None) => return Err(self.unknown(id)),
                Err(error) if error.is_retriable() => known_at = Instant::now(),
                Err(error) => {
                    return Err(Failure::Failed(format!(
                        "Erasure {id} continues, but the command cannot follow it: {error}"
                    )));
                }
            }
            sleep(POLL).await;
        }
    }

    fn unknown(&self, id: Uuid) -> Failure {
        Failure::failed(format_args!(
            "The cluster has no erasure {id}, or you may not describe its topic. It keeps a receipt for 30 days. `yeoul erase{} --list` lists them",
            self.flags
        ))
    }
}
