//! Writes the events of the shop, and notices when the user deletes or changes its topics.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::{
    ClientError, ClientOptions, Cluster, ConfigResource, ConfigResourceType, NewTopic, Producer, ProducerOptions,
    ProducerRecord, Receipt,
};
use host::{Clock, Host};
use protocol::Uuid;
use protocol::messages::GetValueRequest;
use tokio::sync::watch;
use tokio::time::sleep;
use yeoul_tools::terminal::failure::Failure;

use super::shop::{BEST_SELLER, Event, STOCK, Shop, TOPICS};

const HISTORY_MS: i64 = 3_600_000;
/// Each request costs more than its records, so the shop sends them in rounds.
const ROUND: Duration = Duration::from_millis(500);
const ROUNDS_PER_CHECK: usize = 4;
/// A consumer fetches whole batches. Large batches would appear as bursts in the traffic of the slow group.
const BATCH_BYTES: usize = 4_096;
/// The time for which the running shop repeats a record that fails.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The shop writes its history at the start, and that must age as if it had arrived in time.
const BACKDATED: [(&str, &str); 1] = [("yeoul.retention.arrival.enable", "false")];
/// Lookups need compaction. The lag keeps a day of changes, like the other topics.
const STOCK_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000"), ("yeoul.get.enable", "true")];

/// The id and the number of partitions of each topic. Clients start again when it changes.
pub type Layout = Vec<(Uuid, usize)>;

/// The shop with its connection.
pub struct Trade {
    shop: Shop,
    clock: Arc<dyn Clock>,
    cluster: Cluster,
    layout: watch::Sender<Layout>,
    /// The id of the topic that last got [`STOCK_SETTINGS`].
    configured_stock: Option<Uuid>,
}

/// Returns a client with this `client.id`.
pub async fn connect(address: &str, client_id: &str) -> Result<Cluster, ClientError> {
    Cluster::connect(address, ClientOptions { client_id: client_id.to_owned(), ..ClientOptions::default() }).await
}

/// Creates a topic, unless a waiting consumer of the user was faster.
pub async fn create_topic(cluster: &mut Cluster, name: &str, settings: &[(&str, &str)]) -> Result<(), ClientError> {
    let configs = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    match cluster.create_topic(&NewTopic { name: name.to_owned(), configs, ..NewTopic::default() }).await {
        Err(error) if error.code() == Some(protocol::ErrorCode::TopicAlreadyExists) => Ok(()),
        created => created,
    }
}

/// Waits for the results of all records, and returns the first error.
pub async fn send_all(
    producer: &Producer,
    records: impl IntoIterator<Item = ProducerRecord>,
) -> Result<(), Arc<ClientError>> {
    let mut receipts = Vec::new();
    for record in records {
        receipts.push(producer.send(record).await);
    }
    producer.flush().await;

    for result in receipts.iter().filter_map(Receipt::try_result) {
        result?;
    }
    Ok(())
}

impl Trade {
    /// Creates the topics, and writes the events of the last hour.
    pub async fn open(address: &str, host: &Host) -> Result<Trade, Failure> {
        let mut cluster = connect(address, "shop").await?;
        for name in TOPICS {
            create_topic(&mut cluster, name, if name == STOCK { &STOCK_SETTINGS } else { &BACKDATED }).await?;
        }

        let layout = watch::Sender::new(Layout::new());
        let shop = Shop::opening_at(host.clock.now_ms() - HISTORY_MS);
        let mut trade = Trade { shop, clock: Arc::clone(&host.clock), cluster, layout, configured_stock: None };
        trade.refresh_layout().await?;

        let producer = trade.producer(ProducerOptions::default().delivery_timeout).await?;
        trade.send_due(&producer).await.map_err(Failure::failed)?;
        trade.wait_for_lookups().await;
        Ok(trade)
    }

    /// The broker answers when it has indexed all partitions. The rest of the demo also works without that.
    async fn wait_for_lookups(&mut self) {
        let request = GetValueRequest {
            topic: STOCK.to_owned(),
            key: BEST_SELLER.into(),
            is_text: true,
            wait_ms: 0,
            ..Default::default()
        };
        if let Err(error) = self.cluster.get_value(&request).await {
            tracing::warn!("the topic {STOCK} does not answer lookups yet: {error}");
        }
    }

    /// Returns the changes of the topics.
    pub fn layouts(&self) -> watch::Receiver<Layout> {
        self.layout.subscribe()
    }

    /// Keeps writing. Records that the broker rejects are dropped, and the first error of a series is logged.
    pub async fn run(mut self) -> Infallible {
        let mut has_failed = false;
        loop {
            if let Err(error) = self.write_until_change(&mut has_failed).await {
                if !has_failed {
                    tracing::warn!("the shop cannot write some records, and keeps trying: {error}");
                }
                has_failed = true;
                sleep(ROUND).await;
            }
        }
    }

    async fn write_until_change(&mut self, has_failed: &mut bool) -> Result<(), Arc<ClientError>> {
        self.refresh_layout().await?;
        let producer = self.producer(DELIVERY_TIMEOUT).await?;

        loop {
            for _ in 0..ROUNDS_PER_CHECK {
                self.shop.follow_clock(self.clock.now_ms());
                self.send_due(&producer).await?;
                sleep(ROUND).await;
            }

            *has_failed = false;
            if self.refresh_layout().await? {
                return Ok(());
            }
        }
    }

    /// Returns whether the topics have changed. The request also makes the broker create a deleted topic again.
    async fn refresh_layout(&mut self) -> Result<bool, ClientError> {
        let topics = self.cluster.metadata(Some(&TOPICS.map(str::to_owned)), true).await?.topics;
        if let Some(stock) = topics.iter().find(|topic| topic.error_code == 0 && topic.name.as_deref() == Some(STOCK)) {
            self.configure_stock(stock.topic_id).await?;
        }

        let new: Layout = topics.iter().map(|topic| (topic.topic_id, topic.partitions.len())).collect();
        Ok(self.layout.send_if_modified(|known| std::mem::replace(known, new) != *known))
    }

    /// Any client can cause the creation of the topic, so the settings follow it. Later changes by the user stay.
    async fn configure_stock(&mut self, id: Uuid) -> Result<(), ClientError> {
        if self.configured_stock != Some(id) {
            let topic = ConfigResource { kind: ConfigResourceType::Topic, name: STOCK.to_owned() };
            let settings = STOCK_SETTINGS.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
            self.cluster.alter_configs(&topic, &settings).await?;
            self.configured_stock = Some(id);
        }
        Ok(())
    }

    async fn producer(&self, delivery_timeout: Duration) -> Result<Producer, ClientError> {
        // The linger never ends before the flush, so a round is a single request.
        let options =
            ProducerOptions { batch_bytes: BATCH_BYTES, linger: ROUND, delivery_timeout, ..Default::default() };
        Ok(Producer::new(self.cluster.duplicate().await?, options))
    }

    async fn send_due(&mut self, producer: &Producer) -> Result<(), Arc<ClientError>> {
        let now_ms = self.clock.now_ms();
        send_all(producer, std::iter::from_fn(|| self.shop.next(now_ms)).flatten().map(record)).await
    }
}

fn record(Event { topic, key, value, at_ms }: Event) -> ProducerRecord {
    let key = Some(key.into());
    let value = Some(value.into());
    ProducerRecord { topic: topic.into(), key, value, timestamp: at_ms, ..ProducerRecord::default() }
}
