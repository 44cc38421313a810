//! Reads the committed records of topics into temporary files. A read is complete or fails.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::io::{self, BufReader, Seek, Write};

use client::reading::{Batch, Lack, Reading, Remote, Snapshot};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use formats::remote::Client;
use protocol::messages::ValueRecord;
use sql::catalog::Catalog;
use sql::decoding::Decoders;
use sql::names::{self, Scope};
use sql::projection::Projection;
use sql::rows::{Header, Record, Rows};
use sql::scratch::{self, Scratch, ScratchFile};
use sql::window::{Window, excess_size};
use yeoul_tools::connection::{Brokers, Settings, connect};
use yeoul_tools::consumer_options;
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::progress::{Work, waiting};
use yeoul_tools::terminal::units::{counted, size};

use crate::commands::current_values::{self, Room, Tolerance};

/// The size of a write to a file.
const WRITE_BYTES: usize = 1 << 20;
const UNKNOWN_POLICY: &str = "without DescribeConfigs, the broker does not tell whether it is compacted. \
                              Query history.TOPIC for all records, or current.TOPIC for the current values";
const LARGE_VALUES: &str = "Query history.TOPIC with QUALIFY, or an upsert table of the lake, or use a larger machine";

/// A table, and the offsets of its topic at the start of the command.
pub struct Plan {
    name: String,
    scope: Scope,
    pub snapshot: Snapshot,
}

/// The records of a topic as lines of JSON.
pub struct Table {
    /// The name of the topic, `current.TOPIC` or `history.TOPIC`.
    pub name: String,
    pub scope: Scope,
    pub rows: Rows,
    /// The size of the files.
    pub bytes: u64,
    /// The newest records are in the first file.
    files: Vec<ScratchFile>,
    lacks: Vec<Lack>,
    /// Says that the current values omit records without a key.
    keyless_notice: Option<String>,
}

impl Table {
    /// Returns the paths of the files, from the oldest records to the newest.
    pub fn paths(&self) -> Vec<String> {
        self.files.iter().rev().map(|file| file.path.clone()).collect()
    }

    /// Returns a message for each reason why the table lacks records or values.
    pub fn notices(&self) -> Vec<String> {
        let records = counted(self.rows.count, "record");
        let describe = |lack: &Lack| match lack {
            Lack::Limit => format!("the table has only the newest {records} ({})", size(self.bytes)),
            _ => current_values::notice(lack),
        };
        let notices = self.lacks.iter().map(describe).chain(self.keyless_notice.clone()).chain(self.rows.notices());
        notices.map(|notice| format!("Topic `{}`: {notice}.", self.name)).collect()
    }
}

/// The reason why a topic cannot be read.
#[derive(Debug)]
pub struct ReadError {
    topic: String,
    reason: String,
}

impl ReadError {
    fn new(topic: &str, failure: Failure) -> ReadError {
        ReadError { topic: topic.to_owned(), reason: failure.into_reason() }
    }
}

impl Display for ReadError {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "Cannot read the topic `{}`: {}", self.topic, self.reason.trim_end_matches('.'))
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        Failure::failed(error)
    }
}

/// A client that reads topics without a group.
pub struct Reader<'a> {
    source: Remote,
    registry: Client,
    /// `max.partition.fetch.bytes`.
    partition_bytes: i32,
    /// The topics that the user may describe, and whether each is internal.
    topics: BTreeMap<String, bool>,
    pub tolerance: Tolerance,
    /// For the only table of a simple query.
    pub projection: Option<Projection>,
    scratch: &'a Scratch,
    pub cluster_id: String,
    /// `None` if it does not answer.
    pub catalog: Option<Catalog<'a>>,
}

impl<'a> Reader<'a> {
    /// Connects to the cluster and lists its topics.
    pub async fn connect(
        brokers: &Brokers,
        settings: &Settings,
        registry: &RegistryFlag,
        catalog: Catalog<'a>,
        scratch: &'a Scratch,
    ) -> Result<Reader<'a>, Failure> {
        let partition_bytes = consumer_options(settings, client::Start::Fail)?.partition_bytes_max;
        let client = settings.client("yeoul-sql", DEFAULT_API_TIMEOUT_MS)?;
        let mut cluster = connect(&brokers.bootstrap_server, client).await?;
        let cluster_id = cluster.metadata(Some(&[]), false).await?.cluster_id.unwrap_or_default();
        let topics = cluster.topics().await?.into_iter().filter_map(|it| Some((it.name?, it.is_internal))).collect();

