//! The topics of the views, which are the only state: their settings, their rows, and the transactions that write them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::reading::{ReadError, Reading, Remote, Snapshot};
use client::{
    Backoff, ClientOptions, Cluster, ConfigResource, ConfigResourceType, NewTopic, ProducerOptions, ProducerRecord,
    Receipt, TransactionOptions, TransactionalProducer, now_ms,
};
use config::Overrides;
use config::keys::topic::{YEOUL_VIEW_FILE, YEOUL_VIEW_FORM, YEOUL_VIEW_INPUTS, YEOUL_VIEW_QUERY};
use protocol::compression::Compression;
use protocol::messages::DescribedErasure;
use protocol::records::{Header, Record};
use protocol::view::{AS_OF_HEADER, CAUSE_HEADER, PROGRESS_KEY, STATE_HEADER, is_progress_key};
use tokio::time::sleep;
use twox_hash::XxHash3_64;

use super::Job;
use super::erasing::Erased;
use super::lines::header;
use super::stop::{Result, Stop};
use super::survey::settings;
use super::tally::State;
use crate::definition::{View, digest};

/// The settings of a new view, which users may change. A start reads the active segment whole, so it is small.
const FIRST_SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact,delete"),
    ("retention.ms", "-1"),
    ("yeoul.get.enable", "true"),
    ("segment.ms", "3600000"),
    ("segment.bytes", "33554432"),
];
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
const BATCH_BYTES: usize = 256 << 10;
/// With its key, a row then fits the default limits of producers, brokers and consumers.
const ROW_BYTES_MAX: usize = 1_040_000;
/// A transaction can meet the markers of the one before it.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(2);
const MARKER_PAUSE: Duration = Duration::from_millis(10);

pub struct Row {
    pub object: Bytes,
    pub timestamp: i64,
}

/// The content of a progress record.
#[derive(Clone, Default)]
pub struct Mark {
    pub as_of_ms: Option<i64>,
    pub cause: Option<String>,
    /// A [`State`] as JSON.
    pub state: Option<Bytes>,
}

/// The topic of a view.
#[derive(Default)]
pub struct Output {
    pub name: Arc<str>,
    pub rows: BTreeMap<String, Row>,
    /// Of the rows, in any order.
    pub checksum: u64,
    pub erased: Erased,
    /// The keys that the next commit writes.
    pub changed: BTreeSet<String>,
    /// The last committed one.
    pub mark: Mark,
    /// The settings that the next commit needs.
    pub wanted: Overrides,
    /// `None` until the topic exists.
    settings: Option<Overrides>,
    /// The offset that the next commit's first record gets, unless somebody else changes the log.
    pub end: i64,
}

impl Output {
    /// Returns `None` also for a state that this version cannot read.
    pub fn state(&self) -> Option<State> {
        serde_json::from_slice(self.mark.state.as_ref()?).ok()
    }

    pub fn set(&mut self, key: String, object: String, timestamp: i64) -> Result<()> {
        if object.len() > ROW_BYTES_MAX {
            let cause = "a row exceeds 1 MB. Shorten its long values, as in left(note, 1000), or omit it with WHERE";
            return Err(Stop::Failed { cause: cause.to_owned(), details: format!("Its key is {key}") });
        }
        if self.rows.get(&key).is_none_or(|row| row.object != object) {
            self.changed.insert(key.clone());
            self.put(key, Some(Row { object: object.into_bytes().into_boxed_slice().into(), timestamp }));
        }
        Ok(())
    }

    pub fn remove(&mut self, key: String) {
        if self.rows.contains_key(&key) {
            self.changed.insert(key.clone());
            self.put(key, None);
        }
    }

    pub fn clear(&mut self) {
        self.changed.extend(std::mem::take(&mut self.rows).into_keys());
        self.checksum = 0;
        self.erased.computed_from = self.end;
    }

    fn put(&mut self, key: String, row: Option<Row>) {
        let seed = XxHash3_64::oneshot(key.as_bytes());
        for row in self.rows.remove(&key).iter().chain(&row) {
            self.checksum ^= XxHash3_64::oneshot_with_seed(seed, &row.object);
        }
        self.rows.extend(row.map(|row| (key, row)));
    }

    /// Returns the record of a key, which is a tombstone if it has no row.
    pub fn record(&self, key: &str, offset: i64) -> Record {
        let row = self.rows.get(key);
        let timestamp = row.map_or_else(now_ms, |row| row.timestamp);
        let value = row.map(|row| row.object.clone());
        Record { offset, timestamp, key: Some(key.to_owned().into()), value, headers: Vec::new() }
    }

    /// Checks that the topic is absent, or a view of this file.
    async fn find(job: &Job, view: &View, cluster: &mut Cluster, was_standby: bool) -> Result<Output> {
        let View { name, query, form, .. } = view;
        let inputs = BTreeSet::from_iter(job.local_inputs(view));
        let wanted = [
            (YEOUL_VIEW_QUERY.name, query.clone()),
            (YEOUL_VIEW_FILE.name, job.file.clone()),
            (YEOUL_VIEW_INPUTS.name, Vec::from_iter(inputs).join(",")),
            (YEOUL_VIEW_FORM.name, form.name().to_owned()),
        ];
        let wanted = wanted.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();

        let settings = settings(cluster, name).await?.map(|settings| settings.own);
        if let Some(settings) = &settings {
            let file = settings.get(YEOUL_VIEW_FILE.name).map_or("", String::as_str);
            let Some(stored_query) = settings.get(YEOUL_VIEW_QUERY.name) else {
                return Err(Stop::failed(
                    "a topic that is no view has this name. Rename the view, or delete the topic",
                ));
            };
            if file != job.file {
                let remedy = format!("Rename this view, or delete the other with `yeoul views delete {name}`");
                return Err(Stop::failed(format!("the file `{file}` has a view with this name. {remedy}")));
            }
            if was_standby && digest(stored_query) != view.digest() {
                return Err(Stop::failed("another runner has changed its query. Start this runner with the new file"));
            }
        }
        Ok(Output { name: name.as_str().into(), wanted, settings, ..Output::default() })
    }

    async fn load(&mut self, cluster: &Cluster) -> Result<()> {
        let remote = &mut Remote::new(cluster);
        let snapshot = stable_snapshot(remote, &self.name).await?;
        self.end = snapshot.extents[&0].end;

        let mut reading = Reading::across_compaction(&snapshot);
        while let Some(batches) = reading.next(remote).await? {
            for batch in batches.iter().filter(|batch| batch.is_visible()) {
                for record in batch.records()? {
                    self.replay(&record?);
                }
            }
        }
        self.erased = self.state().map(|state| state.erased).unwrap_or_default();

        let answer = reading.finish(remote, ()).await?;
        answer.accept(|_| false).map(drop).map_err(|lack| Stop::Temporary(lack.to_string()))
    }

    fn replay(&mut self, record: &Record) {
        let Some(key) = &record.key else { return };
        if is_progress_key(key) {
            let state = header(record, STATE_HEADER).map(|text| text.to_owned().into());
            self.mark = Mark { as_of_ms: as_of_ms(record), cause: None, state };
            return;
        }

        let row = |value: &Bytes| Row { object: Bytes::copy_from_slice(value), timestamp: record.timestamp };
        self.put(String::from_utf8_lossy(key).into_owned(), record.value.as_ref().map(row));
    }

    /// Creates the topic, or changes its settings.
    async fn configure(&mut self, cluster: &mut Cluster) -> Result<()> {
        let name = self.name.to_string();
        if let Some(settings) = &self.settings {
            let differing =
                self.wanted.iter().filter(|(name, value)| settings.get(*name).map_or("", |it| it) != *value);
            let changes = Vec::from_iter(differing.map(|(name, value)| (name.clone(), Some(value.clone()))));
            if changes.is_empty() {
                return Ok(());
            }
            cluster.alter_configs(&ConfigResource { kind: ConfigResourceType::Topic, name }, &changes).await?;
        } else {
            let first = FIRST_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let configs = first.into_iter().chain(self.wanted.clone()).collect();
            let topic =
                NewTopic { name, partitions: Some(1), replication_factor: None, assignment: Vec::new(), configs };
            match cluster.create_topic(&topic).await {
                Err(error) if error.code() == Some(protocol::ErrorCode::TopicAlreadyExists) => {
                    return Err(Stop::Temporary(error.to_string()));
                }
                created => created?,
            }
        }
        self.settings = Some(self.wanted.clone());
        Ok(())
    }
}

pub struct Store {
    pub cluster: Cluster,
    /// In the order of the views.
    pub outputs: Vec<Output>,
    /// Those from before the outputs were read.
    pub erasures: Vec<DescribedErasure>,
}

impl Store {
    /// Checks that the file may own its views.
    pub async fn find(job: &Job, was_standby: bool) -> Result<Store> {
        let mut cluster = job.cluster.share_connections();
        let mut outputs = Vec::new();
        for view in &job.views {
            let found = Output::find(job, view, &mut cluster, was_standby).await;
            outputs.push(found.map_err(|stop| stop.about_view(&view.name))?);
        }
        Ok(Store { cluster, outputs, erasures: Vec::new() })
    }

    /// Reads what the runners have committed.
    pub async fn load(mut self) -> Result<Store> {
        self.erasures = self.cluster.erasures(false).await?;
        for output in self.outputs.iter_mut().filter(|output| output.settings.is_some()) {
            output.load(&self.cluster).await.map_err(|stop| stop.about_view(&output.name))?;
        }
        Ok(self)
    }

    /// Gives each view its topic and its settings.
    pub async fn configure(&mut self) -> Result<()> {
        for output in &mut self.outputs {
            output.configure(&mut self.cluster).await.map_err(|stop| stop.about_view(&output.name))?;
        }
        Ok(())
    }