        let catalog = if catalog.check().await.is_ok() { Some(catalog) } else { None };
        let registry = registry.client(settings, &cluster)?;
        let source = Remote::new(&cluster);
        let tolerance = Tolerance::default();
        Ok(Reader {
            source,
            registry,
            partition_bytes,
            topics,
            tolerance,
            projection: None,
            scratch,
            cluster_id,
            catalog,
        })
    }

    /// Returns the names of all tables.
    pub fn table_names(&self) -> Vec<String> {
        names::tables(self.topics.keys().cloned().collect())
    }

    /// Returns the names of the topics that are not internal.
    pub fn user_topic_names(&self) -> Vec<String> {
        self.topics.iter().filter(|(_, is_internal)| !**is_internal).map(|(name, _)| name.clone()).collect()
    }

    /// Reads some of the [tables](Reader::table_names).
    pub async fn read_tables(&mut self, names: Vec<String>, bytes_max: Option<u64>) -> Result<Vec<Table>, Failure> {
        // All offsets come first, so that the tables show nearly the same moment.
        let mut plans = Vec::new();
        for name in &names {
            plans.push(self.plan(name).await?);
        }

        let mut tables = Vec::new();
        for plan in &plans {
            tables.push(self.read(plan, bytes_max).await?);
        }
        Ok(tables)
    }

    /// Looks up the offsets and the scope of a table.
    pub async fn plan(&mut self, name: &str) -> Result<Plan, ReadError> {
        let (topic, named_scope) = names::topic_of(name, self.topics.contains_key(name));
        let plan = async {
            let snapshot = Snapshot::take(&mut self.source, topic, None).await.map_err(Failure::failed)?;
            let scope = match named_scope {
                Some(scope) => scope,
                None => {
                    let is_compacted = current_values::is_compacted(&mut self.source.cluster, topic).await?;
                    Scope::of_bare_name(is_compacted.ok_or_else(|| Failure::failed(UNKNOWN_POLICY))?)
                }
            };
            Ok(Plan { name: name.to_owned(), scope, snapshot })
        };
        waiting(format!("reading {topic}"), plan).await.map_err(|failure| ReadError::new(topic, failure))
    }

    /// Reads the newest records up to `bytes_max`, or all records. Current values always need all records.
    pub async fn read(&mut self, plan: &Plan, bytes_max: Option<u64>) -> Result<Table, ReadError> {
        let topic = &plan.snapshot.topic;
        let bytes = Cell::new(0);
        let describe = || match bytes.get() {
            0 => format!("reading {topic}"),
            bytes => format!("reading {topic}, {} so far", size(bytes)),
        };

        let read = async {
            let mut rows = self.empty_rows(topic, plan.scope).await?;
            rows.projection = self.projection.clone();
            let name = plan.name.clone();
            let mut table = Table {
                name,
                scope: plan.scope,
                rows,
                bytes: 0,
                files: Vec::new(),
                lacks: Vec::new(),
                keyless_notice: None,
            };
            table = match plan.scope {
                Scope::Records => self.read_records(&plan.snapshot, table, bytes_max, &bytes).await?,
                _ => self.read_current(&plan.snapshot, table).await?,
            };

            if table.rows.finish() {
                for file in &mut table.files {
                    *file = self.convert(file, &mut table.rows).await?;
                }
            }
            if table.files.is_empty() {
                // DuckDB needs a file even for an empty table.
                table.files.push(self.scratch.file()?);
            }
            Ok(table)
        };
        Work::new(describe()).follow(read, describe).await.map_err(|failure| ReadError::new(topic, failure))
    }

    async fn read_current(&mut self, snapshot: &Snapshot, table: Table) -> Result<Table, Failure> {
        let read = current_values::read(
            &mut self.source,
            &self.registry,
            snapshot,
            Default::default(),
            self.tolerance,
            Room::Disk,
            LARGE_VALUES,
        );
        let (mut list, lacks) = read.await?;

        let topic = &snapshot.topic;
        let keyless_notice = match list.keyless {
            0 => None,
            1 => Some(format!("1 record has no key, so it has no current value. history.{topic} has it")),
            count => Some(format!(
                "{} have no key, so they have no current value. history.{topic} has them",
                counted(count, "record")
            )),
        };

        let total = list.rows.records_left();
        let free_bytes = self.scratch.free_bytes()?;
        let mut decoders = Decoders::new(&self.registry, topic);
        let mut step = Step::new(table.rows, self.scratch.file()?);
        while let Some((_, answer)) = list.rows.next_row().map_err(Failure::Failed)? {
            let Some(ValueRecord { partition, offset, timestamp, key, value, headers, .. }) = answer.record else {
                continue;
            };
            let headers = headers.iter().map(|header| (&*header.key, header.value.as_deref()));
            let record = Record { partition, offset, timestamp, key: Some(&key[..]), value: value.as_deref(), headers };
            step.write(record, &mut decoders).await?;
            check_space(step.bytes, total - list.rows.records_left(), total, free_bytes)?;
        }
        step.flush()?;
        Ok(Table { rows: step.rows, bytes: step.bytes, files: vec![step.file], lacks, keyless_notice, ..table })
    }

    /// Keeps the size of the lines so far in `progress`.
    async fn read_records(
        &mut self,
        snapshot: &Snapshot,
        mut table: Table,
        bytes_max: Option<u64>,
        progress: &Cell<u64>,
    ) -> Result<Table, Failure> {
        let total = snapshot.offsets();
        let free_bytes = self.scratch.free_bytes()?;
        let mut window = Window::new(total, bytes_max);
        let mut decoders = Decoders::new(&self.registry, &snapshot.topic);
        let mut reading =
            if bytes_max.is_some() { Reading::new(snapshot) } else { Reading::across_compaction(snapshot) };
        reading.partition_bytes = self.partition_bytes;

        while let Some(offsets) = window.next_step() {
            reading.select(|all| window.part(all, offsets));
            let mut step = Step::new(table.rows.clone(), self.scratch.file()?);
            let mut fetched = reading.next(&mut self.source).await;
            while step.bytes <= window.bytes_free()
                && let Some(batches) = fetched.map_err(Failure::failed)?
            {
                // With a limit, the number of offsets to read is unknown.
                let done = if bytes_max.is_some() { total } else { total.saturating_sub(reading.offsets_left()) };

                // The next response arrives while this one is converted.
                let written;
                let write = step.write_batches(&batches, &mut decoders, window.bytes_free());
                (fetched, written) = futures::join!(reading.next(&mut self.source), write);
                written?;

                progress.set(window.bytes() + step.bytes);
                check_space(progress.get(), done, total, free_bytes)?;
            }
            if step.bytes > window.bytes_free() {
                window.reject(offsets);
                reading.select(|all| window.part(all, 0));
                continue;
            }

            window.accept(offsets, step.bytes);
            table.rows = step.rows;
            table.files.push(step.file);
        }

        let answer = reading.finish(&mut self.source, table).await.map_err(Failure::failed)?;
        let (table, lacks) = answer.accept(|lack| self.tolerance.accepts(lack)).map_err(current_values::explain)?;
        Ok(Table { bytes: window.bytes(), lacks, ..table })
    }

    /// Looks up the declarations and the profile of a topic.
    async fn empty_rows(&mut self, topic: &str, scope: Scope) -> Result<Rows, Failure> {
        let visible = current_values::visible_settings(&mut self.source.cluster, topic).await?;
        let settings = if visible.is_empty() {
            current_values::told_settings(&mut self.source.cluster, topic).await?.unwrap_or_default()
        } else {
            visible.into_iter().filter_map(|setting| Some((setting.name, setting.value?))).collect()
        };
        let Some(catalog) = self.catalog else { return Ok(Rows::new(&settings, None, scope)) };
        Ok(Rows::new(&settings, catalog.peek(topic, &self.cluster_id).await.ok().flatten().as_ref(), scope))
    }

    async fn convert(&self, lines: &mut ScratchFile, rows: &mut Rows) -> io::Result<ScratchFile> {
        lines.file.rewind()?;
        let mut lines = BufReader::with_capacity(WRITE_BYTES, &lines.file);
        let mut converted = self.scratch.file()?;
        while rows.convert(&mut lines, &mut converted.file).map_err(scratch::explain_for_command)? > 0 {
            tokio::task::yield_now().await;
        }
        Ok(converted)
    }
}

/// Fails before the files fill their disk.
fn check_space(bytes: u64, offsets: u64, total: u64, free_bytes: u64) -> Result<(), Failure> {
    let Some(needed) = excess_size(bytes, offsets, total, free_bytes) else { return Ok(()) };
    Err(Failure::Failed(format!(
        "it needs about {} in {}, which has {} free. Set TMPDIR to a larger directory, or read less with --newest",
        size(needed),
        std::env::temp_dir().display(),
        size(free_bytes)
    )))
}

/// A file that is being written.
struct Step {
    rows: Rows,
    file: ScratchFile,
    unwritten: Vec<u8>,
    bytes: u64,
}

impl Step {
    fn new(rows: Rows, file: ScratchFile) -> Step {
        Step { rows, file, unwritten: Vec::new(), bytes: 0 }
    }

    /// Stops early above `bytes_max`, because the step is then discarded.
    async fn write_batches(
        &mut self,
        batches: &[Batch],
        decoders: &mut Decoders,
        bytes_max: u64,
    ) -> Result<(), Failure> {
        for batch in batches.iter().filter(|batch| batch.is_visible()) {
            for record in batch.records().map_err(Failure::failed)? {
                let record = record.map_err(Failure::failed)?;
                let protocol::records::Record { offset, timestamp, .. } = record;
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
                self.write(Record { partition: batch.partition, offset, timestamp, key, value, headers }, decoders)
                    .await?;
                if self.bytes > bytes_max {
                    return Ok(());
                }
            }
        }
        Ok(self.flush()?)
    }

    async fn write<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>> + Clone>,
        decoders: &mut Decoders,
    ) -> Result<(), Failure> {
        let before = self.unwritten.len();
        decoders.write(record, &mut self.rows, &mut self.unwritten).await?;
        self.bytes += (self.unwritten.len() - before) as u64;

        if self.unwritten.len() >= WRITE_BYTES {
            self.flush()?;
            // The task must also notice signals.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.file.write_all(&self.unwritten).map_err(scratch::explain_for_command)?;
        self.unwritten.clear();
        Ok(())
    }
}