    /// Waits until readers see the last commit.
    pub async fn wait_for_markers(&self) -> Result<()> {
        let remote = &mut Remote::new(&self.cluster);
        for output in &self.outputs {
            stable_snapshot(remote, &output.name).await.map_err(|error| Stop::from(error).about_view(&output.name))?;
        }
        Ok(())
    }
}

/// The only producer of a file's views.
pub struct Writer(TransactionalProducer);

impl Writer {
    /// Fences each other runner of the file, and tells the readers of its former views why these grow old.
    pub async fn start(job: &Job) -> Result<Writer> {
        let cluster = &job.cluster;
        let retry_backoff = Backoff { first: FIRST_RETRY_PAUSE, ..cluster.options().retry_backoff };
        let client = cluster.with_options(ClientOptions { retry_backoff, ..cluster.options().clone() });
        // Each progress record repeats the state. Every client can read gzip.
        let options =
            ProducerOptions { batch_bytes: BATCH_BYTES, compression: Compression::Gzip, ..ProducerOptions::default() };
        let transactions = TransactionOptions { transactional_id: job.group(), timeout: TRANSACTION_TIMEOUT };
        let mut writer = Writer(TransactionalProducer::start(client, options, transactions).await?);

        for name in &job.former_views {
            let mut output = Output { name: name.as_str().into(), ..Output::default() };
            // It can be deleted by now.
            if output.load(cluster).await.is_ok() {
                let cause = format!("its file no longer defines it. Delete it with `yeoul views delete {name}`");
                let mark = Mark { cause: Some(cause), ..output.mark.clone() };
                writer.write(vec![(&mut output, mark)], false).await?;
            }
        }
        Ok(writer)
    }

    /// Writes the changed rows and a mark for each view.
    pub async fn commit(&mut self, store: &mut Store, marks: Vec<Mark>) -> Result<()> {
        self.write(store.outputs.iter_mut().zip(marks).collect(), true).await
    }

    /// Repeats the last marks with another cause. It also shows a standby that this runner lives.
    pub async fn hold(&mut self, store: &mut Store, cause: Option<&str>) -> Result<()> {
        // An interrupted or failed commit leaves its transaction open. If it may have succeeded, `begin` fails.
        let _ = self.0.abort().await;
        let mut marked = Vec::new();
        for output in store.outputs.iter_mut().filter(|output| output.settings.is_some()) {
            let mark = Mark { cause: cause.map(str::to_owned), ..output.mark.clone() };
            marked.push((output, mark));
        }
        self.write(marked, false).await
    }

    /// Commits one transaction.
    async fn write(&mut self, marked: Vec<(&mut Output, Mark)>, has_rows: bool) -> Result<()> {
        self.0.begin()?;
        let mut sent = Vec::new();
        for (output, mark) in marked {
            let keys = if has_rows { std::mem::take(&mut output.changed) } else { BTreeSet::new() };
            for key in &keys {
                self.send(output, output.record(key, 0)).await;
            }
            let receipt = self.send(output, progress_record(&mark)).await;
            sent.push((output, mark, keys.len() as i64, receipt));
        }
        self.0.commit().await?;

        // Each output needs its new mark first, because the session's last commit repeats that.
        let mut outcome = Ok(());
        for (output, mark, row_count, receipt) in sent {
            let offset = output.end + row_count;
            if !matches!(receipt.try_result(), Some(Ok(delivery)) if delivery.offset == offset) {
                outcome =
                    Err(Stop::Changed(format!("the view `{}` has foreign records, or has lost some", output.name)));
            }
            // The transaction's marker follows the progress record.
            output.end = offset + 2;
            output.mark = mark;
        }
        outcome
    }

    async fn send(&self, output: &Output, record: Record) -> Receipt {
        let Record { key, value, headers, timestamp, .. } = record;
        let topic = output.name.clone();
        self.0.send(ProducerRecord { topic, partition: Some(0), key, value, headers, timestamp }).await
    }
}

/// Returns the time in a progress record.
pub fn as_of_ms(record: &Record) -> Option<i64> {
    header(record, AS_OF_HEADER)?.parse().ok()
}

fn progress_record(mark: &Mark) -> Record {
    let values = [
        (AS_OF_HEADER, mark.as_of_ms.map(|ms| ms.to_string().into())),
        (CAUSE_HEADER, mark.cause.clone().map(Bytes::from)),
        (STATE_HEADER, mark.state.clone()),
    ];
    let present = values.into_iter().filter(|(_, value)| value.is_some());
    let headers = present.map(|(key, value)| Header { key: key.into(), value }).collect();
    Record { offset: 0, timestamp: now_ms(), key: Some(PROGRESS_KEY.into()), value: None, headers }
}

/// The markers of a transaction follow the answer to its commit.
async fn stable_snapshot(remote: &mut Remote, topic: &str) -> std::result::Result<Snapshot, ReadError> {
    loop {
        let snapshot = Snapshot::take(remote, topic, None).await?;
        if snapshot.extents.values().all(|extent| extent.stable_end == extent.end) {
            return Ok(snapshot);
        }
        sleep(MARKER_PAUSE).await;
    }
}
